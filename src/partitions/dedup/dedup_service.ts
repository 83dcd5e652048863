/**
 * Appends records at most once per id, on the partition leader. The id is stored in the header of the batch that it
 * protects (`records/dedup_header.ts`), so an append costs one fsync and no table is shared between partitions.
 *
 * Every replica indexes the ids of its committed batches (`dedup_index.ts`). The leader reserves a request's ids
 * (`reservations.ts`), looks them up, and appends the new records in the same leader epoch. Only committed batches are
 * indexed, so a duplicate is never acknowledged before its original.
 */
import { Semaphore } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import { type Epoch, parseUuid, type PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { notLeader, type Replica } from "../../cluster/replica.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { withClockTolerance } from "../produce/batching.ts";
import type { ProduceService } from "../produce/produce_service.ts";
import { mustGet, replicaOf, type Topic, type TopicRegistry } from "../topic_registry.ts";
import type { BrokerCounters, ProduceOptions } from "../types.ts";
import { AppendPlan, storedFormOf } from "./append_plan.ts";
import { DedupIndex, type DedupIndexOptions } from "./dedup_index.ts";
import { Reservations } from "./reservations.ts";
import type { DedupAck, DedupAppend, DedupId } from "./types.ts";

export interface DedupServiceOptions {
  readonly topics: TopicRegistry;
  readonly produceService: ProduceService;
  readonly lsm: DedupIndexOptions["lsm"];
  /** The cluster's clock. */
  readonly clock: Clock;
  readonly compression: Compression;
  readonly buffers: BufferPool;
  readonly counters: BrokerCounters;
  /** Resolves when this node has applied all metadata that was committed before the call. Null if it always has. */
  readonly syncMetadata: (() => Promise<void>) | null;
  /** Receives background errors that belong to no request. */
  readonly onError: (error: SentinelError) => void;
}

interface DedupPartition {
  readonly replica: Replica;
  readonly index: DedupIndex;
  readonly reservations: Reservations;
  /** The leader epoch in which this node has caught up with the metadata. */
  syncedEpoch: Epoch | null;
  syncing: Promise<void> | null;
}

export class DedupService {
  readonly #options: DedupServiceOptions;
  readonly #readSlots = new Semaphore(LIMITS.dedupReadsMax);
  /** The local replicas of each topic. */
  readonly #topics = new Map<string, Map<Replica, DedupPartition>>();
  readonly #closing = new Set<Promise<void>>();
  #cancelExpiry: Cancel | null = null;
  #isStopped = false;

  constructor(options: DedupServiceOptions) {
    this.#options = options;
  }

  /** Starts indexing the local replicas. One whose log has no ids costs no disk space and no reads. */
  start(): void {
    const { topics } = this.#options;
    topics.onChange.add((name) => this.#follow(name));
    for (const { entry } of topics.values()) this.#follow(entry.name);
    this.#scheduleExpiry();
  }

  /** Resolves when every committed id of the tiered topics is indexed. Fails with `storage_error` after `timeoutMs`. */
  async flush(timeoutMs: number): Promise<void> {
    const states = [...this.#topics.values()].flatMap((partitions) => [...partitions.values()]);
    const tiered = states.filter(({ replica }) => replica.remote != null);
    await Promise.all(tiered.map(({ index, replica }) => index.waitFor(replica.highWatermark, timeoutMs)));
  }

  /** Resolves when the LSM store is no longer in use. */
  async close(): Promise<void> {
    this.#isStopped = true;
    this.#cancelExpiry?.();
    for (const name of [...this.#topics.keys()]) this.#follow(name);
    await Promise.all(this.#closing);
  }

  /**
   * Appends the records whose ids the partition does not have, and returns the offsets of all records once they are
   * committed. Internal topics are allowed. `options.expectedOffset` is not checked if an earlier attempt has passed it.
   *
   * Fails with `not_leader`, `idempotency_mismatch`, `not_ready` if the partition count is outdated, `storage_error` if
   * the index is unavailable, and with the errors of any other append.
   */
  async append(name: string, partition: PartitionId, request: DedupAppend, options: ProduceOptions): Promise<DedupAck> {
    const { topics, produceService, clock, compression, buffers, counters } = this.#options;
    const state = this.#leaderOf(name, partition);
    const { replica, index, reservations } = state;
    const plan = new AppendPlan(replica, request);
    const reserved = reservations.reserve(plan.ids);
    const reservation = reserved instanceof Promise ? await reserved : reserved;
    let isAppending = false;
    try {
      const epoch = options.leaderEpoch ?? replica.epoch;
      if (request.partitionCount !== null && state.syncedEpoch !== epoch) await this.#syncMetadata(state);
      for (let wait = reservations.waitForIndex(); wait !== null; wait = reservations.waitForIndex()) await wait;
      const { generation } = index;
      const lookup = plan.lookUp(index, compression);
      if (lookup !== null) await lookup;
      const topic = mustGet(topics, name);
      const isUnchanged = replica.epoch === epoch && index.generation === generation;
      if (!isUnchanged || topic.replicas[partition] !== replica) throw notLeader(replica);
      assertPartitionCount(topic, request.partitionCount);
      const batches = plan.build(withClockTolerance(topic.settings, clock), { nowMs: clock.nowMs(), buffers });
      if (batches.length === 0) {
        if (options.flushes) await replica.flush?.();
        reservations.release(reservation);
        counters.duplicateRecords += request.records.length;
        const durability = produceService.durabilityOf(topic, options);
        return { ranges: plan.ranges(-1), logStart: replica.startOffset, logAppendTimeMs: -1, durability };
      }
      isAppending = true;
      const target = { topic: name, partition, records: request.records, indexes: [] };
      const outcome = await produceService.appendToPartition(topic, target, batches, inEpoch(options, epoch, plan));
      if (!outcome.ok) throw outcome.error;
      const { first, count, logStart, logAppendTimeMs, durability } = outcome.ack;
      reservations.releaseWhenIndexed(reservation, first + count);
      counters.duplicateRecords += request.records.length - count;
      return { ranges: plan.ranges(first), logStart, logAppendTimeMs, durability };
    } catch (thrown) {
      if (isAppending) reservations.abandon(reservation);
      else reservations.release(reservation);
      throw thrown;
    }
  }

  /**
   * Returns whether the partition has each id, after any append of it that is in flight. From then on, no leader of the
   * partition accepts a request that was routed with a lower partition count than the calling node knows.
   */
  async has(name: string, partition: PartitionId, ids: readonly DedupId[]): Promise<boolean[]> {
    const { replica, index, reservations } = this.#leaderOf(name, partition);
    const reservation = await reservations.reserve(ids);
    try {
      const { epoch } = replica;
      for (let wait = reservations.waitForIndex(); wait !== null; wait = reservations.waitForIndex()) await wait;
      const { generation } = index;
      const found: boolean[] = [];
      for (const id of ids) found.push(await index.find(storedFormOf(id), 0) !== null);
      // A leader that has been replaced without noticing lacks the newest ids.
      if (found.includes(false)) await replica.confirmLeadership?.();
      if (replica.epoch !== epoch || index.generation !== generation) throw notLeader(replica);
      return found;
    } finally {
      reservations.release(reservation);
    }
  }

  #leaderOf(name: string, partition: PartitionId): DedupPartition {
    const replica = replicaOf(mustGet(this.#options.topics, name), partition);
    if (replica.failure !== null) throw replica.failure;
    assertLeads(replica);
    const state = this.#topics.get(name)?.get(replica);
    if (state === undefined) throw notLeader(replica);
    return state;
  }

  /** The previous leader may have promised, in `has`, to reject a partition count that this node still believes in. */
  async #syncMetadata(state: DedupPartition): Promise<void> {
    const { syncMetadata } = this.#options;
    const sync = async (): Promise<void> => {
      const { epoch, isLeader } = state.replica;
      try {
        await syncMetadata?.();
        if (isLeader) state.syncedEpoch = epoch;
      } finally {
        state.syncing = null;
      }
    };
    while (state.syncedEpoch !== state.replica.epoch) {
      assertLeads(state.replica);
      await (state.syncing ??= sync());
    }
  }

  /** Opens and closes indexes to match the topic's local replicas. */
  #follow(name: string): void {
    const topic = this.#isStopped ? undefined : this.#options.topics.get(name);
    const states = this.#topics.get(name) ?? new Map<Replica, DedupPartition>();
    for (const [replica, { index }] of states) {
      if (topic?.replicas[replica.partition] === replica) continue;
      states.delete(replica);
      const closing = index.close(notLeader(replica)).then(() => void this.#closing.delete(closing));
      this.#closing.add(closing);
    }
    if (topic === undefined) return void this.#topics.delete(name);
    for (const replica of topic.replicas) {
      if (replica.dedupRange !== undefined && !states.has(replica)) states.set(replica, this.#open(topic, replica));
    }
    this.#topics.set(name, states);
  }

  #open({ entry, settings }: Topic, replica: Replica): DedupPartition {
    const { topics, lsm, clock, onError: onFailure } = this.#options;
    const keys = new PartitionKeys(parseUuid(entry.topicId) ?? new Uint8Array(16), replica.partition);
    const windowMs = (): number => (topics.get(entry.name)?.settings ?? settings).dedupWindowMs;
    const index = new DedupIndex({ replica, keys, lsm, clock, windowMs, readSlots: this.#readSlots, onFailure });
    return { replica, index, reservations: new Reservations(replica, index), syncedEpoch: null, syncing: null };
  }

  #scheduleExpiry(): void {
    this.#cancelExpiry = this.#options.clock.after(LIMITS.dedupExpiryIntervalMs, async () => {
      for (const states of this.#topics.values()) {
        for (const { replica, index } of states.values()) if (replica.dedupRange) await index.expire();
      }
      if (!this.#isStopped) this.#scheduleExpiry();
    });
  }
}

/** A delayed first attempt must not be stored after its retry has been routed to another partition. */
function assertPartitionCount({ entry }: Topic, partitionCount: number | null): void {
  if (partitionCount === null || partitionCount === entry.partitions) return;
  const detail = `The request was routed for ${partitionCount} partitions, but topic ${entry.name} now has ` +
    `${entry.partitions}. Retry it`;
  throw new SentinelError("not_ready", detail);
}

function inEpoch(options: ProduceOptions, leaderEpoch: Epoch, plan: AppendPlan): ProduceOptions {
  const { acks, expectedOffset, flushes = false, owner } = options;
  const common = owner === undefined ? { acks, flushes, leaderEpoch } : { acks, flushes, leaderEpoch, owner };
  return expectedOffset === undefined || plan.isResumed ? common : { ...common, expectedOffset };
}
