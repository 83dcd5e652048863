/**
 * Manages a replica's files and its row in `node-state`. Startup recovery relies on the order of these operations:
 *
 * - The files are created before the row. In a cluster, a replica with files but no row has never replied to a leader
 *   or a candidate. A row without files indicates data loss.
 * - The row is removed after the files. Files with a row but no topic belong to a deleted topic.
 * - A replica is marked corrupt before it is rebuilt, so that an empty log is never mistaken for an intact one.
 *
 * All topics share a small number of slots for disk operations. Shutdown waits only for the operations that hold a
 * slot.
 */
import { PlatformError, SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import { firstReplica, newReplica } from "../cluster/vote_store.ts";
import type { PartitionStatus } from "../cluster/lsm_partitions.ts";
import type { MetadataLog } from "../metadata/metadata_log.ts";
import { OfflineReplica } from "../cluster/offline_replica.ts";
import {
  METADATA_GROUP,
  type OpenedPartition,
  type PartitionKey,
  type PartitionStore,
} from "../cluster/partition_store.ts";
import type { Random } from "../platform/random.ts";
import { DISK_WORKERS, inParallel, Semaphore } from "../base/async.ts";
import type { NodeState, ReplicaRow, StoredReplica } from "../storage/node_state.ts";
import type { TopicSettings } from "../metadata/topic_config.ts";
import type { TopicEntry, TopicTable } from "../metadata/topic_table.ts";

export interface ReplicaFilesOptions {
  readonly node: NodeId;
  readonly store: PartitionStore;
  readonly state: NodeState;
  readonly table: TopicTable;
  readonly metadata: MetadataLog;
  readonly random: Random;
  /** Null on a standalone broker, which hosts every partition. */
  readonly member: ClusterMember | null;
}

export class ReplicaFiles {
  /** Set at shutdown, after which no new operation starts. */
  stopped: SentinelError | null = null;
  readonly #options: ReplicaFilesOptions;
  readonly #slots = new Semaphore(DISK_WORKERS);

  constructor(options: ReplicaFilesOptions) {
    this.#options = options;
  }

  rowOf({ topicId }: TopicEntry, partition: PartitionId): ReplicaRow | null {
    return this.#options.state.rowOf(partitionName(topicId, partition));
  }

  /** Returns the nodes to which the metadata assigns a partition. */
  nodesOf({ assignment }: TopicEntry, partition: PartitionId): readonly NodeId[] {
    return assignment?.[partition] ?? [this.#options.node];
  }

  /** Returns an offline replica if the log cannot be opened or shutdown has started. */
  open(entry: TopicEntry, partition: PartitionId, settings: TopicSettings): Promise<OpenedPartition> {
    return this.#slots.run(async () => {
      if (this.stopped === null) return await this.#options.store.open(keyOf(entry, partition), settings.replica);
      return { replica: new OfflineReplica(entry.name, partition, this.stopped), report: null };
    });
  }

  /**
   * Creates logs without rows. They are empty unless they are the first replicas of a restored topic, and durable when
   * the promise resolves.
   */
  async create(entry: TopicEntry, partitions: readonly PartitionId[], settings: TopicSettings): Promise<void> {
    if (partitions.length === 0) return;
    const { store } = this.#options;
    await this.#each(partitions, async (partition) => {
      const key = keyOf(entry, partition);
      await store.create(key);
      if (entry.restoredBy === undefined || entry.moves.has(partition)) return;
      await store.fillFromBackup(key, settings.replica, entry.restoredBy);
    });
    await store.syncEntries(entry.engine);
  }

  /** Writes the rows of newly created replicas. A replica that joins an existing partition starts as a learner. */
  putRows(entry: TopicEntry, partitions: readonly PartitionId[]): Promise<void> {
    const { state, random } = this.#options;
    return state.putRows(partitions.map((partition) => {
      const replica = entry.moves.has(partition) ? newReplica(random) : firstReplica(this.nodesOf(entry, partition));
      return this.#newRow(entry, partition, replica);
    }));
  }

  /** See `PartitionStore.rebuild`. */
  rebuild(entry: TopicEntry, partition: PartitionId): Promise<void> {
    return this.#each([partition], () => this.#options.store.rebuild(keyOf(entry, partition)));
  }

  /**
   * Removes the partitions from `from` (inclusive) to `to` (exclusive), whose logs must be closed. Returns false if a
   * disk error or shutdown left some files for the next startup to remove.
   */
  remove(entry: TopicEntry, from: PartitionId = 0, to: PartitionId = entry.partitions): Promise<boolean> {
    const { state, store, member, metadata: { appliedOffset: since } } = this.#options;
    const partitions = partitionsOf({ partitions: to }, from);
    const rows = partitions.flatMap((partition) => this.rowOf(entry, partition) ?? []);
    return tryStorageWork(async () => {
      if (this.stopped !== null) throw this.stopped;
      // A cluster node can restart with older metadata, and would otherwise mistake the missing files for data loss.
      if (member !== null) await state.putRows(rows.map((row) => ({ ...row, since, isRemoved: true })));
      await store.removeFromLsmStore(entry, from, to);
      // One failed removal must not stop the rest.
      const failures: unknown[] = [];
      await this.#each(partitions, async (partition) => {
        await store.removeDirectory(keyOf(entry, partition)).catch((thrown: unknown) => failures.push(thrown));
      });
      if (failures.length > 0) throw failures[0];
      await state.remove(rows.map(({ group }) => group));
    });
  }

  /**
   * At startup, creates rows for replicas that have none but may have served requests. A standalone broker writes the
   * row after the metadata record, and format 1 had no rows. A cluster node that has lost its rows has also lost its
   * votes, so each replica keeps its log but gets a new identity, unless no other replica could be elected.
   */
  async adopt(entries: readonly TopicEntry[], settingsOf: (entry: TopicEntry) => TopicSettings): Promise<void> {
    const { state, store, member, node, random } = this.#options;
    if (member !== null && !state.wasLost) return;
    for (const entry of entries) {
      for (const partition of partitionsOf(entry)) {
        const nodes = this.nodesOf(entry, partition);
        const before = entry.moves.get(partition) ?? nodes;
        if (this.rowOf(entry, partition) !== null || ![...nodes, ...before].includes(node)) continue;
        const isSoleReplica = String(before) === String(node);
        const soleVoter = isSoleReplica
          ? await store.onlyVoterOf(keyOf(entry, partition), settingsOf(entry).replica)
          : null;
        state.adopt(this.#newRow(entry, partition, soleVoter ?? newReplica(random)));
      }
    }
    // The metadata may be stale and not list every stored replica yet.
    for (const group of member === null ? [] : await store.groups()) {
      if (state.rowOf(group) === null) state.adopt({ ...newReplica(random), group, since: -1, isRemoved: false });
    }
    // The broker must still start if the disk is full.
    await tryStorageWork(() => state.finishRebuild());
  }

  /**
   * Removes the remains of deleted topics, quarantines unknown partitions, and returns the names of the latter. Call it
   * only when the metadata is current. `isBeingRemoved` identifies topics that another task is already removing.
   */
  async collectGarbage(isBeingRemoved: (topicId: string) => boolean): Promise<string[]> {
    const { state, store, table, metadata } = this.#options;
    const isRetained = (topicId: string, partition: PartitionId): boolean =>
      isBeingRemoved(topicId) || state.rowOf(partitionName(topicId, partition))?.since === -1;
    const statusOf = (topicId: string, partition: PartitionId): PartitionStatus => {
      if (table.hasPartition(topicId, partition) || isRetained(topicId, partition)) return "known";
      const since = state.rowOf(partitionName(topicId, partition))?.since ?? Infinity;
      // A row that is newer than the metadata means that the metadata was restored from a backup.
      return since <= metadata.appliedOffset ? "deleted" : "unknown";
    };
    const obsoleteGroups = state.rows().map(({ group }) => group).filter((group) => {
      const dash = group.lastIndexOf("-");
      return group !== METADATA_GROUP && statusOf(group.slice(0, dash), Number(group.slice(dash + 1))) !== "known";
    });
    const { strays, isComplete } = await store.removeOrphans({
      statusOf,
      isDirectoryKnown: (topic, partition, topicId) =>
        table.hasDirectory(topic, partition, topicId) || isRetained(topicId, partition),
    });
    if (isComplete && obsoleteGroups.length > 0) {
      await tryStorageWork(async () => {
        // The previous process may not have synced its removals.
        for (const engine of ["log", "lsm"] as const) await store.syncEntries(engine);
        await state.remove(obsoleteGroups);
      });
    }
    return strays;
  }

  #newRow({ topicId }: TopicEntry, partition: PartitionId, replica: StoredReplica): ReplicaRow {
    const since = this.#options.metadata.appliedOffset;
    return { ...replica, group: partitionName(topicId, partition), since, isRemoved: false };
  }

  #each(partitions: readonly PartitionId[], work: (partition: PartitionId) => Promise<void>): Promise<void> {
    return inParallel(
      partitions.length,
      (at) => this.#slots.run(() => this.stopped === null ? work(partitions[at]!) : Promise.reject(this.stopped)),
    );
  }
}

