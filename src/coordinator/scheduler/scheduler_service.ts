/**
 * Delayed delivery. A record with a due time waits in the compacted internal topic `__scheduled`, and is then appended to
 * its topic like any other record, so consumers of every protocol see it. All records of a topic wait in one partition,
 * whose leader publishes them (`scheduler_shard.ts`).
 */
import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { notLeader } from "../../cluster/replica.ts";
import { SCHEDULED_TOPIC, SCHEDULED_TOPIC_CONFIG } from "../../metadata/internal_topics.ts";
import { mustGet, replicaOf } from "../../partitions/topic_registry.ts";
import { partitionOfKey } from "../runtime/coordinator_runtime.ts";
import { type SchedulerOptions, SchedulerShard } from "./scheduler_shard.ts";

export class SchedulerService {
  readonly #options: SchedulerOptions;
  #shards: readonly SchedulerShard[] = [];
  #isStopped = false;

  constructor(options: SchedulerOptions) {
    this.#options = options;
  }

  /** Starts indexing the local replicas in the background. It does nothing until the internal topic exists. */
  start(): void {
    this.#options.topics.onChange.add((name) => {
      if (name === SCHEDULED_TOPIC) this.#syncShards();
    });
    this.#syncShards();
  }

  stop(): void {
    this.#isStopped = true;
    this.#syncShards();
  }

  /** Creates the internal topic if necessary. */
  async prepare(): Promise<void> {
    const options = { partitions: LIMITS.scheduledTopicPartitions, config: SCHEDULED_TOPIC_CONFIG };
    await this.#options.topics.getOrCreate(SCHEDULED_TOPIC, options);
  }

  /** The partition that holds a topic's records, or null if nothing was ever scheduled. */
  partitionOf(topicId: string): PartitionId | null {
    const count = this.#options.topics.get(SCHEDULED_TOPIC)?.entry.partitions;
    return count === undefined ? null : partitionOfKey(topicId, count);
  }

  shard(partition: PartitionId): SchedulerShard {
    const shard = this.#shards[partition];
    if (shard === undefined) throw notLeader(replicaOf(mustGet(this.#options.topics, SCHEDULED_TOPIC), partition));
    return shard;
  }

  /** The number of pending records in the partitions that this node leads. */
  get pendingCount(): number {
    let count = 0;
    for (const { replica, index } of this.#shards) {
      if (replica.isLeader) { for (const { size } of index.topics.values()) count += size; }
    }
    return count;
  }

  #syncShards(): void {
    const replicas = this.#isStopped ? [] : this.#options.topics.get(SCHEDULED_TOPIC)?.replicas ?? [];
    const before = this.#shards;
    for (const shard of before) if (!replicas.includes(shard.replica)) shard.close();
    this.#shards = replicas.map((replica, at) =>
      before[at]?.replica === replica ? before[at] : new SchedulerShard(replica, this.#options)
    );
  }
}
