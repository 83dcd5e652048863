/**
 * Manages the key indexes of all compacted topics. A partition's index is created by the first key lookup, and is
 * maintained across restarts until the topic is deleted or no longer compacted.
 *
 * - The index stores only offsets, so values are not stored twice. A lookup reads the record from the log and verifies
 *   its key, and a mismatch triggers a rebuild. A bug in the index therefore costs time but cannot return the wrong
 *   record.
 * - A background task follows the committed log and wakes when the high watermark advances. It writes the keys and the
 *   applied offset atomically and without fsync, so a crash reverts the index to an earlier consistent state, from
 *   which it resumes. With durability `os` or `interval`, a crash can also leave the log shorter than the index. The
 *   applied offset is therefore compared with the log end at startup, before any append. Because the LSM store may be
 *   unreadable at that startup and readable at the next, the checksum of the last applied batch must also match.
 * - A lookup waits until the index has reached the high watermark from the time of the request, so a client always
 *   finds a record that was acknowledged. If the wait times out, the 503 response reports the progress of the index.
 * - Compaction can remove a record between the index lookup and the log read, but only if a newer record exists below
 *   the current high watermark. The lookup then waits for the index again. If the index catches up and has no newer
 *   record, that record was a tombstone that compaction has also removed.
 * - A deleted key has no entry. Entries of trimmed records are garbage collected by a scan, which runs once as many
 *   keys have been written as the previous scan retained. The index is thus at most about twice its minimum size.
 * - Indexes are created lazily because each costs a full log read and disk space, and most compacted topics are never
 *   queried by key. Long keys are stored as their SHA-256, because the store limits key sizes and Kafka does not.
 */