function keyOf({ name, topicId, engine, assignment, firstOffsets }: TopicEntry, partition: PartitionId): PartitionKey {
  const firstOffset = firstOffsets?.[partition] ?? 0;
  return { topic: name, topicId, engine, partition, firstOffset, nodes: assignment?.[partition] ?? null };
}

/** Returns the topic's partition ids, starting at `from`. */
export function partitionsOf({ partitions }: Pick<TopicEntry, "partitions">, from: PartitionId = 0): PartitionId[] {
  return Array.from({ length: partitions - from }, (_, at) => from + at);
}

/** Wraps a `PlatformError` in a `storage_error` that names the operation. Returns any other error unchanged. */
export function storageError(thrown: unknown, operation: string): unknown {
  if (!(thrown instanceof PlatformError)) return thrown;
  return new SentinelError("storage_error", `${operation}: ${thrown.message}`, { cause: thrown });
}

/** Runs work that the next startup can complete. Returns false if it failed because of a disk error or shutdown. */
export async function tryStorageWork(work: () => Promise<void>): Promise<boolean> {
  try {
    await work();
    return true;
  } catch (thrown) {
    const code = thrown instanceof SentinelError ? thrown.code : null;
    if (thrown instanceof PlatformError || code === "storage_error" || code === "shutting_down") return false;
    throw thrown;
  }
}
