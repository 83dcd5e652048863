/**
 * Maps topic names to their configs and replicas for the rest of the broker. A topic change has four stages:
 * `topic_change_validator.ts` validates it, `topic_controller.ts` commits its record, `topic_table.ts` applies the
 * record on every node, and `replica_reconciler.ts` updates the node's replicas.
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

/** An existing topic with its replicas. */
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

/** Requests from a cluster node to the current controller. */
export interface ControllerCalls {
  /** Creates the topic if it does not exist, and resolves when this node's metadata contains it. */
  getOrCreateTopic(name: string, options: CreateTopicOptions): Promise<void>;
  /** Resolves when this node has applied every record that was committed before the call. */
  passBarrier(): Promise<void>;
}

/** Statistics from opening the replicas, for the startup log. */
export interface OpenReport {
  segments: number;
  /** The largest end offset of all partitions. */
  offsetMax: number;
  truncatedBytes: number;
  readonly strayDirectories: string[];
  readonly offline: SentinelError[];
}

export class TopicRegistry {
  /** Listeners that are called with the name of a topic that was created, changed or deleted. They must not throw. */
  readonly onChange: Set<(name: string) => void>;
  readonly changes: TopicChangeValidator;
  readonly controller: TopicController;
  readonly local: Pick<ReplicaReconciler, "checkReleased" | "whenSettled">;
  /** Null on a standalone broker. */
  calls: ControllerCalls | null = null;
  readonly #options: TopicRegistryOptions;
  readonly #topics: ReadonlyMap<string, Topic>;

  constructor(options: TopicRegistryOptions) {
    this.#options = options;
    this.#topics = options.local.topics;
    this.onChange = options.local.onChange;
    this.local = options.local;
    this.changes = options.changes;
    this.controller = options.controller;
  }

  get(name: string): Topic | undefined {
    return this.#topics.get(name);
  }

  names(): string[] {
    return this.#options.table.names();
  }

  /** Returns the name of the topic with this id, or null. */
  nameOf(topicId: string): string | null {
    return this.#options.table.nameOf(topicId) ?? null;
  }

  /** Whether the broker is standalone. If so, its metadata is always current, and an unknown topic does not exist. */
  get isStandalone(): boolean {
    return this.#options.member === null;
  }

  /**
   * Resolves when any of these topics that is unknown locally is certain to have been deleted, as opposed to created so
   * recently that this node has not applied its record. Fails if no controller responds.
   */
  async confirmDeleted(topicIds: Iterable<string>): Promise<void> {
    if (this.calls === null) return;
    for (const topicId of topicIds) if (this.nameOf(topicId) === null) return await this.calls.passBarrier();
  }

  /** This node's replica of the metadata log, which belongs to no topic. */
  get metadataReplica(): Replica {
    return this.#options.metadata.replica;
  }

  values(): IterableIterator<Topic> {
    return this.#topics.values();
  }

  /**
   * Returns the topic, creating it if necessary. Concurrent calls get the same topic. In a cluster, the controller
   * creates it.
   */
  async getOrCreate(name: string, options: CreateTopicOptions = {}): Promise<Topic> {
    return this.#topics.get(name) ?? await this.getOrCreateQueued(name, options);
  }

  /** Like `getOrCreate`, but queues behind earlier calls even if the topic already exists. */
  async getOrCreateQueued(name: string, options: CreateTopicOptions = {}): Promise<Topic> {
    if (this.calls === null) return await this.controller.getOrCreate(name, options);
    await this.calls.getOrCreateTopic(name, options);
    await this.waitForLeaders(name);
    return mustGet(this, name);
  }

  /** The default partition count of new topics. */
  get partitionsDefault(): number {
    return this.#options.partitionsDefault;
  }

  get configDefaults(): TopicConfigDefaults {
    return this.#options.configDefaults;
  }

  get brokerConfigs(): DynamicBrokerConfigs {
    return this.#options.brokerConfigs;
  }

  /** Whether no file operation is pending for any topic. */
  get isSettled(): boolean {
    return this.#options.local.isSettled;
  }

  /** Resolves when every partition of a new topic has a leader, or after `topicLeadersMsMax`. */
  async waitForLeaders(name: string): Promise<void> {
    const { member, clock } = this.#options;
    await this.#options.local.whenSettled(name);
    if (member !== null) await waitForAllLeaders(this.#topics.get(name)?.replicas ?? [], member.view, clock);
  }

  /** See `BrokerApi.waitForFirstLeaders`. */
  waitForFirstLeaders(name: string): Promise<void> | null {
    const { member, clock, local } = this.#options;
    const remainingMs = (local.partitionsAddedMs(name) ?? -Infinity) + LIMITS.topicLeadersMsMax - clock.monotonicMs();
    if (member === null || remainingMs <= 0) return null;
    const electing =
      this.#topics.get(name)?.replicas.filter(({ leader, failure }) => leader === null && failure === null) ?? [];
    return electing.length === 0 ? null : waitForAllLeaders(electing, member.view, clock, remainingMs);
  }

  /**
   * Closes every log, even if some fail to close, and then throws the first failure. Later appends fail with `reason`.
   */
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

/** Returns the topic, or throws `unknown_topic`. */
export function mustGet(topics: Pick<TopicRegistry, "get">, name: string): Topic {
  const topic = topics.get(name);
  if (topic === undefined) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
  return topic;
}

/** Returns the replica of a partition, or throws `unknown_partition`. */
export function replicaOf(topic: Topic, partition: PartitionId): Replica {
  const replica = topic.replicas[partition];
  if (replica !== undefined) return replica;
  const { name, partitions } = topic.entry;
  throw new SentinelError(
    "unknown_partition",
    `Partition ${partition} does not exist (topic ${name} has ${partitions} partition${partitions === 1 ? "" : "s"})`,
  );
}

/** Resolves when this node knows a leader for every partition, or after `timeoutMs`. */
async function waitForAllLeaders(
  replicas: readonly Replica[],
  view: ClusterView,
  clock: Clock,
  timeoutMs: number = LIMITS.topicLeadersMsMax,
): Promise<void> {
  const allHaveLeaders = (): boolean => replicas.every(({ leader }) => leader !== null);
  if (allHaveLeaders()) return;
  await new Promise<void>((resolve) => {
    const end = (): void => {
      cancel();
      view.onChange.delete(check);
      for (const replica of replicas) replica.onRole.delete(check);
      resolve();
    };
    const check = (): void => {
      if (allHaveLeaders()) end();
    };
    const cancel = clock.after(timeoutMs, end);
    view.onChange.add(check);
    for (const replica of replicas) replica.onRole.add(check);
  });
}

/**
 * Throws `topic_id_mismatch` if the client refers to another incarnation of the topic. The topic was then deleted and
 * recreated, so the client's offsets would identify different records.
 */
export function assertTopicId(name: string, topicId: string, expectedId: string | undefined): void {
  if (expectedId === undefined || expectedId === topicId) return;
  throw new SentinelError(
    "topic_id_mismatch",
    `Topic ${name} has id ${topicId}, not ${JSON.stringify(expectedId.slice(0, 100))}: it was deleted and recreated`,
    { details: { topicId } },
  );
}
