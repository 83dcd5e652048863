/**
 * All leases of one group, as a part of its machine: what workers take and acknowledge, and the records that tell the log.
 *
 * A worker hears of a lease, and of an acknowledgement, when the log has it. One append is under way at a time, and all
 * that changes meanwhile goes into the next: many workers share one sync. The next append repeats the changes of a
 * failed one. The position that Kafka's tools see rises in the same batch.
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

/** An offer that was read. */
export interface ReadOffer extends TopicPartition {
  readonly topicId: string;
  readonly offer: Offer;
  readonly read: OfferRead;
  /** Of the new lease. */
  readonly secret: string;
}

/** A lease as it is given out; null where nothing was left to give. */
export type Granted = Pick<Lease, "generation" | "offsets" | "attempt"> & { readonly expiresMs: number } | null;

/** What became of a change: until when the lease is extended, or why not. */
export type ChangeOutcome = { readonly error: ErrorCode | null; readonly expiresMs?: number };

/** The end of leases, with the append that it is a part of. */
export interface LeasesReset {
  readonly records: readonly LeaseRecord[];
  settle(isStored: boolean): void;
}

type Settled = (failure: ErrorCode | null, now: Now) => void;

/** What is told to the log and then to those who wait for it. */
interface Round {
  readonly left: LeasedPartition[];
  readonly waiting: readonly Settled[];
}

export class GroupLeases {
  readonly #groupId: string;
  readonly #outbox: GroupEffects;
  readonly #offsets: GroupOffsets;
  readonly #totals: LeaseTotals;
  readonly #partitions = new Map<string, Map<PartitionId, LeasedPartition>>();
  /** The incarnation of each topic, as the last worker found it. */
  readonly #topicIds = new Map<string, string>();
  readonly #changed = new Set<LeasedPartition>();
  #waiting: Settled[] = [];
  #round: Round | null = null;
  #resets = 0;

  constructor(groupId: string, outbox: GroupEffects, offsets: GroupOffsets, totals: LeaseTotals) {
    this.#groupId = groupId;
    this.#outbox = outbox;
    this.#offsets = offsets;
    this.#totals = totals;
  }

  get isEmpty(): boolean {
    return this.#partitions.size === 0;
  }

  /** Positions are being set by somebody else: until the log has them, no lease is given out. */
  get isSuspended(): boolean {
    return this.#resets > 0;
  }

  /** Whether workers have leases, of one topic or of any: then no other protocol may use the group. */
  isHeld(now: Now, topic?: string): boolean {
    return this.#round !== null || this.heldPartitions(now).some((each) => topic === undefined || each.topic === topic);
  }

