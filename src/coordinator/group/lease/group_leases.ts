/**
 * The leases of one group, as part of its state machine. Handles grants and acknowledgments and builds their log
 * records.
 *
 * A grant or an acknowledgment is confirmed to the worker only after it is committed. One append is in flight at a
 * time, and changes made meanwhile are batched into the next, so many workers share one fsync. The changes of a failed
 * append are retried with the next one. The committed offset that Kafka's tools see advances in the same batch.
 */
import type { ErrorCode } from "../../../base/errors.ts";
import type { PartitionId } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { GroupOffsets } from "../group_offsets.ts";
import {
  done,
  type GroupEffects,
  type GroupRecord,
  type Now,
  type OffsetToCommit,
  type RequestId,
  type TopicPartition,
} from "../types.ts";
import { type Lease, LeasedPartition, type LeaseTotals, type Offer, type OfferRead } from "./leased_partition.ts";
import type { LeaseChange, LeaseDescription, LeaseMode, LeaseRecord, LeaseTerms } from "./types.ts";

/** An offer whose records have been read from the partition. */
export interface ReadOffer extends TopicPartition {
  readonly topicId: string;
  readonly offer: Offer;
  readonly read: OfferRead;
  /** The secret for the new lease. */
  readonly secret: string;
}

/** A granted lease, or null if the offer had no records left. */
export type Granted = Pick<Lease, "generation" | "offsets" | "attempt"> & { readonly expiresMs: number } | null;

/** The result of a lease change: an error, or the new expiry time of an extended lease. */
export type ChangeOutcome = { readonly error: ErrorCode | null; readonly expiresMs?: number };

/** The tombstones that delete leases, and a callback for the result of the append that includes them. */
export interface LeasesReset {
  readonly records: readonly LeaseRecord[];
  settle(isStored: boolean): void;
}

type WriteCallback = (failure: ErrorCode | null, now: Now) => void;

/** One group commit: the partitions still to write, and the callbacks to run afterwards. */
interface WriteRound {
  readonly remaining: LeasedPartition[];
  readonly waiting: readonly WriteCallback[];
}

export class GroupLeases {
  readonly #groupId: string;
  readonly #effects: GroupEffects;
  readonly #offsets: GroupOffsets;
  readonly #totals: LeaseTotals;
  readonly #partitions = new Map<string, Map<PartitionId, LeasedPartition>>();
  /** The id of each topic at the time of its latest grant. */
  readonly #topicIds = new Map<string, string>();
  readonly #changed = new Set<LeasedPartition>();
  #waiting: WriteCallback[] = [];
  #round: WriteRound | null = null;
  #resets = 0;

  constructor(groupId: string, effects: GroupEffects, offsets: GroupOffsets, totals: LeaseTotals) {
    this.#groupId = groupId;
    this.#effects = effects;
    this.#offsets = offsets;
    this.#totals = totals;
  }

  get isEmpty(): boolean {
    return this.#partitions.size === 0;
  }

  /** Whether an offset commit or deletion is resetting leases. No lease is granted until that write completes. */
  get isSuspended(): boolean {
    return this.#resets > 0;
  }

  /** Whether workers hold leases, on `topic` or on any topic. While they do, members cannot use the group. */
  isHeld(now: Now, topic?: string): boolean {
    return this.#round !== null || this.heldPartitions(now).some((each) => topic === undefined || each.topic === topic);
  }