import { unreachable } from "../../base/assert.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { FairShare } from "../../base/fair_share.ts";
import { type NodeId, parseUuid, type PartitionId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { SharedLsmStore } from "../../cluster/shared_lsm_store.ts";
import { assertLeads, NonLocalReplica, OfflineReplica } from "../../cluster/offline_replica.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { Platform } from "../../platform/platform.ts";
import { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { assertNotInternal, isInternalTopic } from "../../metadata/internal_topics.ts";
import { fnv1aPartition, murmur2Partition, type PartitionerName } from "../produce/partitioner.ts";
import { replicaOf, type Topic, type TopicRegistry } from "../topic_registry.ts";
import { Semaphore } from "../../base/async.ts";
import type { BrokerCounters } from "../types.ts";
import { KeyIndexStore } from "./key_index_store.ts";
import { KeyLookupTask } from "./key_lookup.ts";
import type { KeyIndexProgress, KeyLookup, KeyLookupRequest, KeysApi } from "./types.ts";
import { PartitionIndex } from "./partition_index.ts";

export interface KeyIndexesOptions {
  readonly node: NodeId;
  readonly topics: TopicRegistry;
  /** The LSM store that holds the indexes. */
  readonly lsm: Pick<SharedLsmStore, "existing" | "store" | "generation">;
  readonly partitioner: PartitionerName;
  readonly counters: BrokerCounters;
  /** Receives background errors that belong to no request. */
  readonly onError: (error: SentinelError) => void;
}

/** The index of one partition of one topic incarnation. */
interface IndexEntry {
  readonly topicId: string;
  readonly topic: string;
  readonly partition: PartitionId;
  /** Null while the partition is offline. The stored index is retained until it is back online. */
  readonly index: PartitionIndex | null;
  /** The generation of the LSM store in which the index was opened. */
  readonly generation: number;
}

export class KeyIndexes implements KeysApi {
  readonly #platform: Pick<Platform, "clock" | "compression">;
  readonly #options: KeyIndexesOptions;
  readonly #updateSlots = new Semaphore(LIMITS.keyIndexFeedsMax);
  readonly #reads = new Semaphore(LIMITS.keyLookupReadsMax);
  /** Keyed by topic id and partition. */
  readonly #entries = new Map<string, IndexEntry>();
  /** Indexes that are being removed; a new index of the same partition waits for the removal. */
  readonly #removals = new Map<string, Promise<void>>();
  readonly #lookups = new Set<KeyLookupTask>();
  readonly #lookupShare = new FairShare(LIMITS.keyLookupWaitsMax, "key lookups in flight");
  #stopped: SentinelError | null = null;

  constructor(platform: Pick<Platform, "clock" | "compression">, options: KeyIndexesOptions) {
    this.#platform = platform;
    this.#options = options;
  }

  /**
   * Resumes the stored indexes, and removes those of topics that are no longer compacted. Must be called at startup,
   * before any append. If an index fails to open, the next lookup reports the error.
   */
  async resume(): Promise<void> {
    this.#options.topics.onChange.add((name) => this.#removeObsolete(name));
    if (this.#options.lsm.existing === null) return;
    for (const topic of [...this.#options.topics.values()]) {
      if (isInternalTopic(topic.entry.name)) continue;
      for (const replica of topic.replicas) await this.#resume(topic, replica);
    }
  }

  /** Returns the partition in which to look up the key. Throws the same validation errors as `lookUp`. */
  partitionOf({ topic, key, partition }: KeyLookupRequest): PartitionId {
    return partition ?? this.#partitionOf(this.#compactedTopic(topic), key);
  }

  async lookUp(request: KeyLookupRequest): Promise<KeyLookup> {
    try {
      return await this.#lookUp(request);
    } catch (thrown) {
      this.#options.counters.errors += 1;
      throw thrown;
    }
  }

  /** Removes a topic's indexes in the background if it was deleted, is no longer compacted, or has left this node. */
  #removeObsolete(name: string): void {
    if (this.#stopped !== null) return;
    const topic = this.#options.topics.get(name);
    for (const [id, indexEntry] of this.#entries) {
      if (indexEntry.topic !== name) continue;
      const { topicId, partition } = indexEntry;
      const hasMoved = topic?.replicas[partition] instanceof NonLocalReplica &&
        topic.entry.assignment?.[partition]?.includes(this.#options.node) === false;
      if (topic?.entry.topicId === topicId && topic.settings.isCompacted && !hasMoved) continue;
      this.#entries.delete(id);
      this.#remove(id, indexEntry);
    }
  }

  progress(): KeyIndexProgress[] {
    const progress: KeyIndexProgress[] = [];
    for (const { topic, partition, index } of this.#entries.values()) {
      if (index === null) continue;
      progress.push({
        topic,
        partition,
        appliedOffset: index.appliedOffset,
        highWatermark: index.replica.visibleLastStableOffset,
      });
    }
    return progress.sort((left, right) =>
      left.topic < right.topic ? -1 : left.topic > right.topic ? 1 : left.partition - right.partition
    );
  }

  /** Cancels all lookups and stops the indexes. */
  stop(): void {
    this.#stopped ??= new SentinelError("shutting_down", "The broker is shutting down");
    for (const task of [...this.#lookups]) task.cancel(this.#stopped);
    for (const { index } of this.#entries.values()) void index?.close(this.#stopped);
  }

  /** Resolves when the store is no longer in use. Call `stop` first. */
  get ended(): Promise<void> {
    const closing = [...this.#entries.values()].map(({ index }) => index?.close(this.#stopped!));
    return Promise.all([...closing, ...this.#removals.values()]).then(() => {});
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  async #lookUp(request: KeyLookupRequest): Promise<KeyLookup> {
    const { key, waitMs, onWait, owner = null } = request;
    if (this.#stopped !== null) throw this.#stopped;
    const topic = this.#compactedTopic(request.topic);
    const partition = this.partitionOf(request);
    const replica = replicaOf(topic, partition);
    assertLeads(replica);
    if (this.#lookupShare.available(owner) === 0) {
      const detail = this.#lookupShare.error(owner, "Retry later").message;
      throw new SentinelError("overloaded", detail, { details: { limit: LIMITS.keyLookupWaitsMax } });
    }
    const index = this.#indexOf(topic, replica);
    const task = new KeyLookupTask({ ...this.#platform, index, key, waitMs, reads: this.#reads });
    this.#lookups.add(task);
    this.#lookupShare.add(owner);
    try {
      if (task.isWaiting && waitMs > 0) onWait?.(() => task.cancel());
      const found = await task.run();
      // A leader that has been replaced without noticing lacks the newest records.
      await replica.confirmLeadership?.();
      this.#options.counters.keyLookups += 1;
      if (found.record !== null) this.#options.counters.keyLookupsFound += 1;
      return { topicId: topic.entry.topicId, partition, ...found };
    } finally {
      this.#lookups.delete(task);
      this.#lookupShare.release(owner);
    }
  }

  #compactedTopic(name: string): Topic {
    assertNotInternal(name);
    const topic = this.#options.topics.get(name);
    if (topic === undefined) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
    if (topic.settings.isCompacted) return topic;
    throw new SentinelError(
      "topic_not_compacted",
      `The topic ${name} is not compacted. Key lookups require compact in its cleanup.policy`,
    );
  }

  /** Returns the partition that the broker's partitioner assigns to the key. */
  #partitionOf({ entry }: Topic, key: Uint8Array): PartitionId {
    switch (this.#options.partitioner) {
      case "murmur2":
        return murmur2Partition(key, entry.partitions);
      case "fnv1a":
        return fnv1aPartition(key, entry.partitions);
      case "round-robin":
        if (entry.partitions === 1) return 0;
        throw new SentinelError(
          "invalid_parameter",
          `Specify a partition: the round-robin partitioner ignores keys, and ${entry.name} has ` +
            `${entry.partitions} partitions`,
        );
      default:
        return unreachable(this.#options.partitioner);
    }
  }

  async #resume(topic: Topic, replica: Replica): Promise<void> {
    const { entry, settings } = topic;
    const { partition } = replica;
    const id = idOf(topic, partition);
    const { generation } = this.#options.lsm;
    const isOffline = replica instanceof OfflineReplica;
    const index = isOffline ? null : this.#newIndex(topic, replica);
    try {
      const exists = index === null
        ? await (await this.#openStore(topic, partition)).load() !== null
        : await index.check();
      if (!exists) return;
    } catch (thrown) {
      // The log or the store is corrupt. The next lookup retries.
      this.#options.onError(asSentinelError(thrown));
      return;
    }
    const indexEntry: IndexEntry = { topicId: entry.topicId, topic: entry.name, partition, index, generation };
    if (!settings.isCompacted) return this.#remove(id, indexEntry);
    this.#entries.set(id, indexEntry);
    index?.start();
  }

  #indexOf(topic: Topic, replica: Replica): PartitionIndex {
    const id = idOf(topic, replica.partition);
    const existing = this.#entries.get(id);
    const { generation } = this.#options.lsm;
    if (existing !== undefined && existing.index !== null) {
      if (existing.index.replica === replica && existing.generation === generation) return existing.index;
      // The replica or the store was rebuilt, or the partition was reassigned away and back.
      this.#remove(id, existing);
    }
    const index = this.#newIndex(topic, replica);
    const { topicId, name } = topic.entry;
    this.#entries.set(id, { topicId, topic: name, partition: replica.partition, index, generation });
    index.start();
    return index;
  }

  #newIndex(topic: Topic, replica: Replica): PartitionIndex {
    return new PartitionIndex({
      ...this.#platform,
      replica,
      openStore: () => this.#openStore(topic, replica.partition),
      updateSlots: this.#updateSlots,
      counters: this.#options.counters,
      onFailure: this.#options.onError,
    });
  }

  async #openStore(topic: Topic, partition: PartitionId): Promise<KeyIndexStore> {
    await this.#removals.get(idOf(topic, partition));
    return new KeyIndexStore(await this.#options.lsm.store(), keysOf(topic.entry.topicId, partition));
  }

  #remove(id: string, { topicId, topic, partition, index }: IndexEntry): void {
    const removal = this.#clear(topicId, partition, index).catch((thrown: unknown) => {
      const error = asSentinelError(thrown);
      const name = partitionName(topic, partition);
      this.#options.onError(
        new SentinelError(error.code, `Failed to remove the key index of ${name}: ${error.message}`, {
          cause: error,
        }),
      );
    }).then(() => {
      this.#removals.delete(id);
    });
    this.#removals.set(id, removal);
  }

  async #clear(topicId: string, partition: PartitionId, index: PartitionIndex | null): Promise<void> {
    await index?.close(new SentinelError("topic_not_compacted", "The topic was deleted or is no longer compacted"));
    const store = this.#options.lsm.existing;
    if (store !== null) await new KeyIndexStore(store, keysOf(topicId, partition)).clear();
  }
}

function idOf({ entry }: Topic, partition: PartitionId): string {
  return `${entry.topicId}-${partition}`;
}

function keysOf(topicId: string, partition: PartitionId): PartitionKeys {
  return new PartitionKeys(parseUuid(topicId) ?? new Uint8Array(16), partition);
}
