/** Verifies the backup of a cluster, its restore into another one, and the fencing of the first. */
import assert from "node:assert/strict";
import { SimulatedObjectStore, SimulatedStore } from "../../adapters/simulation/object_store.ts";
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import { joinCluster } from "../../src/server/peers/bootstrap.ts";
import { TieredStorage } from "../../src/tiered_storage/tiered_storage.ts";
import { values } from "../broker/broker_fixture.ts";
import { type OperatedNode, OperatorFixture } from "../cluster/operator_fixture.ts";
import { addressesOf } from "../server/peers/peer_world.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { deepTest } from "../test_size.ts";

const TOPICS = { orders: {}, table: { "cleanup.policy": "compact" }, tree: { "storage.engine": "lsm" } };
const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };

class ClusterFixture extends OperatorFixture {
  readonly store = new SimulatedStore(this.scheduler);

  /** `failure` is set when the node gives up the bucket. It keeps running, as if its shutdown were slow. */
  async startCluster(list: string, overrides: Partial<Settings> = {}): Promise<OperatedNode[]> {
    const nodes = addressesOf(list).map(({ host }) => {
      const node: OperatedNode = {
        ...this.process(host, new FaultyDisk()),
        broker: undefined!,
        lines: [],
        failure: null,
      };
      const base = { data: "/data", scrubBytesPerSecond: 0, offsetsTopicPartitions: 2, bucket: "s3://simulated" };
      const given = settingsWith({ ...base, host, cluster: addressesOf(list), ...overrides });
      const open = async (): Promise<void> => {
        const cluster = await joinCluster(node.platform, given, { log: () => {} });
        const settings = { ...given, nodeId: cluster.directory.nodeId };
        const bucket = new SimulatedObjectStore(this.store, node.clock);
        const onRelinquished = (reason: string): void => void (node.failure = reason);
        const tier = new TieredStorage(node.platform, bucket, settings, () => {}, { onRelinquished });
        await tier.acquire();
        const { broker } = await Broker.open(node.platform, settings, { cluster, tier });
        await tier.start(broker);
        broker.setEndpoints({ id: settings.nodeId, host, port: 9092, http: null });
        node.broker = broker;
      };
      open().catch((thrown: Error) => node.failure = thrown.message);
      return node;
    });
    for (const node of nodes) await this.ready(node);
    return nodes;
  }

  async put({ broker }: OperatedNode, topic: string, value: string): Promise<void> {
    const bytes = new TextEncoder().encode(value);
    const records = [{ record: { key: bytes, value: bytes, headers: [] } }];
    const [outcome] = await this.done(broker.routed.produceRecords(topic, records, { acks: "all" }));
    if (!outcome!.ok) throw outcome!.error;
  }

  /** Crashes the leader of the topic, and returns the other nodes once they have elected one. */
  async failOver(nodes: readonly OperatedNode[], topic: string): Promise<OperatedNode[]> {
    const leader = nodes[0]!.broker.describeTopic(topic)!.partitions[0]!.leader!;
    this.crash(nodes[leader - 1]!);
    await this.pass(5_000);
    return nodes.toSpliced(leader - 1, 1);
  }
}

deepTest(
  "a restored cluster has compacted and LSM topics on every replica, and the old one stops acknowledging",
  async () => {
    const fixture = new ClusterFixture();
    let old = await fixture.startCluster("n1,n2,n3");
    const uploadAll = async ({ broker }: OperatedNode): Promise<void> => {
      while ((await fixture.done(broker.backupStatus(true))).behindMs !== 0) await fixture.pass(100);
    };
    for (const [name, config] of Object.entries(TOPICS)) {
      await fixture.done(old[0]!.broker.routed.createTopic(name, { config }));
      await fixture.put(old[0]!, name, "a");
    }
    await uploadAll(old[0]!);
    old = await fixture.failOver(old, "table");
    for (const name of Object.keys(TOPICS)) await fixture.put(old[0]!, name, "b");
    const commit = { topic: "table", partition: 0, offset: 2, leaderEpoch: -1, metadata: "" };
    await fixture.done(old[0]!.broker.routed.groups.commitOffsets("g", NO_MEMBER, [commit]));
    await uploadAll(old[0]!);

    let nodes = await fixture.startCluster("m1,m2,m3", { restore: true });
    await fixture.pass(2_100);
    for (const node of old) assert.match(node.failure!, /belongs to cluster/);
    await assert.rejects(fixture.put(old[0]!, "table", "lost"), /belongs to cluster/);
    nodes = await fixture.failOver(nodes, "tree");
    for (const name of Object.keys(TOPICS)) {
      await fixture.put(nodes[0]!, name, "c");
      const { leader } = nodes[0]!.broker.describeTopic(name)!.partitions[0]!;
      const { broker } = nodes.find((node) => node.name === `m${leader}`)!;
      if (name !== "orders") assert.deepEqual(await fixture.done(values(broker, name)), ["a", "b", "c"]);
    }
    const { offsets } = await fixture.done(nodes[0]!.broker.routed.groups.fetchOffsets("g", null));
    assert.equal(offsets[0]!.committed!.offset, 2);
    await uploadAll(nodes[0]!);
  },
);
