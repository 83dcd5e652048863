/**
 * A replica on the disk: its files, and its row in `node-state`. Their order is what a start goes by:
 *
 * - The files come before the row. In a cluster, files without a row have never answered a leader or a candidate. A row
 *   without files is a loss.
 * - The row goes after the files. Files that have a row and no topic are those of a deleted topic.
 * - A replica is marked corrupt before it is rebuilt: an empty log must never be taken for an intact one.
 *
 * All topics share a few places at the disk, and take turns there. A stop waits only for the replicas that have one.
 */
import { PlatformError, SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import { firstReplica, newReplica } from "../cluster/vote_store.ts";
import type { Standing } from "../cluster/lsm_partitions.ts";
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
  /** Null: the broker is alone, and has everything. */
  readonly member: ClusterMember | null;
}

export class ReplicaFiles {
  /** Set at a stop: nothing more is begun. */
  stopped: SentinelError | null = null;
  readonly #options: ReplicaFilesOptions;
  readonly #places = new Semaphore(DISK_WORKERS);

  constructor(options: ReplicaFilesOptions) {
    this.#options = options;
  }

  rowOf({ topicId }: TopicEntry, partition: PartitionId): ReplicaRow | null {
    return this.#options.state.rowOf(partitionName(topicId, partition));
  }

