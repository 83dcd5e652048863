/**
 * Durable Streams. A stream is a key in the internal topic `__streams`, so all streams share its fsyncs and Raft groups,
 * and an idle stream uses no memory unless it can expire. Each replica indexes its partition (`stream_index.ts`), and the
 * partition's leader serves its streams (`stream_leader.ts`). Nothing runs until the first stream is created.
 */
import { Semaphore, withTimeout } from "../../base/async.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type Offset, parseUuid, type PartitionId, partitionName } from "../../base/ids.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import type { InternalFormat } from "../../cluster/internal_batch.ts";
import { notLeader, type Replica } from "../../cluster/replica.ts";
import { STREAMS_TOPIC, STREAMS_TOPIC_CONFIG } from "../../metadata/internal_topics.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import type { Cancel } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { RecordInput } from "../../records/record.ts";
import { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { partitionOfKey } from "../runtime/coordinator_runtime.ts";
import { CoordinatorShard } from "../runtime/coordinator_shard.ts";
import { StreamIndex, type StreamIndexOptions } from "./stream_index.ts";
import { StreamLeader, type StreamLeaderOptions } from "./stream_leader.ts";
import type { StreamStats } from "./types.ts";

export interface StreamServiceOptions extends StreamIndexOptions, Omit<StreamLeaderOptions, "counters"> {
  readonly topics: TopicRegistry;
  readonly compression: Compression;
}

interface Partition {
  readonly index: StreamIndex;
  readonly shard: CoordinatorShard<RecordInput, StreamLeader>;
}

/** An event can have many records, so the writer encodes events itself. */
const FORMAT: InternalFormat<RecordInput> = { encode: (record) => record, decode: (record) => record };

export class StreamService {
  readonly #options: StreamServiceOptions;
  readonly #counters = { appends: 0, appendedBytes: 0, expired: 0 };
  readonly #closing = new Set<Promise<void>>();
  readonly #forkSlots = new Semaphore(STREAM_LIMITS.forksConcurrentMax);
  #forks = 0;
  #partitions: readonly Partition[] = [];
  #cancelSweep: Cancel | null = null;
  #isStopped = false;

  constructor(options: StreamServiceOptions) {
    this.#options = options;
  }

  start(): void {
    this.#options.topics.onChange.add((name) => {
      if (name === STREAMS_TOPIC) this.#syncPartitions();
    });
    this.#syncPartitions();
  }

  /** Resolves when the LSM store is no longer in use. Idempotent. */
  async close(): Promise<void> {
    this.#isStopped = true;
    this.#cancelSweep?.();
    this.#syncPartitions();
    await Promise.all(this.#closing);
  }

  /** Creates the internal topic if necessary. */
  async prepare(): Promise<void> {
    const options = { partitions: STREAM_LIMITS.partitions, config: STREAMS_TOPIC_CONFIG };
    await this.#options.topics.getOrCreate(STREAMS_TOPIC, options);
  }

  /** The partition of a stream, or null if this node does not know the internal topic. */
  partitionOf(name: string): PartitionId | null {
    const count = this.#options.topics.get(STREAMS_TOPIC)?.entry.partitions;
    return count === undefined ? null : partitionOfKey(name, count);
  }

  /** Waits while a new leader loads. Rejects with `not_leader` if this node does not lead the partition. */
  async leader(partition: PartitionId): Promise<StreamLeader> {
    const shard = this.#partitions[partition]?.shard;
    const name = (): string => partitionName(STREAMS_TOPIC, partition);
    if (shard === undefined) throw new SentinelError("not_leader", `${name()} is not open on this node`);
    if (shard.machine === "coordinator_loading") {
      await withTimeout(this.#options.clock, STREAM_LIMITS.indexWaitMsMax, () => shard.loaded).catch(() => {});
    }
    const { machine, replica } = shard;
    if (typeof machine !== "string") return machine;
    if (machine === "coordinator_loading") {
      throw new SentinelError(machine, `The streams of ${name()} are being indexed`);
    }
    throw replica.failure ?? notLeader(replica);
  }

  /** Limits the forks whose data this node holds in memory. */
  async runFork<Result>(work: () => Promise<Result>): Promise<Result> {
    const limit = STREAM_LIMITS.forksQueuedMax;
    if (this.#forks >= limit) throw new SentinelError("overloaded", `${limit} forks are being created. Retry later`);
    this.#forks += 1;
    try {
      return await this.#forkSlots.run(work);
    } finally {
      this.#forks -= 1;
    }
  }

  /** Compaction of a replica must stay below this offset, or the index could miss a tombstone. */
  compactableOffset(replica: Replica): Offset {
    if (replica.topic !== STREAMS_TOPIC) return Infinity;
    const index = this.#partitions[replica.partition]?.index;
    return index?.replica === replica ? index.syncedOffset : 0;
  }

  get stats(): StreamStats {
    let [streams, waitingReaders] = [0, 0];
    for (const { shard: { machine } } of this.#partitions) {
      if (typeof machine === "string") continue;
      streams += machine.streamCount;
      waitingReaders += machine.readerCount;
    }
    return { streams, waitingReaders, ...this.#counters };
  }

  #syncPartitions(): void {
    const topic = this.#isStopped ? undefined : this.#options.topics.get(STREAMS_TOPIC);
    const before = this.#partitions;
    const replicas = topic?.replicas ?? [];
    for (const { index, shard } of before) {
      if (replicas.includes(shard.replica)) continue;
      shard.close();
      const closing = index.close().then(() => void this.#closing.delete(closing));
      this.#closing.add(closing);
    }
    this.#partitions = replicas.map((replica, at) =>
      before[at]?.shard.replica === replica ? before[at] : this.#open(topic!.entry.topicId, replica)
    );
    if (replicas.length > 0 && this.#cancelSweep === null) this.#scheduleSweep();
  }

  #open(topicId: string, replica: Replica): Partition {
    const { clock, compression, onError } = this.#options;
    const index = new StreamIndex(replica, new PartitionKeys(parseUuid(topicId)!, replica.partition), this.#options);
    const shard = new CoordinatorShard<RecordInput, StreamLeader>({
      ...{ replica, clock, compression, onError, format: FORMAT, skipsReplay: true },
      createStateMachine: (log) => new StreamLeader(log, index, { ...this.#options, counters: this.#counters }),
    });
    return { index, shard };
  }

  #scheduleSweep(): void {
    const { clock, topics, onError } = this.#options;
    this.#cancelSweep = clock.after(STREAM_LIMITS.sweepMs, () => {
      const segmentMs = topics.get(STREAMS_TOPIC)?.settings.replica.log.segmentMs ?? Infinity;
      for (const { index, shard: { machine } } of this.#partitions) {
        index.sweep();
        if (typeof machine === "string") continue;
        machine.sweep(segmentMs).catch((thrown: unknown) => {
          // The next sweep, here or on a new leader, tries again.
          const error = asSentinelError(thrown);
          if (!error.definition.retryable) onError(error);
        });
      }
      this.#scheduleSweep();
    });
  }
}
