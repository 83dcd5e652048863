/**
 * Manages one shard per partition of an internal topic that stores coordinator state (such as groups). The
 * partition leader is the coordinator, and keys map to partitions by Kafka's hash.
 */
import type { ErrorCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { TopicConfig } from "../../metadata/topic_config.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import { CoordinatorShard, type CoordinatorShardOptions, type CoordinatorStateMachine } from "./coordinator_shard.ts";
import type { Replica } from "../../cluster/replica.ts";

/** Finds a partition's leader. Forwarding passes one that also knows leaders which only a relay can reach. */
export type LeaderLookup = (replica: Replica) => NodeId | null;

export interface CoordinatorRuntimeOptions<R, M> extends Omit<CoordinatorShardOptions<R, M>, "replica"> {
  readonly topics: TopicRegistry;
  /** The internal topic, created on first use. */
  readonly topic: string;
  readonly partitions: number;
  readonly config: TopicConfig;
}

export class CoordinatorRuntime<R, M extends CoordinatorStateMachine<R>> {
  readonly #options: CoordinatorRuntimeOptions<R, M>;
  #shards: readonly CoordinatorShard<R, M>[] = [];

  constructor(options: CoordinatorRuntimeOptions<R, M>) {
    this.#options = options;
  }

  /** Called at startup, after the topics are open. Loads the existing partitions in the background. */
  open(): void {
    const { topics, topic } = this.#options;
    topics.onChange.add((name) => {
      if (name === topic) this.#syncShards();
    });
    this.#syncShards();
  }

  /** Whether the internal topic is known. Without it, there is no coordinator state. */
  get isOpen(): boolean {
    return this.#shards.length > 0;
  }

  get isLoading(): boolean {
    return this.#shards.some(({ machine }) => machine === "coordinator_loading");
  }

  /** Resolves when no partition is loading. */
  async whenLoaded(): Promise<void> {
    await Promise.all(this.#shards.map(({ loaded }) => loaded));
  }

  /** Creates the internal topic if needed, and propagates topic creation errors. */
  async prepare(): Promise<void> {
    if (this.isOpen) return;
    const { topics, topic, partitions, config } = this.#options;
    await topics.getOrCreate(topic, { partitions, config });
    await this.whenLoaded();
  }

  /** Returns the state machine for a key, or an error code if this node cannot serve it. */
  of(key: string): M | ErrorCode {
    return this.#shardOf(key)?.machine ?? "coordinator_unavailable";
  }

  /**
   * A read barrier. After it resolves, `of(key)` either reflects every write acknowledged before the call or returns an
   * error, because a deposed leader has stepped down by then.
   */
  async confirm(key: string): Promise<void> {
    await this.#shardOf(key)?.replica.confirmLeadership?.()?.catch(() => {});
  }

  /** The node that coordinates a key, or null if unknown. */
  coordinatorOf(key: string, leaderOf: LeaderLookup = ({ leader }) => leader): NodeId | null {
    const replica = this.#shardOf(key)?.replica;
    return replica === undefined ? null : leaderOf(replica);
  }

  /** Like `confirm` followed by `of`, for a partition of the internal topic. */
  async confirmedMachine(partition: number): Promise<M | ErrorCode> {
    await this.#shards[partition]?.replica.confirmLeadership?.();
    return this.#shards[partition]?.machine ?? "coordinator_unavailable";
  }

  *machines(): IterableIterator<M> {
    for (const { machine } of this.#shards) if (typeof machine !== "string") yield machine;
  }

  /** Cancels all loads. Called at the start of shutdown. */
  cancelLoads(): void {
    for (const partition of this.#shards) if (typeof partition.machine === "string") partition.close();
  }

  /** Unloads every state machine permanently. */
  close(): void {
    for (const shard of this.#shards) shard.close();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #shardOf(key: string): CoordinatorShard<R, M> | undefined {
    return this.#shards[partitionOfKey(key, this.#shards.length)];
  }

  /**
   * Replaces the shards whose replica objects have changed. A node creates its local replicas after it learns of the
   * topic.
   */
  #syncShards(): void {
    const { topics, topic } = this.#options;
    const before = this.#shards;
    this.#shards = (topics.get(topic)?.replicas ?? []).map((replica, at) => {
      const known = before[at];
      if (known?.replica === replica) return known;
      known?.close();
      return new CoordinatorShard({ ...this.#options, replica });
    });
    // A restore replaces the topic.
    for (const shard of before.slice(this.#shards.length)) shard.close();
  }
}

/** Java's String.hashCode: an int32 over UTF-16 units. */
function javaHashCode(text: string): number {
  let hash = 0;
  for (let at = 0; at < text.length; at++) hash = (Math.imul(hash, 31) + text.charCodeAt(at)) | 0;
  return hash;
}

const INT32_MIN = -2_147_483_648;

/**
 * Maps a key to a partition of an internal topic with `abs(hashCode) % partitions`. This matches Kafka's
 * GroupMetadataManager.partitionFor, so groups in a log written by Kafka stay in the same partitions.
 */
export function partitionOfKey(key: string, partitions: number): number {
  const hash = javaHashCode(key);
  // Like Kafka's Utils.abs, map INT32_MIN to 0, because its absolute value overflows.
  return (hash === INT32_MIN ? 0 : Math.abs(hash)) % partitions;
}