  heldPartitions(now: Now): TopicPartition[] {
    return [...this.#all()].filter((each) => each.heldUntilMs(now) > now.monotonicMs)
      .map(({ topic, partition }) => ({ topic, partition }));
  }

  /** What can be taken of a partition now, or `conflict` while workers have leases of the other mode there. */
  offers(topic: string, partition: PartitionId, mode: LeaseMode, now: Now): Offer[] | "conflict" {
    const leased = this.#partitions.get(topic)?.get(partition);
    if (leased === undefined) return [this.#firstOffer(topic, partition)];
    if (leased.mode !== mode && leased.heldUntilMs(now) > now.monotonicMs) return "conflict";
    return leased.offers(mode, now);
  }

  /** When a lease of these topics ends or is free again, by the monotonic clock; Infinity: not by itself. */
  nextChangeMs(topics: readonly string[], now: Now): number {
    let next = Infinity;
    for (const topic of topics) {
      for (const leased of this.#partitions.get(topic)?.values() ?? []) next = Math.min(next, leased.nextChangeMs(now));
    }
    return next;
  }

  /** Gives out what was read. The ticket is answered when the log has it; if that fails, nothing was given out. */
  grant(offers: readonly ReadOffer[], terms: LeaseTerms, ticket: RequestId, now: Now): Granted[] {
    const leases: { readonly leased: LeasedPartition; readonly lease: Lease }[] = [];
    const granted = offers.map(({ topic, partition, topicId, offer, read, secret }): Granted => {
      this.#topicIds.set(topic, topicId);
      const leased = this.#getOrMake(topic, partition);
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
          this.#noteChange(leased);
        }
      }
      this.#outbox.reply(ticket, done(failure));
    });
    this.#write(now);
    return granted;
  }

  /** Each change's outcome, which holds when the ticket is answered without an error. */
  change(changes: readonly LeaseChange[], ticket: RequestId, now: Now): ChangeOutcome[] {
    const outcomes = changes.map((change) => this.#apply(change, now));
    this.#waiting.push((failure) => this.#outbox.reply(ticket, done(failure)));
    this.#write(now);
    return outcomes;
  }

  /** Records of a spent lease up to `end` are in the dead-letter topic, or are gone. */
  bury(place: TopicPartition, generation: number, end: number, ticket: RequestId, now: Now): void {
    const leased = this.#partitions.get(place.topic)?.get(place.partition);
    if (leased !== undefined) {
      leased.bury(generation, end);
      this.#changed.add(leased);
    }
    this.#waiting.push((failure) => this.#outbox.reply(ticket, done(failure)));
    this.#write(now);
  }

  /** A spent lease could not be moved away now. */
  postpone({ topic, partition }: TopicPartition, generation: number, untilMs: number): void {
    this.#partitions.get(topic)?.get(partition)?.postpone(generation, untilMs);
  }

  /** Sorted by partition; no more than `describedLeasesMax`. */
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

  // -- The end of leases ----------------------------------------------------------------------------------------------

  /**
   * Somebody else sets or deletes positions: what was leased there means nothing afterwards. The records go into the same
   * batch; `settle` is called with what became of it.
   */
  reset(places: Iterable<TopicPartition>): LeasesReset {
    const ended = [...places].flatMap(({ topic, partition }) => this.#partitions.get(topic)?.get(partition) ?? []);
    if (ended.length === 0) return { records: [], settle: () => {} };
    this.#resets += 1;
    return {
      records: ended.flatMap((leased) => leased.tombstones(this.#groupId)),
      settle: (isStored) => {
        this.#resets -= 1;
        if (isStored) { for (const leased of ended) this.#drop(leased); }
      },
    };
  }

  /** Every partition with leases, or with what is left of them. */
  partitions(): TopicPartition[] {
    return [...this.#all()].map(({ topic, partition }) => ({ topic, partition }));
  }

  restore(record: LeaseRecord, now: Now): void {
    const leased = this.#getOrMake(record.topic, record.partition);
    if (record.type === "lease") leased.restoreLease(record.generation, record.value, now);
    else if (record.value === null) this.#drop(leased);
    else leased.restore(record.value);
  }

  assertInvariants(): void {
    for (const leased of this.#all()) leased.assertInvariants();
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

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

  #getOrMake(topic: string, partition: PartitionId): LeasedPartition {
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
    const named = change.offsets === undefined ? null : new Set(change.offsets);
    if (change.kind === "nack") {
      leased.giveBack(lease, (offset) => named?.has(offset) ?? true, change, now);
      return { error: null };
    }
    const upTo = change.upTo ?? (named === null ? Infinity : -1);
    leased.acknowledge(lease, (offset) => offset <= upTo || named?.has(offset) === true);
    return { error: null };
  }

  #noteChange(leased: LeasedPartition): void {
    const isCurrent = this.#partitions.get(leased.topic)?.get(leased.partition) === leased;
    if (isCurrent && leased.hasChanges) this.#changed.add(leased);
  }

  #write(now: Now): void {
    if (this.#round !== null || this.#waiting.length === 0) return;
    this.#round = { left: [...this.#changed].filter(({ hasChanges }) => hasChanges), waiting: this.#waiting };
    this.#changed.clear();
    this.#waiting = [];
    this.#writeNext(this.#round, now);
  }

  /** Partition by partition, as many as fit into one batch. */
  #writeNext(round: Round, now: Now): void {
    const taken: { readonly leased: LeasedPartition; readonly changed: ReadonlySet<number> }[] = [];
    const positions: OffsetToCommit[] = [];
    const records: GroupRecord[] = [];
    while (round.left.length > 0 && records.length < LIMITS.leaseWriteRecordsMax) {
      const leased = round.left.pop()!;
      const changes = leased.takeChanges(this.#groupId, now);
      taken.push({ leased, changed: changes.changed });
      positions.push(this.#positionOf(leased, now));
      records.push(...changes.records);
    }
    if (records.length === 0) return this.#endRound(round, null, now);
    for (const { topic, partition, committed } of positions) {
      records.push({ type: "offset", group: this.#groupId, topic, partition, value: committed });
    }
    this.#offsets.begin(positions);
    this.#outbox.append(records, (failure, later) => {
      this.#offsets.settle(positions, failure === null);
      if (failure === null) return this.#writeNext(round, later);
      for (const { leased, changed } of taken) leased.keepChanges(changed);
      for (const leased of [...round.left, ...taken.map((each) => each.leased)]) this.#noteChange(leased);
      this.#endRound(round, failure, later);
    });
  }

  #endRound({ waiting }: Round, failure: ErrorCode | null, now: Now): void {
    this.#round = null;
    for (const settled of waiting) settled(failure, now);
    this.#write(now);
  }

  #positionOf(leased: LeasedPartition, now: Now): OffsetToCommit {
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