  /** Where the metadata want a partition. */
  nodesOf({ assignment }: TopicEntry, partition: PartitionId): readonly NodeId[] {
    return assignment?.[partition] ?? [this.#options.node];
  }

  /** One that cannot be opened comes back offline, and so does each after a stop. */
  open(entry: TopicEntry, partition: PartitionId, settings: TopicSettings): Promise<OpenedPartition> {
    return this.#places.run(async () => {
      if (this.stopped === null) return await this.#options.store.open(keyOf(entry, partition), settings.replica);
      return { replica: new OfflineReplica(entry.name, partition, this.stopped), report: null };
    });
  }

  /** Makes empty logs, without rows. Durable when it resolves. */
  async create(entry: TopicEntry, partitions: readonly PartitionId[]): Promise<void> {
    if (partitions.length === 0) return;
    const { store } = this.#options;
    await this.#each(partitions, (partition) => store.create(keyOf(entry, partition)));
    await store.syncEntries(entry.engine);
  }

  /** Writes the rows of replicas whose files were just made. Where others had the partition before, they are learners. */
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
   * Removes partitions `from` and up, to before `to`; their logs are closed. False: the disk or a stop has kept some of it,
   * for the next start.
   */
  remove(entry: TopicEntry, from: PartitionId = 0, to: PartitionId = entry.partitions): Promise<boolean> {
    const { state, store, member, metadata: { appliedOffset: since } } = this.#options;
    const partitions = partitionsOf({ partitions: to }, from);
    const rows = partitions.flatMap((partition) => this.rowOf(entry, partition) ?? []);
    return isDone(async () => {
      if (this.stopped !== null) throw this.stopped;
      // A node of a cluster may start with older metadata, and would take the missing files for a loss.
      if (member !== null) await state.putRows(rows.map((row) => ({ ...row, since, isRemoved: true })));
      await store.removeFromTree(entry, from, to);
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
   * At the start: gives rows to the replicas that have none and may have answered somebody. A broker that is alone writes a
   * row after the record, and had none in format 1. A node of a cluster that has lost its rows has forgotten its votes: each
   * replica keeps its log and becomes another one, unless no other replica could be elected.
   */
  async adopt(entries: readonly TopicEntry[], settingsOf: (entry: TopicEntry) => TopicSettings): Promise<void> {
    const { state, store, member, node, random } = this.#options;
    if (member !== null && !state.wasLost) return;
    for (const entry of entries) {
      for (const partition of partitionsOf(entry)) {
        const nodes = this.nodesOf(entry, partition);
        const before = entry.moves.get(partition) ?? nodes;
        if (this.rowOf(entry, partition) !== null || ![...nodes, ...before].includes(node)) continue;
        const isOnly = String(before) === String(node);
        const kept = isOnly ? await store.onlyVoterOf(keyOf(entry, partition), settingsOf(entry).replica) : null;
        state.adopt(this.#newRow(entry, partition, kept ?? newReplica(random)));
      }
    }
    // The metadata may not know yet what else there is.
    for (const group of member === null ? [] : await store.groups()) {
      if (state.rowOf(group) === null) state.adopt({ ...newReplica(random), group, since: -1, isRemoved: false });
    }
    // A full disk is served all the same.
    await isDone(() => state.finishRebuild());
  }

  /**
   * Removes the remains of deleted topics. Sets unknown partitions aside and returns their names. Only when the
   * metadata are current. `isInWork`: the topic of this id is being removed by somebody else.
   */
  async sweep(isInWork: (topicId: string) => boolean): Promise<string[]> {
    const { state, store, table, metadata } = this.#options;
    const isSpared = (topicId: string, partition: PartitionId): boolean =>
      isInWork(topicId) || state.rowOf(partitionName(topicId, partition))?.since === -1;
    const standingOf = (topicId: string, partition: PartitionId): Standing => {
      if (table.hasPartition(topicId, partition) || isSpared(topicId, partition)) return "known";
      const since = state.rowOf(partitionName(topicId, partition))?.since ?? Infinity;
      // A row that is newer than the metadata: they come from a backup.
      return since <= metadata.appliedOffset ? "deleted" : "unknown";
    };
    const left = state.rows().map(({ group }) => group).filter((group) => {
      const dash = group.lastIndexOf("-");
      return group !== METADATA_GROUP && standingOf(group.slice(0, dash), Number(group.slice(dash + 1))) !== "known";
    });
    const { setAside, isComplete } = await store.sweep({
      standingOf,
      isDirectoryKnown: (topic, partition, topicId) =>
        table.hasDirectory(topic, partition, topicId) || isSpared(topicId, partition),
    });
    if (isComplete && left.length > 0) {
      await isDone(async () => {
        // The last process may not have synced its removals.
        for (const engine of ["log", "lsm"] as const) await store.syncEntries(engine);
        await state.remove(left);
      });
    }
    return setAside;
  }

  #newRow({ topicId }: TopicEntry, partition: PartitionId, replica: StoredReplica): ReplicaRow {
    const since = this.#options.metadata.appliedOffset;
    return { ...replica, group: partitionName(topicId, partition), since, isRemoved: false };
  }

  #each(partitions: readonly PartitionId[], work: (partition: PartitionId) => Promise<void>): Promise<void> {
    return inParallel(
      partitions.length,
      (at) => this.#places.run(() => this.stopped === null ? work(partitions[at]!) : Promise.reject(this.stopped)),
    );
  }
}

function keyOf({ name, topicId, engine, assignment, firstOffsets }: TopicEntry, partition: PartitionId): PartitionKey {
  const firstOffset = firstOffsets?.[partition] ?? 0;
  return { topic: name, topicId, engine, partition, firstOffset, nodes: assignment?.[partition] ?? null };
}

/** The numbers of a topic's partitions, `from` and up. */
export function partitionsOf({ partitions }: Pick<TopicEntry, "partitions">, from: PartitionId = 0): PartitionId[] {
  return Array.from({ length: partitions - from }, (_, at) => from + at);
}

/** What a disk refused, with what was being done; anything else is passed on as it is. */
export function storageError(thrown: unknown, what: string): unknown {
  if (!(thrown instanceof PlatformError)) return thrown;
  return new SentinelError("storage_error", `${what}: ${thrown.message}`, { cause: thrown });
}

/** For work that the next start makes up for. False: the disk has refused it, or a stop has ended it. */
export async function isDone(work: () => Promise<void>): Promise<boolean> {
  try {
    await work();
    return true;
  } catch (thrown) {
    const code = thrown instanceof SentinelError ? thrown.code : null;
    if (thrown instanceof PlatformError || code === "storage_error" || code === "shutting_down") return false;
    throw thrown;
  }
}
