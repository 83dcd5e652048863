/**
 * The broker's topics, as everything else sees them: from a name to settings and partitions. A change goes through four parts:
 * `topic_changes.ts` checks it, `topic_controller.ts` commits its record, `topic_table.ts` applies that on every node, and
 * `local_partitions.ts` makes the node's replicas follow.
 */
import { SentinelError } from "../base/errors.ts";
import type { PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { ClusterView } from "../cluster/cluster_view.ts";
import type { Replica } from "../cluster/replica.ts";
import type { DynamicBrokerConfigs } from "../metadata/dynamic_broker_configs.ts";
import type { TopicConfig, TopicConfigDefaults, TopicSettings } from "../metadata/topic_config.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import type { Clock } from "../platform/clock.ts";
import type { TopicChangeValidator, TopicChangeValidatorOptions } from "./controller/topic_change_validator.ts";
import type { TopicController } from "./controller/topic_controller.ts";
import type { ReplicaReconciler, ReplicaReconcilerOptions } from "./replica_reconciler.ts";
import type { CreateTopicOptions } from "./types.ts";

/** A topic that is there, with its replicas. */
export interface Topic {
  readonly entry: TopicEntry;
  /** The configs that are set on the topic itself. */
  readonly config: TopicConfig;
  readonly settings: TopicSettings;
  readonly replicas: readonly Replica[];
}

export interface TopicRegistryOptions
  extends TopicChangeValidatorOptions, Pick<ReplicaReconcilerOptions, "metadata" | "clock" | "brokerConfigs"> {
  readonly local: ReplicaReconciler;
  readonly changes: TopicChangeValidator;
  readonly controller: TopicController;
}

/** What a node of a cluster asks of whichever node is the controller. */
export interface ControllerCalls {
  /** Has a topic made if it is missing, and resolves when it is known here. */
  getOrCreateTopic(name: string, options: CreateTopicOptions): Promise<void>;
  /** Resolves when this node has applied every record that was committed before the call. */
  passBarrier(): Promise<void>;
}

/** What opening found, for the start's lines. */
export interface OpenReport {
  segments: number;
  /** The largest end offset of all partitions. */
  offsetMax: number;
  truncatedBytes: number;
  readonly setAside: string[];
  readonly offline: SentinelError[];
}

export class TopicRegistry {
  /** Called with the name of a topic that has come, has changed, or is gone. Must not throw. */
  readonly onChange: Set<(name: string) => void>;
  readonly changes: TopicChangeValidator;
  readonly controller: TopicController;
  readonly local: Pick<ReplicaReconciler, "askLeader">;
  /** Set in a cluster. */
  calls: ControllerCalls | null = null;
  readonly #options: TopicRegistryOptions;
  readonly #open: ReadonlyMap<string, Topic>;

  constructor(options: TopicRegistryOptions) {
    this.#options = options;
    this.#open = options.local.topics;
    this.onChange = options.local.onChange;
    this.local = options.local;
    this.changes = options.changes;
    this.controller = options.controller;
  }

  get(name: string): Topic | undefined {
    return this.#open.get(name);
  }

  names(): string[] {
    return this.#options.table.names();
  }

  /** The name of the topic that has this id now, or null. */
  nameOf(topicId: string): string | null {
    return this.#options.table.nameOf(topicId) ?? null;
  }

  /** Whether this node alone decides about topics. Then a topic that it does not know is gone. */
  get isAlone(): boolean {
    return this.#options.member === null;
  }

  /**
   * Resolves when those of these topics that are not known here are sure to be gone: another node may know a new one first.
   * Fails when no controller answers.
   */
  async confirmGone(topicIds: Iterable<string>): Promise<void> {
    if (this.calls === null) return;
    for (const topicId of topicIds) if (this.nameOf(topicId) === null) return await this.calls.passBarrier();
  }

  /** This node's replica of the metadata log, which belongs to no topic. */
  get metadataReplica(): Replica {
    return this.#options.metadata.replica;
  }

  values(): IterableIterator<Topic> {
    return this.#open.values();
  }

  /** The topic, made now when it is not there; two at once get the same. In a cluster the controller makes it. */
  async getOrCreate(name: string, options: CreateTopicOptions = {}): Promise<Topic> {
    return this.#open.get(name) ?? await this.getInTurn(name, options);
  }

  /** The same, behind all who asked before, also when it is there by now. */
  async getInTurn(name: string, options: CreateTopicOptions = {}): Promise<Topic> {
    if (this.calls === null) return await this.controller.getOrCreate(name, options);
    await this.calls.getOrCreateTopic(name, options);
    await this.waitForLeaders(name);
    return mustGet(this, name);
  }

  /** The number of partitions that a topic made now would get. */
  get partitionsDefault(): number {
    return this.#options.partitionsDefault;
  }

  get configDefaults(): TopicConfigDefaults {
    return this.#options.configDefaults;
  }

  get brokerConfigs(): DynamicBrokerConfigs {
    return this.#options.brokerConfigs;
  }

  /** Whether the files of all topics are as the table says. */
  get isSettled(): boolean {
    return this.#options.local.isSettled;
  }

  /** Resolves when the partitions of a new topic have leaders, or after some time without. */
  async waitForLeaders(name: string): Promise<void> {
    const { member, clock } = this.#options;
    await this.#options.local.whenSettled(name);
    if (member !== null) await waitForAllLeaders(this.#open.get(name)?.replicas ?? [], member.view, clock);
  }

  /** See `BrokerApi.waitForFirstLeaders`. */
  waitForFirstLeaders(name: string): Promise<void> | null {
    const { member, clock, local } = this.#options;
    const remainingMs = (local.partitionsAddedMs(name) ?? -Infinity) + LIMITS.topicLeadersMsMax - clock.monotonicMs();
    if (member === null || remainingMs <= 0) return null;
    const electing =
      this.#open.get(name)?.replicas.filter(({ leader, failure }) => leader === null && failure === null) ?? [];
    return electing.length === 0 ? null : waitForAllLeaders(electing, member.view, clock, remainingMs);
  }

  /** Closes every log, whatever becomes of the others; later appends fail with `reason`. Fails with the first failure. */
  async close(reason: SentinelError): Promise<void> {
    const { local, metadata } = this.#options;
    local.stop(reason);
    await this.controller.whenIdle();
    try {
      await local.close(reason);
    } finally {
      await metadata.close();
    }
  }
}

/** The topic of this name; `unknown_topic` if there is none. */
export function mustGet(topics: Pick<TopicRegistry, "get">, name: string): Topic {
  const topic = topics.get(name);
  if (topic === undefined) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
  return topic;
}

/** The replica of a partition; `unknown_partition` names what there is. */
export function replicaOf(topic: Topic, partition: PartitionId): Replica {
  const replica = topic.replicas[partition];
  if (replica !== undefined) return replica;
  const { name, partitions } = topic.entry;
  throw new SentinelError(
    "unknown_partition",
    `Partition ${partition} does not exist (topic ${name} has ${partitions} partition${partitions === 1 ? "" : "s"})`,
  );
}

/** Resolves when each partition has a leader that is known here, or after `timeoutMs` without. */
async function waitForAllLeaders(
  replicas: readonly Replica[],
  view: ClusterView,
  clock: Clock,
  timeoutMs: number = LIMITS.topicLeadersMsMax,
): Promise<void> {
  const isLed = (): boolean => replicas.every(({ leader }) => leader !== null);
  if (isLed()) return;
  await new Promise<void>((resolve) => {
    const end = (): void => {
      cancel();
      view.onChange.delete(look);
      for (const replica of replicas) replica.onRole.delete(look);
      resolve();
    };
    const look = (): void => {
      if (isLed()) end();
    };
    const cancel = clock.after(timeoutMs, end);
    view.onChange.add(look);
    for (const replica of replicas) replica.onRole.add(look);
  });
}

/**
 * Fails with `topic_id_mismatch` when a caller means another incarnation of a topic. It was deleted and made again then:
 * an offset of the old one means another record in the new one.
 */
export function assertTopicId(name: string, topicId: string, wanted: string | undefined): void {
  if (wanted === undefined || wanted === topicId) return;
  throw new SentinelError(
    "topic_id_mismatch",
    `Topic ${name} has the id ${topicId}, not ${JSON.stringify(wanted.slice(0, 100))}: it was deleted and made again`,
    { facts: { topicId } },
  );
}
