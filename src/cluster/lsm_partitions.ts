/**
 * Manages the partitions in the node's shared LSM store. They have no directory: a partition exists if the store has
 * its state entry, and its keys are prefixed with the topic id and partition number.
 */
import { SentinelError } from "../base/errors.ts";
import { formatUuid, parseUuid, type PartitionId, partitionName } from "../base/ids.ts";
import type { Clock } from "../platform/clock.ts";
import type { KeyValueStore } from "../storage/key_value_store.ts";
import type { LogSettings, PartitionLog } from "../storage/partition_log.ts";
import { type LsmLogBudgets, type LsmLogLocation, openLsmLog } from "../storage/lsm_log/lsm_log_storage.ts";
import {
  createPartition,
  hasBatches,
  hasPartition,
  removePartitions,
  storedPartitions,
} from "../storage/lsm_log/partitions.ts";
import { LSM_DIRECTORY, type SharedLsmStore } from "./shared_lsm_store.ts";

interface LsmPartition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: PartitionId;
}

/** The status, according to the metadata, of a partition that has data on this node. */
export type PartitionStatus = "known" | "deleted" | "unknown";

export class LsmPartitions {
  readonly #lsm: SharedLsmStore;
  readonly #clock: Clock;

  constructor(lsm: SharedLsmStore, clock: Clock) {
    this.#lsm = lsm;
    this.#clock = clock;
  }

  /** Creates an empty partition. It is durable after `sync`. */
  async create({ topicId, partition }: LsmPartition): Promise<void> {
    const [store, stored] = [await this.#lsm.store(), { topicId: bytesOf(topicId), partition }];
    // An earlier replica leaves its keys behind if it is removed while the store cannot be opened.
    if (await hasPartition(store, stored)) await removePartitions(store, stored.topicId, partition, partition + 1);
    await createPartition(store, stored);
  }

  async sync(): Promise<void> {
    await this.#lsm.existing?.sync();
  }

  /**
   * Fails with `storage_error` if the store cannot be opened or lacks the partition. A missing partition is never
   * treated as empty.
   */
  async open(
    { topic, topicId, partition }: LsmPartition,
    settings: LogSettings,
    budgets: LsmLogBudgets,
  ): Promise<PartitionLog> {
    const name = partitionName(topic, partition);
    await this.#lsm.retryOpen();
    if (this.#lsm.existing === null) {
      throw this.#lsm.failure ?? new SentinelError("storage_error", `Cannot open ${name}: the LSM store is missing`);
    }
    const store = this.#lsm.existing;
    const location: LsmLogLocation = { store, clock: this.#clock, name, topicId: bytesOf(topicId), partition };
    if (!await hasPartition(store, location)) {
      throw new SentinelError(
        "storage_error",
        `Cannot open ${name}: the LSM store has no such partition for topic id ${topicId}`,
      );
    }
    return await openLsmLog(location, settings, budgets);
  }

  /**
   * Deletes all keys of the partitions in `[from, to)`. This includes derived data, which partitions of either engine
   * can have.
   */
  async remove(topicId: string, from: PartitionId, to: PartitionId): Promise<void> {
    const store = this.#lsm.existing;
    if (store !== null) await removePartitions(store, bytesOf(topicId), from, to);
  }

  /** The partitions that have data in the LSM store, as `<topic id>-<partition>`. */
  async groups(): Promise<string[]> {
    const groups: string[] = [];
    const store = this.#lsm.existing;
    for await (const { topicId, partition } of store === null ? [] : storedPartitions(store)) {
      groups.push(partitionName(formatUuid(topicId), partition));
    }
    return groups;
  }

  /**
   * Deletes what a crash left behind of deleted topics and of partitions whose creation was never committed. Partitions
   * that have records but are unknown to the metadata are kept, never read, and returned as strays. `isComplete` is
   * true if no data of a deleted topic remains; corruption or a full disk can prevent that.
   */
  async removeOrphans(
    statusOf: (topicId: string, partition: PartitionId) => PartitionStatus,
  ): Promise<{ readonly strays: string[]; readonly isComplete: boolean }> {
    const strays: string[] = [];
    const { existing: store, failure } = this.#lsm;
    try {
      if (store !== null) await this.#removeOrphans(store, statusOf, strays);
      return { strays, isComplete: failure === null };
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      return { strays, isComplete: false };
    }
  }

  async #removeOrphans(
    store: KeyValueStore,
    statusOf: (topicId: string, partition: PartitionId) => PartitionStatus,
    strays: string[],
  ): Promise<void> {
    for await (const { topicId, partition } of storedPartitions(store)) {
      const id = formatUuid(topicId);
      const status = statusOf(id, partition);
      if (status === "known") continue;
      if (status === "unknown" && await hasBatches(store, { topicId, partition })) {
        strays.push(`${LSM_DIRECTORY}/${id}-${partition}`);
      } else await removePartitions(store, topicId, partition, partition + 1);
    }
  }
}

function bytesOf(topicId: string): Uint8Array {
  return parseUuid(topicId) ?? new Uint8Array(16);
}
