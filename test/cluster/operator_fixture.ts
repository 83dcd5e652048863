/** Complete brokers that a test starts, stops and replaces as an operator would. Runs in virtual time. */
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import { prepareRecovery, recoverUnsafely, type RecoveryPlan } from "../../src/broker/unsafe_recovery.ts";
import { joinCluster } from "../../src/server/peers/bootstrap.ts";
import { produce, values } from "../broker/broker_fixture.ts";
import { addressesOf, PeerWorld, type TestProcess } from "../server/peers/peer_world.ts";
import type { BrokerHooks } from "../../src/partitions/types.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

export interface OperatedNode extends TestProcess {
  /** Set once the broker has started. */
  broker: Broker;
  readonly lines: string[];
  /** The error with which a real process would exit. */
  failure: string | null;
}

const SETTINGS = settingsWith({ data: "/data", scrubBytesPerSecond: 0, offsetsTopicPartitions: 1 });

export class OperatorFixture extends PeerWorld {
  /** `BrokerHooks.pushKeys` for the brokers that start from now on. */
  pushKeys: readonly Uint8Array[] = [];
  /** Further hooks for the brokers that start from now on, by host name. */
  hooksOf: (name: string) => BrokerHooks = () => ({});

  /** Starts a broker. It is standalone if `list` is null. */
  launch(name: string, list: string | null, disk = new FaultyDisk(), overrides: Partial<Settings> = {}): OperatedNode {
    const node: OperatedNode = { ...this.process(name, disk), broker: undefined!, lines: [], failure: null };
    const settings = { ...SETTINGS, ...overrides, host: name };
    const hooks = {
      log: (_: string, line: string) => void node.lines.push(line),
      onRemoved: (reason: string) => node.failure = reason,
      onDuplicate: (reason: string) => node.failure = reason,
    };
    const open = async (): Promise<void> => {
      const cluster = list === null
        ? null
        : await joinCluster(node.platform, { ...settings, cluster: addressesOf(list) }, hooks);
      const clustered = cluster === null ? {} : { cluster, log: hooks.log };
      node.broker =
        (await Broker.open(node.platform, settings, { ...this.hooksOf(name), ...clustered, pushKeys: this.pushKeys }))
          .broker;
      node.broker.setEndpoints({
        id: cluster?.directory.nodeId ?? settings.nodeId,
        host: name,
        port: 9092,
        http: null,
      });
    };
    open().catch((thrown: Error) => node.failure = thrown.message);
    return node;
  }

  /** Like `launch`, but waits until the broker is ready. */
  serve(...args: Parameters<OperatorFixture["launch"]>): Promise<OperatedNode> {
    return this.ready(this.launch(...args));
  }

  /** Bootstraps a new cluster and returns its nodes by id. */
  async bootstrap(list: string, overrides: Partial<Settings> = {}): Promise<Record<1 | 2 | 3 | 4 | 5, OperatedNode>> {
    const nodes = addressesOf(list).map(({ host }) => this.launch(host, list, undefined, overrides));
    for (const node of nodes) await this.ready(node);
    return [null, ...nodes] as never;
  }

  async ready(node: OperatedNode): Promise<OperatedNode> {
    await this.until(() => node.broker?.isReady || node.failure !== null, `${node.name} to become ready`);
    if (node.failure !== null) throw new Error(node.failure);
    return node;
  }

  async stop(node: OperatedNode): Promise<FaultyDisk> {
    await this.done(node.broker.close());
    return this.crash(node);
  }

  /** Advances virtual time until the promise settles. */
  async done<Result>(work: Promise<Result>): Promise<Result> {
    let isDone = false;
    work.then(() => isDone = true, () => isDone = true);
    await this.until(() => isDone, "a result");
    return await work;
  }

  async send({ broker }: OperatedNode, topic: string, value: string): Promise<void> {
    await this.done(produce(broker.routed as Broker, topic, value, 0));
  }

  read({ broker }: OperatedNode, topic: string): Promise<string[]> {
    return this.done(values(broker.routed as Broker, topic));
  }

  /** Waits until no reassignment is in progress and the topic's first partition is on these nodes. */
  async placed(node: OperatedNode, topic: string, nodes: string): Promise<void> {
    const condition = (): boolean => node.broker.placement.moves().length === 0 && replicasOf(node, topic) === nodes;
    await this.until(condition, `${topic} on ${nodes}`);
  }

  async remove({ broker }: OperatedNode, id: number): Promise<void> {
    await this.done(broker.placement.removeNode(id));
    await this.until(() => !broker.describeCluster().leaving!.includes(id), `the removal of node ${id}`);
  }

  recover({ platform }: TestProcess, lost: readonly number[] = [], isConfirmed = true): Promise<RecoveryPlan | null> {
    return recoverUnsafely(platform, SETTINGS, { lost, confirm: async () => isConfirmed });
  }

  prepare({ platform }: TestProcess): Promise<string> {
    return this.done(prepareRecovery(platform, SETTINGS));
  }

  recoverWith({ platform }: TestProcess, reports: string): Promise<RecoveryPlan | null> {
    return this.done(recoverUnsafely(platform, SETTINGS, { lost: [], reports, confirm: async () => true }));
  }
}

/** The replicas of the topic's first partition, such as `1,2,3`. */
export function replicasOf({ broker }: OperatedNode, topic: string): string | undefined {
  return broker.describeTopic(topic)?.partitions[0]?.replicas.toSorted().join();
}
