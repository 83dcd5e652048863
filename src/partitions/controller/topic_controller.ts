/**
 * Executes topic changes on the controller. Each change is validated against all committed metadata and written as one
 * record. Changes to the same topic are serialized. Changes to different topics are serialized only while their records
 * commit, not during their file operations.
 */
import { SentinelError } from "../../base/errors.ts";
import type { PartitionId } from "../../base/ids.ts";
import type { MetadataLog, MetadataRecord } from "../../metadata/metadata_log.ts";
import { KeyedMutex, Mutex } from "../../base/async.ts";
import type { CreateTopicOptions, TopicChange } from "../types.ts";
import type { ReplicaReconciler } from "../replica_reconciler.ts";
import type { TopicChangeValidator } from "./topic_change_validator.ts";
import { collisionName } from "../../metadata/topic_name.ts";
import {
  assignRecord,
  changeRecord,
  deleteRecord,
  type PartitionReassignment,
  type ReassignmentRequest,
  type TopicEntry,
  topicRecord,
} from "../../metadata/topic_table.ts";
import { mustGet, type Topic } from "../topic_registry.ts";

export interface TopicControllerOptions {
  readonly metadata: MetadataLog;
  readonly changes: TopicChangeValidator;
  readonly local: ReplicaReconciler;
  readonly isStandalone: boolean;
}

/**
 * Every method fails with a validation error for an invalid request, and with `not_leader` if this node is not the
 * controller.
 */
export class TopicController {
  readonly #options: TopicControllerOptions;
  readonly #topicLocks = new KeyedMutex();
  readonly #mutex = new Mutex();

  constructor(options: TopicControllerOptions) {
    this.#options = options;
  }

  /** Fails with `topic_exists`. */
  create(name: string, options: CreateTopicOptions): Promise<void> {
    return this.#withTopicLock(name, () => this.#create(name, options));
  }

  /** Like `create`, for a topic that is restored from the object store. */
  restore(
    name: string,
    options: CreateTopicOptions,
    preserved: Pick<TopicEntry, "topicId" | "firstOffsets" | "restoredBy" | "owner">,
  ): Promise<void> {
    const decide = (): TopicEntry => ({ ...this.#options.changes.validateCreate(name, options), ...preserved });
    return this.#withTopicLock(name, () => this.#put(decide, 0, topicRecord));
  }

  /** Returns the topic, creating it if necessary. Concurrent calls get the same topic. */
  getOrCreate(name: string, options: CreateTopicOptions): Promise<Topic> {
    return this.#withTopicLock(name, async () => {
      if (!this.#options.local.topics.has(name)) await this.#create(name, options);
      return this.#get(name);
    });
  }

  alter(name: string, change: TopicChange): Promise<void> {
    return this.#withTopicLock(name, () => {
      const decide = (): TopicEntry => this.#options.changes.validateAlter(this.#get(name).entry, change);
      return this.#put(decide, this.#get(name).entry.partitions, changeRecord);
    });
  }

  /** If `topicId` is given, deletes only that incarnation. Resolves after this node has removed the topic's files. */
  delete(name: string, topicId?: string): Promise<void> {
    const { local } = this.#options;
    return this.#withTopicLock(name, async () => {
      // Wait for the topic's `node-state` rows first. After a crash, files without rows would be quarantined, not
      // removed.
      await local.whenSettled(name);
      await this.#commit(() => {
        const { entry } = this.#get(name);
        if (topicId === undefined || topicId === entry.topicId) return deleteRecord(entry);
        throw new SentinelError("unknown_topic", `The topic ${name} with id ${topicId} does not exist`);
      });
      await local.whenSettled(name);
    });
  }

  /**
   * Commits new target replicas for partitions; null cancels the reassignment in progress. The partition leaders then
   * carry out the reassignments.
   */
  reassign(name: string, requested: readonly ReassignmentRequest[]): Promise<void> {
    return this.#assign(name, (topic) => this.#options.changes.startedReassignments(topic, requested));
  }

  /** Commits the completion of reassignments, as reported by the partition leaders. */
  finishMoves(name: string, finished: readonly ReassignmentRequest[]): Promise<void> {
    return this.#assign(name, ({ entry }) => this.#options.changes.completedReassignments(entry, finished));
  }

  /** Commits the broker config record that `decide` derives from the current metadata. */
  alterBrokerConfig(decide: () => MetadataRecord): Promise<void> {
    // No topic has the empty name, so these changes queue only behind each other.
    return this.#withTopicLock("", () => this.#commit(decide));
  }

  /** Resolves when all changes requested so far have finished. */
  whenIdle(): Promise<void> {
    return this.#topicLocks.whenAllDone();
  }

  #get(name: string): Topic {
    return mustGet(this.#options.local.topics, name);
  }

  /** Serializes changes per topic. Names that collide in Kafka or on a case-insensitive file system share one lock. */
  #withTopicLock<Result>(name: string, change: () => Promise<Result>): Promise<Result> {
    return this.#topicLocks.run(collisionName(name).toLowerCase(), async () => {
      await this.#options.metadata.whenCurrent();
      return await change();
    });
  }

  /** Calls `decide` once all committed metadata is applied, and commits its record. Null means that nothing changes. */
  #commit(decide: () => MetadataRecord | null): Promise<void> {
    const { metadata } = this.#options;
    return this.#mutex.run(async () => {
      await metadata.whenCurrent();
      const record = decide();
      if (record !== null) await metadata.append([record]);
    });
  }

  #create(name: string, options: CreateTopicOptions): Promise<void> {
    return this.#put(() => this.#options.changes.validateCreate(name, options), 0, topicRecord);
  }

  /**
   * Partitions from index `from` on are new. In a cluster, the record is committed first, and each node then creates
   * its replicas.
   */
  async #put(
    decide: () => TopicEntry,
    from: PartitionId,
    recordOf: (entry: TopicEntry) => MetadataRecord,
  ): Promise<void> {
    const { local, changes: { pending }, isStandalone } = this.#options;
    if (!isStandalone) return await this.#commit(() => recordOf(decide()));
    const entry = decide();
    const adjustPending = (sign: number): void => {
      pending.topics += from === 0 ? sign : 0;
      pending.partitions += sign * (entry.partitions - from);
    };
    adjustPending(1);
    try {
      await local.prepare(entry, from, () => this.#commit(() => recordOf(entry)));
    } finally {
      adjustPending(-1);
    }
  }

  #assign(name: string, movesOf: (topic: Topic) => readonly PartitionReassignment[]): Promise<void> {
    return this.#withTopicLock(name, () =>
      this.#commit(() => {
        const topic = this.#get(name);
        const moves = movesOf(topic);
        return moves.length === 0 ? null : assignRecord(topic.entry, moves);
      }));
  }
}