  heldPartitions(now: Now): TopicPartition[] {
    return [...this.#all()].filter((each) => each.heldUntilMs(now) > now.monotonicMs)
      .map(({ topic, partition }) => ({ topic, partition }));
  }

  /** Returns what can be acquired from a partition now, or `conflict` if it has active leases in the other mode. */
  offers(topic: string, partition: PartitionId, mode: LeaseMode, now: Now): Offer[] | "conflict" {
    const leased = this.#partitions.get(topic)?.get(partition);
    if (leased === undefined) return [this.#firstOffer(topic, partition)];
    if (leased.mode !== mode && leased.heldUntilMs(now) > now.monotonicMs) return "conflict";
    return leased.offers(mode, now);
  }

  /** The next time that a lease on these topics expires or becomes available, on the monotonic clock, or Infinity. */
  nextChangeMs(topics: readonly string[], now: Now): number {
    let next = Infinity;
    for (const topic of topics) {
      for (const leased of this.#partitions.get(topic)?.values() ?? []) next = Math.min(next, leased.nextChangeMs(now));
    }
    return next;
  }

  /** Grants leases on the offers. Responds once they are committed, and rolls them back if the append fails. */
  grant(offers: readonly ReadOffer[], terms: LeaseTerms, requestId: RequestId, now: Now): Granted[] {
    const leases: { readonly leased: LeasedPartition; readonly lease: Lease }[] = [];
    const granted = offers.map(({ topic, partition, topicId, offer, read, secret }): Granted => {
      this.#topicIds.set(topic, topicId);
      const leased = this.#getOrCreate(topic, partition);
      const lease = leased.grant(offer, read, { ...terms, secret }, now);
      this.#changed.add(leased);
      if (lease === null) return null;
      leases.push({ leased, lease });
      const { generation, offsets, attempt } = lease;
      return { generation, offsets, attempt, expiresMs: now.wallMs + terms.leaseMs };
    });
    this.#waiting.push((failure, later) => {
      if (failure !== null) {
        for (const { leased, lease } of leases) {
          leased.rollBack(lease, later);
          this.#trackChange(leased);
        }
      }
      this.#effects.reply(requestId, done(failure));
    });
    this.#write(now);
    return granted;
  }

  /** Returns one result per change. The results are valid only if the request then completes without an error. */
  change(changes: readonly LeaseChange[], requestId: RequestId, now: Now): ChangeOutcome[] {
    const outcomes = changes.map((change) => this.#apply(change, now));
    this.#waiting.push((failure) => this.#effects.reply(requestId, done(failure)));
    this.#write(now);
    return outcomes;
  }

  /** Removes the offsets below `end` from an exhausted lease, because they were dead-lettered or no longer exist. */
  markDeadLettered(source: TopicPartition, generation: number, end: number, requestId: RequestId, now: Now): void {
    const leased = this.#partitions.get(source.topic)?.get(source.partition);
    if (leased !== undefined) {
      leased.markDeadLettered(generation, end);
      this.#changed.add(leased);
    }
    this.#waiting.push((failure) => this.#effects.reply(requestId, done(failure)));
    this.#write(now);
  }

  /** Delays the next attempt to dead-letter an exhausted lease. */
  postpone({ topic, partition }: TopicPartition, generation: number, untilMs: number): void {
    this.#partitions.get(topic)?.get(partition)?.postpone(generation, untilMs);
  }

  /** Returns at most `describedLeasesMax` leases, sorted by partition. */
  describe(now: Now): LeaseDescription[] {
    const described: LeaseDescription[] = [];
    for (const leased of this.#all()) {
      described.push(...leased.describe(now));
      if (described.length >= LIMITS.describedLeasesMax) break;
    }
    return described.slice(0, LIMITS.describedLeasesMax).sort((left, right) => {
      if (left.topic !== right.topic) return left.topic < right.topic ? -1 : 1;
      return left.partition - right.partition || left.first - right.first;
    });
  }

  // -- Resetting leases -----------------------------------------------------------------------------------------------

  /**
   * Invalidates the leases of partitions whose offsets are being committed or deleted externally. The caller appends
   * the returned records in the same batch, and passes the result to `settle`.
   */
  reset(partitions: Iterable<TopicPartition>): LeasesReset {
    const affected = [...partitions].flatMap(({ topic, partition }) =>
      this.#partitions.get(topic)?.get(partition) ?? []
    );
    if (affected.length === 0) return { records: [], settle: () => {} };
    this.#resets += 1;
    return {
      records: affected.flatMap((leased) => leased.tombstones(this.#groupId)),
      settle: (isStored) => {
        this.#resets -= 1;
        if (isStored) { for (const leased of affected) this.#drop(leased); }
      },
    };
  }

  /** Every partition that has lease state, active or not. */
  partitions(): TopicPartition[] {
    return [...this.#all()].map(({ topic, partition }) => ({ topic, partition }));
  }

  restore(record: LeaseRecord, now: Now): void {
    const leased = this.#getOrCreate(record.topic, record.partition);
    if (record.type === "lease") leased.restoreLease(record.generation, record.value, now);
    else if (record.value === null) this.#drop(leased);
    else leased.restore(record.value);
  }

  assertInvariants(): void {
    for (const leased of this.#all()) leased.assertInvariants();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  *#all(): IterableIterator<LeasedPartition> {
    for (const partitions of this.#partitions.values()) yield* partitions.values();
  }

  #firstOffer(topic: string, partition: PartitionId): Offer {
    return { kind: "new", from: this.#startOffset(topic, partition), recordsMax: LIMITS.leasedPartitionRecordsMax };
  }

  /** A negative committed offset counts as none. */
  #startOffset(topic: string, partition: PartitionId): number {
    return Math.max(0, this.#offsets.get(topic, partition)?.offset ?? 0);
  }

  #getOrCreate(topic: string, partition: PartitionId): LeasedPartition {
    let partitions = this.#partitions.get(topic);
    if (partitions === undefined) this.#partitions.set(topic, partitions = new Map());
    let leased = partitions.get(partition);
    if (leased === undefined) {
      leased = new LeasedPartition(topic, partition, this.#startOffset(topic, partition), this.#totals);
      partitions.set(partition, leased);
    }
    return leased;
  }

  #drop(leased: LeasedPartition): void {
    leased.clear();
    this.#changed.delete(leased);
    const partitions = this.#partitions.get(leased.topic);
    if (partitions?.get(leased.partition) !== leased) return;
    partitions.delete(leased.partition);
    if (partitions.size > 0) return;
    this.#partitions.delete(leased.topic);
    this.#topicIds.delete(leased.topic);
  }

  #apply(change: LeaseChange, now: Now): ChangeOutcome {
    const { claim } = change;
    const leased = claim === null ? undefined : this.#partitions.get(claim.topic)?.get(claim.partition);
    if (change.kind === "ack" && leased?.isFinished(claim!)) return { error: null };
    const lease = leased?.claimed(claim!, now) ?? null;
    if (leased === undefined || lease === null) return { error: "lease_fenced" };
    this.#changed.add(leased);
    if (change.kind === "extend") {
      leased.extend(lease, change.ms, now);
      return { error: null, expiresMs: now.wallMs + change.ms };
    }
    const listed = change.offsets === undefined ? null : new Set(change.offsets);
    if (change.kind === "nack") {
      leased.release(lease, (offset) => listed?.has(offset) ?? true, change, now);
      return { error: null };
    }
    const upTo = change.upTo ?? (listed === null ? Infinity : -1);
    leased.acknowledge(lease, (offset) => offset <= upTo || listed?.has(offset) === true);
    return { error: null };
  }

  #trackChange(leased: LeasedPartition): void {
    const isCurrent = this.#partitions.get(leased.topic)?.get(leased.partition) === leased;
    if (isCurrent && leased.hasChanges) this.#changed.add(leased);
  }

  #write(now: Now): void {
    if (this.#round !== null || this.#waiting.length === 0) return;
    this.#round = { remaining: [...this.#changed].filter(({ hasChanges }) => hasChanges), waiting: this.#waiting };
    this.#changed.clear();
    this.#waiting = [];
    this.#writeNext(this.#round, now);
  }

  /** Appends the changes of as many partitions as fit in one batch, then continues with the rest. */
  #writeNext(round: WriteRound, now: Now): void {
    const included: { readonly leased: LeasedPartition; readonly changed: ReadonlySet<number> }[] = [];
    const commits: OffsetToCommit[] = [];
    const records: GroupRecord[] = [];
    while (round.remaining.length > 0 && records.length < LIMITS.leaseWriteRecordsMax) {
      const leased = round.remaining.pop()!;
      const changes = leased.drainChanges(this.#groupId, now);
      included.push({ leased, changed: changes.changed });
      commits.push(this.#offsetToCommit(leased, now));
      records.push(...changes.records);
    }
    if (records.length === 0) return this.#endRound(round, null, now);
    for (const { topic, partition, committed } of commits) {
      records.push({ type: "offset", group: this.#groupId, topic, partition, value: committed });
    }
    this.#offsets.beginCommit(commits);
    this.#effects.append(records, (failure, later) => {
      this.#offsets.completeCommit(commits, failure === null);
      if (failure === null) return this.#writeNext(round, later);
      for (const { leased, changed } of included) leased.requeueChanges(changed);
      for (const leased of [...round.remaining, ...included.map((each) => each.leased)]) this.#trackChange(leased);
      this.#endRound(round, failure, later);
    });
  }

  #endRound({ waiting }: WriteRound, failure: ErrorCode | null, now: Now): void {
    this.#round = null;
    for (const callback of waiting) callback(failure, now);
    this.#write(now);
  }

  #offsetToCommit(leased: LeasedPartition, now: Now): OffsetToCommit {
    const { topic, partition, floor } = leased;
    const committed = {
      offset: floor,
      leaderEpoch: -1,
      metadata: "",
      commitTimestampMs: now.wallMs,
      expireTimestampMs: -1,
      topicId: this.#topicIds.get(topic) ?? this.#offsets.get(topic, partition)?.topicId ?? null,
    };
    return { topic, partition, committed };
  }
}
