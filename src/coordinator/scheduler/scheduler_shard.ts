/**
 * Accepts, cancels and publishes the records of one `__scheduled` partition while this node leads it.
 *
 * Each topic is published independently, in rounds of three steps:
 *
 * 1. Commit a `publishing` record that lists the due records. From then on, they cannot be canceled.
 * 2. Append them to the topic, each with a deduplication id, and wait for the fsync.
 * 3. Commit their tombstones.
 *
 * A new leader repeats step 2 for an unfinished round, and the ids prevent duplicates. Records for a partition that has no
 * leader, or that has unfinished records, are held back before step 1. They keep their order and delay no other partition.
 */
import { KeyedMutex } from "../../base/async.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import type { FairShare } from "../../base/fair_share.ts";
import type { Epoch, NodeId, Offset, PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { encodeBase64 } from "../../bytes/base64.ts";
import { buildInternalBatch } from "../../cluster/internal_batch.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import type { Replica } from "../../cluster/replica.ts";
import { DedupRequest, type DedupRouterOptions } from "../../partitions/dedup/dedup_routing.ts";
import type { DedupService } from "../../partitions/dedup/dedup_service.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import type { BrokerCounters, ProducerRecord } from "../../partitions/types.ts";
import { type Cancel, type Clock, expiryTimeOf } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { RecordInput } from "../../records/record.ts";
import type { PartitionClient } from "../runtime/partition_client.ts";
import { ScheduleIndex } from "./schedule_index.ts";
import { newScheduleKey, SCHEDULE_FORMAT, type ScheduledRecord, type ScheduleRecord } from "./schedule_records.ts";
import type { PendingPage, RecordToSchedule, ScheduleAck, ScheduleRequest } from "./types.ts";

export interface SchedulerOptions {
  readonly topics: TopicRegistry;
  readonly dedup: Pick<DedupService, "append" | "has">;
  readonly router: DedupRouterOptions;
  readonly leaderOf: (replica: Replica) => NodeId | null;
  readonly partitionClient: () => Pick<PartitionClient, "produceIdempotent">;
  /** The cluster's clock. */
  readonly clock: Clock;
  readonly random: Random;
  readonly counters: BrokerCounters;
  readonly onError: (error: SentinelError) => void;
}

/** No principal's name starts with a line feed. */
const PUBLISH_OPTIONS = { acks: "all", flushes: true, owner: "\nscheduler" } as const;

type Due = readonly [Offset, ScheduledRecord];

/** The outcome of step 1. */
interface Round {
  readonly epoch: Epoch;
  /** The contents of the `publishing` record. */
  readonly offsets: readonly Offset[];
  /** Those of its records whose partition has a leader. */
  readonly due: readonly Due[];
  /** Whether this round has held back records, behind which others may be due. */
  readonly hasHeld: boolean;
}

/** The outcome of step 2. A record that is in neither list must be tried again. */
interface Publication {
  readonly published: Due[];
  readonly rejected: Offset[];
  error: SentinelError | null;
}

export class SchedulerShard {
  readonly replica: Replica;
  readonly index: ScheduleIndex;
  readonly #options: SchedulerOptions;
  /** Orders step 1 and cancellation, by topic id. */
  readonly #locks = new KeyedMutex();
  /** The topics that have a round in progress. */
  readonly #running = new Set<string>();
  /** When each topic whose last round made no progress may try again, in monotonic time. */
  readonly #retryMs = new Map<string, number>();
  /** The topics whose failure has been logged, until they have no unfinished round. */
  readonly #failing = new Set<string>();
  #timer: { readonly cancel: Cancel; readonly atMs: number } | null = null;
  #isClosed = false;

  constructor(replica: Replica, options: SchedulerOptions) {
    this.replica = replica;
    this.#options = options;
    this.index = new ScheduleIndex({ ...options, replica, onChange: this.#wake });
    replica.onRole.add(this.#wake);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.replica.onRole.delete(this.#wake);
    this.index.close();
  }

  // -- Requests -------------------------------------------------------------------------------------------------------

  /** Stores the records, and returns one result for each. Fails with `overloaded` if the account is at a limit. */
  async schedule(request: ScheduleRequest): Promise<ScheduleAck[]> {
    await this.#catchUp();
    const { index } = this;
    const pending = request.records.map(({ id }) => index.offsetOf(id));
    const fresh = request.records.filter((_, at) => pending[at] === undefined);
    const stored = (fresh.length === 0 ? [] : await this.#store(request, fresh)).values();
    return request.records.map(({ dueMs }, at) => {
      const { offset, isDuplicate } = pending[at] === undefined
        ? stored.next().value!
        : { offset: pending[at], isDuplicate: true };
      if (!isDuplicate) return { offset, dueMs, isDuplicate };
      const original = index.topics.get(request.topicId)?.get(offset);
      return { offset, dueMs: original?.dueMs ?? this.#options.clock.nowMs(), isDuplicate };
    });
  }

  async #store(request: ScheduleRequest, fresh: readonly RecordToSchedule[]): Promise<Omit<ScheduleAck, "dueMs">[]> {
    const { clock, random, dedup, topics } = this.#options;
    const { replica, index } = this;
    const { topicId, owner, account } = request;
    const windowEndMs = clock.nowMs() + (topics.get(replica.topic)?.settings.dedupWindowMs ?? 0);
    const records = fresh.map(({ record, partition, dueMs, id, hasDedupId }) => {
      const [key, dedupId] = [newScheduleKey(random), hasDedupId && dueMs >= windowEndMs ? id : null];
      const fields = { key, topicId, dueMs, owner, account, dedupId, partition, record };
      return SCHEDULE_FORMAT.encode({ kind: "scheduled", ...fields });
    });
    const ids = fresh.map(({ id }) => id);
    let charges = this.#chargesOf(records);
    if (charges.some(([share, amount]) => amount > share.available(account))) {
      // A retry must not be rejected for the space that its first attempt occupies.
      const distinct = [...new Set(ids)];
      const found = await dedup.has(replica.topic, replica.partition, distinct);
      const known = new Set(distinct.filter((_, at) => found[at]));
      charges = this.#chargesOf(records.filter((_, at) => !known.has(ids[at]!)));
    }
    for (const [share, amount] of charges) {
      if (amount <= share.available(account)) continue;
      throw share.error(
        account,
        `The request needs ${amount} more. Cancel scheduled records, or wait until they are due`,
      );
    }
    // Concurrent requests must not pass the check together, so the records are charged until the index has them.
    for (const [share, amount] of charges) share.add(account, amount);
    try {
      const append = { records, ids, partitionCount: null };
      const { ranges } = await dedup.append(replica.topic, replica.partition, append, { acks: "all", flushes: true });
      // The records are committed, so a failure to index them is not the client's.
      await index.catchUp().catch(() => {});
      return ranges.flatMap(({ first, count, isDuplicate }) =>
        Array.from({ length: count }, (_, at) => ({ offset: first + at, isDuplicate }))
      );
    } finally {
      for (const [share, amount] of charges) share.release(account, amount);
    }
  }

  #chargesOf(records: readonly RecordInput[]): (readonly [FairShare, number])[] {
    const bytes = records.reduce((sum, { value }) => sum + value!.length, 0);
    return [[this.index.records, records.length], [this.index.bytes, bytes]];
  }

  /**
   * Cancels a pending record of `owner`, or of anyone if that is null. Fails with `unknown_scheduled_record` or
   * `already_published`.
   */
  cancel(topicId: string, offset: Offset, owner: string | null): Promise<void> {
    return this.#locks.run(topicId, async () => {
      const epoch = await this.#catchUp();
      const record = await this.#readPending(topicId, offset, owner);
      if (this.index.publishing(topicId).includes(offset)) {
        throw new SentinelError("already_published", `Scheduled record ${offset} is due and is being published`);
      }
      await this.#commit([{ kind: "finished", key: record.key, topicId, offset }], epoch);
    });
  }

  async #readPending(topicId: string, offset: Offset, owner: string | null): Promise<ScheduledRecord> {
    const record = this.index.isPending(topicId, offset) && (await this.index.read(topicId, [offset])).get(offset);
    if (record && (owner === null || owner === record.owner)) return record;
    // A leader that has been replaced without noticing lacks the newest records.
    await this.replica.confirmLeadership?.();
    const detail =
      `Scheduled record ${offset} is not pending: it was published or canceled, never existed, or belongs ` +
      "to another principal";
    throw new SentinelError("unknown_scheduled_record", detail);
  }

  /** Returns at most `countMax` pending records with offsets from `from` on. */
  async list(topicId: string, from: Offset, countMax: number): Promise<PendingPage> {
    await this.replica.confirmLeadership?.();
    await this.#catchUp();
    const schedule = this.index.topics.get(topicId);
    const offsets: Offset[] = [];
    let [bytes, hasMore] = [0, false];
    for (const offset of schedule?.offsetsFrom(from) ?? []) {
      bytes += schedule!.get(offset)!.bytes;
      hasMore = offsets.length >= countMax || (offsets.length > 0 && bytes > LIMITS.scheduleRoundBytes);
      if (hasMore) break;
      offsets.push(offset);
    }
    const total = schedule?.size ?? 0;
    const records = [...await this.index.read(topicId, offsets)]
      .map(([offset, { dueMs, partition, record }]) => ({ offset, dueMs, partition, record }));
    return { records, total, hasMore };
  }

  // -- Publishing -----------------------------------------------------------------------------------------------------

  /** Starts a round for each topic that has due records, and sets the timer for the others. */
  readonly #wake = (): void => {
    if (this.#isClosed || !this.replica.isLeader || this.replica.failure !== null) return;
    const { clock, topics } = this.#options;
    const [nowMs, monotonicMs] = [expiryTimeOf(clock), clock.monotonicMs()];
    let waitMs = Infinity;
    for (const topicId of this.#retryMs.keys()) if (!this.index.topics.has(topicId)) this.#retryMs.delete(topicId);
    for (const topicId of this.#failing) if (!this.index.topics.has(topicId)) this.#failing.delete(topicId);
    for (const [topicId, schedule] of this.index.topics) {
      if (this.#running.has(topicId)) continue;
      const isUrgent = topics.nameOf(topicId) === null || schedule.hasHeld || this.index.publishing(topicId).length > 0;
      const retryInMs = (this.#retryMs.get(topicId) ?? 0) - monotonicMs;
      const dueInMs = Math.max(isUrgent ? 0 : schedule.nextDueMs - nowMs, retryInMs);
      if (dueInMs > 0) waitMs = Math.min(waitMs, dueInMs, LIMITS.scheduleCheckMs);
      else if (this.#running.size < LIMITS.scheduleRoundsMax) void this.#run(topicId);
    }
    if (monotonicMs + waitMs >= (this.#timer?.atMs ?? Infinity)) return;
    this.#timer?.cancel();
    const cancel = clock.after(Math.ceil(waitMs), () => {
      this.#timer = null;
      this.#wake();
    });
    this.#timer = { cancel, atMs: monotonicMs + waitMs };
  };

  async #run(topicId: string): Promise<void> {
    const { clock, topics, onError } = this.#options;
    this.#running.add(topicId);
    let isWaiting = false;
    try {
      await topics.confirmDeleted([topicId]);
      if (topics.nameOf(topicId) === null) await this.#drop(topicId);
      else isWaiting = !await this.#publishRound(topicId);
      if (this.index.publishing(topicId).length === 0) this.#failing.delete(topicId);
    } catch (thrown) {
      const error = asSentinelError(thrown);
      if (!this.#failing.has(topicId) && this.replica.isLeader && !this.#isClosed) {
        this.#failing.add(topicId);
        const detail = `Cannot publish the scheduled records of ${
          topics.nameOf(topicId) ?? topicId
        } yet: ${error.message}`;
        onError(new SentinelError(error.code, detail, { cause: error }));
      }
      isWaiting = true;
    }
    if (isWaiting) this.#retryMs.set(topicId, clock.monotonicMs() + LIMITS.scheduleRetryMs);
    else this.#retryMs.delete(topicId);
    this.#running.delete(topicId);
    // Move the topic to the end, so that topics take turns if more are due than may run.
    const schedule = this.index.topics.get(topicId);
    if (schedule !== undefined && this.index.topics.delete(topicId)) this.index.topics.set(topicId, schedule);
    this.#wake();
  }

  /** Returns false if only records for unavailable partitions are left, so that the next round should wait. */
  async #publishRound(topicId: string): Promise<boolean> {
    const { clock, counters, onError, topics } = this.#options;
    const { epoch, due, offsets, hasHeld } = await this.#locks.run(topicId, () => this.#beginRound(topicId));
    const outcome: Publication = { published: [], rejected: [], error: null };
    if (due.length > 0) await this.#publish(topicId, due, outcome);
    const ended = new Set([...outcome.published.map(([offset]) => offset), ...outcome.rejected]);
    if (ended.size === 0) {
      if (outcome.error !== null && !hasHeld) throw outcome.error;
      return hasHeld || (offsets.length === 0 && this.index.topics.get(topicId)?.hasHeld !== true);
    }
    const unfinished = offsets.filter((offset) => !ended.has(offset));
    await this.#commit(
      [...tombstonesOf(outcome.published), { kind: "publishing", topicId, offsets: unfinished }],
      epoch,
    );
    counters.scheduledRecordsPublished += outcome.published.length;
    if (outcome.rejected.length === 0) return true;
    const laterMs = clock.nowMs() + LIMITS.scheduleRejectedRetryMs;
    for (const offset of outcome.rejected) this.index.topics.get(topicId)?.postpone(offset, laterMs);
    const detail = `Topic ${topics.nameOf(topicId)} rejected ${outcome.rejected.length} scheduled records, such as ` +
      `${outcome.rejected[0]}: ${outcome.error!.message}. They stay pending. Change the topic's config, or cancel them`;
    onError(new SentinelError(outcome.error!.code, detail));
    return true;
  }

  /** Step 1. Continues with the unfinished records of earlier rounds, and adds due records for other partitions. */
  async #beginRound(topicId: string): Promise<Round> {
    const { clock, topics, leaderOf } = this.#options;
    const epoch = await this.#catchUp();
    const unfinished = await this.#readRouted(topicId, this.index.publishing(topicId));
    const { replicas = [] } = topics.get(topics.nameOf(topicId) ?? "") ?? {};
    const leaderless = new Set(replicas.filter((each) => leaderOf(each) === null).map(({ partition }) => partition));
    const blocked = new Set([...leaderless, ...unfinished.map(({ partition }) => partition)]);
    const schedule = this.index.topics.get(topicId);
    schedule?.releaseUnless(blocked);
    let bytes = 0;
    for (const { due: [offset] } of unfinished) bytes += schedule?.get(offset)?.bytes ?? 0;
    const canAdd = unfinished.length <= LIMITS.scheduleRoundRecords && bytes <= 2 * LIMITS.scheduleRoundBytes;
    const candidates = await this.#readRouted(topicId, canAdd ? this.#due(topicId, expiryTimeOf(clock)) : []);
    const added = candidates.filter(({ partition }) => !blocked.has(partition));
    for (const { due, partition } of candidates) if (blocked.has(partition)) schedule?.hold(due[0], partition);
    const all = [...unfinished, ...added];
    const offsets = all.map(({ due }) => due[0]);
    if (added.length > 0) await this.#commit([{ kind: "publishing", topicId, offsets }], epoch);
    // An append to a partition without a leader would delay the others until it times out.
    const due = all.filter(({ partition }) => !leaderless.has(partition)).map(({ due }) => due);
    return { epoch, offsets, due, hasHeld: added.length < candidates.length };
  }

  /** Reads pending records in the given order, each with the partition that step 2 will append it to. */
  async #readRouted(topicId: string, offsets: readonly Offset[]): Promise<{ due: Due; partition: PartitionId }[]> {
    const { topics, router } = this.#options;
    const records = await this.index.read(topicId, offsets);
    const topic = topics.get(topics.nameOf(topicId) ?? "");
    if (topic === undefined) throw new SentinelError("unknown_topic", "The topic was deleted");
    const due = offsets.flatMap((offset): Due[] => records.has(offset) ? [[offset, records.get(offset)!]] : []);
    const request = new DedupRequest(router, null, this.#producerRecords(due), PUBLISH_OPTIONS);
    return request.groups.map((group, at) => ({
      due: due[at]!,
      partition: request.route(group, topic.entry.partitions).partitions[0]!,
    }));
  }

  #producerRecords(due: readonly Due[]): ProducerRecord[] {
    return due.map(([, { key, record, partition }]) => ({
      record,
      dedupId: encodeBase64(key),
      ...(partition !== null && { partition }),
    }));
  }

  /** Step 2. If the topic rejects some of the records, bisects to publish the others. */
  async #publish(topicId: string, due: readonly Due[], outcome: Publication): Promise<void> {
    const { topics, partitionClient } = this.#options;
    const name = topics.nameOf(topicId);
    if (name === null) throw new SentinelError("unknown_topic", "The topic was deleted");
    const records = this.#producerRecords(due);
    const onFailure = async (failed: readonly Due[], thrown: unknown): Promise<void> => {
      outcome.error = asSentinelError(thrown);
      if (outcome.error.code !== "too_large" && outcome.error.code !== "invalid_record") return;
      if (failed.length === 1) return void outcome.rejected.push(failed[0]![0]);
      await this.#publish(topicId, failed.slice(0, failed.length >> 1), outcome);
      await this.#publish(topicId, failed.slice(failed.length >> 1), outcome);
    };
    const result = await partitionClient().produceIdempotent(name, null, records, PUBLISH_OPTIONS)
      .catch((thrown: unknown) => onFailure(due, thrown));
    for (const each of result?.outcomes ?? []) {
      const covered = each.indexes.map((at) => due[at]!);
      if (each.ok) outcome.published.push(...covered);
      // Only the partition's leader knows a record's size after compression.
      else await onFailure(covered, each.error);
    }
  }

  /** Removes one round of the records of a deleted topic. */
  async #drop(topicId: string): Promise<void> {
    const epoch = await this.#catchUp();
    this.index.topics.get(topicId)?.releaseUnless(new Set());
    const records = await this.index.read(topicId, this.#due(topicId, Infinity));
    await this.#commit([...tombstonesOf([...records]), { kind: "publishing", topicId, offsets: [] }], epoch);
  }

  #due(topicId: string, nowMs: number): Offset[] {
    return this.index.topics.get(topicId)?.due(nowMs, LIMITS.scheduleRoundRecords, LIMITS.scheduleRoundBytes) ?? [];
  }

  /** Returns the leader epoch in which the index has all committed records. */
  async #catchUp(): Promise<Epoch> {
    const { replica } = this;
    if (replica.failure !== null) throw replica.failure;
    assertLeads(replica);
    const { epoch } = replica;
    await this.index.catchUp();
    return epoch;
  }

  /** Appends the records as one batch, unless the leader has changed, and waits until they are indexed. */
  async #commit(records: readonly ScheduleRecord[], epoch: Epoch): Promise<void> {
    const { replica } = this;
    const batch = buildInternalBatch(replica.topic, records, SCHEDULE_FORMAT, this.#options.clock.nowMs());
    for (let capacity = replica.waitForCapacity(); capacity !== null; capacity = replica.waitForCapacity()) {
      await capacity;
    }
    await replica.append([batch], { epoch }).acknowledged;
    await this.index.catchUp();
  }
}

function tombstonesOf(records: readonly Due[]): ScheduleRecord[] {
  return records.map(([offset, { key, topicId }]) => ({ kind: "finished", key, topicId, offset }));
}
