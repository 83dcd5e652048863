/**
 * All partitions of an internal topic whose records are the state of something: groups, idempotency keys. Each is
 * coordinated where its leader is; a key belongs to one partition, by Kafka's hash.
 */
import type { ErrorCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { TopicConfig } from "../../metadata/topic_config.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import { CoordinatorShard, type CoordinatorShardOptions, type CoordinatorStateMachine } from "./coordinator_shard.ts";

export interface CoordinatorRuntimeOptions<R, M> extends Omit<CoordinatorShardOptions<R, M>, "replica"> {
  readonly topics: TopicRegistry;
  /** The internal topic: made when something is first asked for. */
  readonly topic: string;
  readonly partitions: number;
  readonly config: TopicConfig;
}

export class CoordinatorRuntime<R, M extends CoordinatorStateMachine<R>> {
  readonly #coordinated: CoordinatorRuntimeOptions<R, M>;
  #partitions: readonly CoordinatorShard<R, M>[] = [];

  constructor(options: CoordinatorRuntimeOptions<R, M>) {
    this.#coordinated = options;
  }

  /** At the start, when the topics are open: the existing partitions are loaded in the background. */
  open(): void {
    const { topics, topic } = this.#coordinated;
    topics.onChange.add((name) => {
      if (name === topic) this.#follow();
    });
    this.#follow();
  }

  /** Whether the internal topic is known; without it nothing was ever coordinated. */
  get isOpen(): boolean {
    return this.#partitions.length > 0;
  }

  get isLoading(): boolean {
    return this.#partitions.some(({ machine }) => machine === "coordinator_loading");
  }

  /** Resolves when no partition is being read. */
  async whenLoaded(): Promise<void> {
    await Promise.all(this.#partitions.map(({ loaded }) => loaded));
  }

  /** Makes the internal topic when there is none. Fails as making a topic does. */
  async prepare(): Promise<void> {
    if (this.isOpen) return;
    const { topics, topic, partitions, config } = this.#coordinated;
    await topics.getOrCreate(topic, { partitions, config });
    await this.whenLoaded();
  }

  /** What coordinates a key, or why it cannot be asked here. */
  of(key: string): M | ErrorCode {
    return this.#partitionOf(key)?.machine ?? "coordinator_unavailable";
  }

  /**
   * Resolves when `of(key)` knows all that any coordinator has acknowledged before this call, or refuses: a node that was
   * replaced has found that out by then.
   */
  async confirm(key: string): Promise<void> {
    await this.#partitionOf(key)?.replica.confirmLeadership?.()?.catch(() => {});
  }

  /** The node that coordinates a key; null: none is known now. */
  coordinatorOf(key: string): NodeId | null {
    return this.#partitionOf(key)?.replica.leader ?? null;
  }

  *machines(): IterableIterator<M> {
    for (const { machine } of this.#partitions) if (typeof machine !== "string") yield machine;
  }

  /** At the beginning of a stop: loading ends. */
  endLoads(): void {
    for (const partition of this.#partitions) if (typeof partition.machine === "string") partition.close();
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  #partitionOf(key: string): CoordinatorShard<R, M> | undefined {
    return this.#partitions[partitionOfKey(key, this.#partitions.length)];
  }

  /** The replicas may be others by now: a node makes its own after it has heard of the topic. */
  #follow(): void {
    const { topics, topic } = this.#coordinated;
    const before = this.#partitions;
    this.#partitions = (topics.get(topic)?.replicas ?? []).map((replica, at) => {
      const known = before[at];
      if (known?.replica === replica) return known;
      known?.close();
      return new CoordinatorShard({ ...this.#coordinated, replica });
    });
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
 * Which partition of an internal topic a key lives in: `abs(hashCode) % partitions`, as Kafka computes it for groups
 * (GroupMetadataManager.partitionFor), so that a log of Kafka's keeps its groups where they are.
 */
export function partitionOfKey(key: string, partitions: number): number {
  const hash = javaHashCode(key);
  // Utils.abs: the one int32 whose absolute value is none becomes 0.
  return (hash === INT32_MIN ? 0 : Math.abs(hash)) % partitions;
}
