/**
 * The leases of one group, as part of its state machine. Handles grants and acknowledgments and builds their log
 * records.
 *
 * A grant or an acknowledgment is confirmed to the worker only after it is committed. One append is in flight at a
 * time, and changes made meanwhile are batched into the next, so many workers share one fsync. The changes of a failed
 * append are retried with the next one. The committed offset that Kafka's tools see advances in the same batch.
 */
import type { ErrorCode } from "../../../base/errors.ts";
import { FairShare, type Owner } from "../../../base/fair_share.ts";
import type { Offset, PartitionId } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import { isSameTxn, type TxnOutcome, type TxnRef } from "../../../base/transaction.ts";
import { type Identity, isAdmin } from "../../../security/identity.ts";
import type { GroupOffsets } from "../group_offsets.ts";
import {
  done,
  type GroupEffects,
  type GroupRecord,
  type GroupSettings,
  type Now,
  type OffsetToCommit,
  type RequestId,
  type TopicPartition,
} from "../types.ts";
import { applyChange, offsetsToPin } from "./lease_changes.ts";
import type { Lease } from "./lease_table.ts";
import { type GrantTerms, LeasedPartition, type Offer, type OfferRead } from "./leased_partition.ts";
import type { DeliveryCounts } from "./leases_api.ts";
import type { StoredQueue } from "./queue_settings.ts";
import type {
  ChangeOutcome,
  LeaseAck,
  LeaseChange,
  LeaseDescription,
  LeaseMode,
  LeaseRecord,
  QueueRecord,
} from "./types.ts";

/** The node-wide limits of queues, divided among their owners. */
export interface QueueShares {
  readonly leasedRecords: FairShare;
  readonly settings: FairShare;
}

export function emptyQueueShares(): QueueShares {
  return {
    leasedRecords: new FairShare(LIMITS.leasedRecordsMax, "unfinished leased records"),
    settings: new FairShare(LIMITS.queuesMax, "groups with queue settings"),
  };
}

/** The name that an owner's queues are charged to. */
export function chargedName(owner: Identity): Owner {
  return owner.kind === "anonymous" || isAdmin(owner) ? null : owner.name;
}

/** A partition of one incarnation of a topic. */
export interface IdentifiedPartition extends TopicPartition {
  readonly topicId: string;
}

/** An offer whose records have been read from the partition. */
export interface ReadOffer extends IdentifiedPartition {
  readonly offer: Offer;
  readonly read: OfferRead;
  /** The secret for the new leases. */
  readonly secret: string;
}

export type Granted = Pick<Lease, "generation" | "offsets" | "attempt"> & { readonly expiresMs: number };

/** The tombstones that delete leases, and a callback for the result of the append that includes them. */
export interface LeasesReset {
  readonly records: readonly (LeaseRecord | QueueRecord)[];
  settle(isStored: boolean): void;
}

type WriteCallback = (failure: ErrorCode | null, now: Now) => void;

/** One group commit: the partitions still to write, and the callbacks to run afterwards. */
interface WriteRound {
  readonly remaining: LeasedPartition[];
  readonly waiting: readonly WriteCallback[];
  /** Whether the queue record is still to be written. It goes last, so that it never precedes its start offsets. */
  hasQueue: boolean;
  /** Whether the round changes pins, and therefore waits for fsync whatever the durability of the offsets topic. */
  readonly sync: boolean;
}

export class GroupLeases {
  /** Why background work is failing, by the name of the task. Not stored. */
  readonly problems = new Map<string, string>();
  readonly deliveries: DeliveryCounts = { acked: 0, nacked: 0, released: 0, deadLettered: 0 };
  readonly #groupId: string;
  readonly #settings: GroupSettings;
  readonly #effects: GroupEffects;
  readonly #offsets: GroupOffsets;
  readonly #shares: QueueShares;
  readonly #partitions = new Map<string, Map<PartitionId, LeasedPartition>>();
  /** The id of each topic at the time of its latest change. */
  readonly #topicIds = new Map<string, string>();
  readonly #changed = new Set<LeasedPartition>();
  #queue: StoredQueue | null = null;
  #isQueueChanged = false;
  #needsSync = false;
  /** What the group's leases are charged in `QueueShares.leasedRecords`. */
  #charge = 0;
  #waiting: WriteCallback[] = [];
  #round: WriteRound | null = null;
  #resets = 0;

  constructor(
    groupId: string,
    settings: GroupSettings,
    effects: GroupEffects,
    offsets: GroupOffsets,
    shares: QueueShares,
  ) {
    this.#groupId = groupId;
    this.#settings = settings;
    this.#effects = effects;
    this.#offsets = offsets;
    this.#shares = shares;
  }

  get isEmpty(): boolean {
    return this.#partitions.size === 0 && this.#queue === null;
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
    return [...this.all()].filter((each) => each.heldLeases(now) > 0)
      .map(({ topic, partition }) => ({ topic, partition }));
  }

  /** The number of leases that workers hold. */
  heldLeases(now: Now): number {
    let count = 0;
    for (const leased of this.all()) count += leased.heldLeases(now);
    return count;
  }

  /** The number of unfinished records that have been read and that no worker holds. */
  waitingRecords(now: Now): number {
    let count = 0;
    for (const leased of this.all()) count += leased.unfinished - leased.counts(now).held;
    return count;
  }

  /** Whether later records of a partition or key may be waiting for a record to be moved to the dead-letter topic. */
  isBlockedByDeadRecords(now: Now): boolean {
    for (const leased of this.all()) if (leased.mode !== "share" && leased.counts(now).dead > 0) return true;
    return false;
  }

  *all(): IterableIterator<LeasedPartition> {
    for (const partitions of this.#partitions.values()) yield* partitions.values();
  }

  partitionOf({ topic, partition }: TopicPartition): LeasedPartition | undefined {
    return this.#partitions.get(topic)?.get(partition);
  }

  /** The first offset that the group has not read. */
  nextOffset(target: TopicPartition): Offset {
    return this.partitionOf(target)?.next ?? this.#committedOffset(target) ?? 0;
  }

  /** Whether the group has a position in the partition. */
  hasStarted(target: TopicPartition): boolean {
    return this.partitionOf(target) !== undefined || this.#committedOffset(target) !== null;
  }

  /** The dead-letter topics of `sources` that have been redriven or purged. */
  deadLetterTopics(sources: readonly string[]): string[] {
    return [...this.#partitions].flatMap(([topic, partitions]) => {
      const redrive = partitions.get(0)?.redrive;
      return redrive !== undefined && sources.includes(redrive.source) ? [topic] : [];
    });
  }

  /** The next time that a lease expires or becomes available, on the monotonic clock, or Infinity. */
  nextChangeMs(now: Now): number {
    let next = Infinity;
    for (const leased of this.all()) next = Math.min(next, leased.nextChangeMs(now));
    return next;
  }

  // -- Settings -------------------------------------------------------------------------------------------------------

  get queue(): StoredQueue | null {
    return this.#queue;
  }

  get hasSettings(): boolean {
    return this.#queue !== null && this.#queue.settings !== null;
  }

  get chargedTo(): Owner {
    const { owner = null, chargedTo = null } = this.#queue ?? {};
    return owner === null ? chargedTo : chargedName(owner);
  }

  /** Whether a group without settings uses `ordered` mode. */
  get isOrderedByDefault(): boolean {
    return this.#queue?.isOrdered ?? [...this.all()].some(({ mode }) => mode === "ordered");
  }

  /** Changes the stored queue. Like the other changes, this takes effect immediately and is stored by `commit`. */
  updateQueue(changes: Partial<StoredQueue>): void {
    const before = this.#queue ?? { settings: null, owner: null, isPaused: false, isOrdered: this.isOrderedByDefault };
    this.#setQueue({ ...before, ...changes });
    this.#isQueueChanged = true;
  }

  /** In a group without settings, the last poll determines the owner and the mode. */
  notePoll(caller: Identity | null, name: Owner, mode: LeaseMode): void {
    if (this.hasSettings) return;
    const owner = caller ?? this.#queue?.owner ?? null;
    const isOrdered = mode === "ordered";
    const isSame = this.#queue?.isOrdered === isOrdered && JSON.stringify(this.#queue.owner) === JSON.stringify(owner);
    const chargedTo = owner === null ? this.#queue?.chargedTo ?? name ?? undefined : undefined;
    if (!isSame || chargedTo !== this.#queue?.chargedTo) this.updateQueue({ owner, chargedTo, isOrdered });
  }

  // -- Changing leases ------------------------------------------------------------------------------------------------

  /** Returns a partition on which workers hold leases in a mode other than `mode`. */
  heldInOtherMode(mode: LeaseMode, now: Now): LeasedPartition | undefined {
    for (const leased of this.all()) if (leased.mode !== mode && leased.heldLeases(now) > 0) return leased;
    return undefined;
  }

  /** Returns what can be acquired from a partition now. */
  offers(target: TopicPartition, mode: LeaseMode, recordsMax: number, now: Now, isFirstAttemptOnly = false): Offer[] {
    return this.partitionOf(target)?.offers(mode, recordsMax, now, isFirstAttemptOnly) ??
      [{ kind: "new", from: this.nextOffset(target), to: Infinity, recordsMax }];
  }

  /** Returns the partition for the caller to change. If the group has no position in it, it starts at `start`. */
  modify(target: IdentifiedPartition, start: Offset = 0): LeasedPartition {
    this.#topicIds.set(target.topic, target.topicId);
    const leased = this.#getOrCreate(target, start);
    this.#changed.add(leased);
    return leased;
  }

  /** Commits `start` if the partition has no offset, and rewrites an offset after a tenth of its retention. */
  keepOffset(target: IdentifiedPartition, start: Offset, now: Now): void {
    const committed = this.#offsets.get(target.topic, target.partition);
    const isFresh = committed !== null && committed.offset >= 0 && committed.expireTimestampMs < 0 &&
      now.wallMs - committed.commitTimestampMs < this.#settings.offsetsRetentionMinutes * 60_000 / 10;
    if (!isFresh) this.modify(target, start).touch();
  }

  /** Whether the group's settings list the topic. */
  isConfiguredFor(topic: string): boolean {
    return this.#queue?.settings?.topics.includes(topic) === true;
  }

  /**
   * See `LeasedPartition.expireBelow`. Storing the settings commits an offset for every partition. One that has none was
   * created later, so all of its records are the queue's jobs.
   */
  expireBelow(target: IdentifiedPartition, startOffset: Offset, now: Now): number {
    const floor = this.partitionOf(target)?.floor ?? this.#committedOffset(target) ??
      (this.isConfiguredFor(target.topic) ? 0 : Infinity);
    return floor < startOffset ? this.modify(target).expireBelow(startOffset, now) : 0;
  }

  /** See `LeasedPartition.truncate`. */
  truncate(target: IdentifiedPartition, end: Offset): void {
    this.modify(target).truncate(end);
  }

  /** Grants leases on the offers. Responds once they are committed, and rolls them back if the append fails. */
  grant(offers: readonly ReadOffer[], terms: Omit<GrantTerms, "secret">, requestId: RequestId, now: Now): Granted[][] {
    const granted = offers.map((each) => {
      const leased = this.modify(each);
      return { leased, leases: leased.grant(each.offer, each.read, { ...terms, secret: each.secret }, now) };
    });
    const expiresMs = now.wallMs + terms.leaseMs;
    const result = granted.map(({ leases }) =>
      leases.map(({ generation, offsets, attempt }) => ({ generation, offsets, attempt, expiresMs }))
    );
    this.#waiting.push((failure, later) => {
      for (const { leased, leases } of failure === null ? [] : granted) {
        for (const lease of leases) leased.rollBack(lease, later);
        this.#trackChange(leased);
      }
      this.#effects.reply(requestId, done(failure));
    });
    this.#write(now);
    return result;
  }

  /** Returns one result per change. The results are valid only if the request then completes without an error. */
  change(changes: readonly LeaseChange[], requestId: RequestId, now: Now): ChangeOutcome[] {
    const context = { settings: this.#queue?.settings ?? null, deliveries: this.deliveries, now };
    const outcomes = changes.map((change) => {
      const leased = change.claim === null ? undefined : this.partitionOf(change.claim);
      if (leased !== undefined) this.#changed.add(leased);
      return applyChange(leased, change, context);
    });
    this.commit(requestId, now);
    return outcomes;
  }

  /** Responds once all changes so far are durable. */
  commit(requestId: RequestId, now: Now): void {
    this.#waiting.push((failure) => this.#effects.reply(requestId, done(failure)));
    this.#write(now);
  }

  /** Like `commit`, but does not wait for changes that are already being written. */
  commitIfChanged(requestId: RequestId, now: Now): void {
    const isChanged = this.#isQueueChanged || [...this.#changed].some(({ hasChanges }) => hasChanges);
    if (isChanged) this.commit(requestId, now);
    else this.#effects.reply(requestId, done(null));
  }

  /** Rejects new requests until the pending writes have completed, and then calls `callback`. */
  whenIdle(callback: (now: Now) => void, now: Now): void {
    this.#resets += 1;
    this.#waiting.push((_, later) => {
      this.#resets -= 1;
      callback(later);
    });
    this.#write(now);
  }

  /** Returns at most `describedLeasesMax` leases, sorted by partition. */
  describe(now: Now): LeaseDescription[] {
    const described: LeaseDescription[] = [];
    for (const leased of this.all()) {
      for (const lease of leased.describe(now)) {
        if (described.length === LIMITS.describedLeasesMax) break;
        described.push(lease);
      }
    }
    return described.sort((left, right) => {
      if (left.topic !== right.topic) return left.topic < right.topic ? -1 : 1;
      return left.partition - right.partition || left.first - right.first;
    });
  }

  // -- Transactions ---------------------------------------------------------------------------------------------------

  /** The transaction of each pinned lease. */
  get pinningTransactions(): TxnRef[] {
    return [...this.all()].flatMap(({ pinned }) => [...pinned].map(({ pin }) => pin!.ref));
  }

  isPinnedBy(ref: TxnRef): boolean {
    return !this.#pinnedBy(ref).next().done;
  }

  /**
   * Pins the records of all `acks` and returns null, or pins nothing and returns the index of an invalid one. A repeated
   * call succeeds. The result is valid only if the request then completes without an error.
   */
  pin(ref: TxnRef, acks: readonly LeaseAck[], requestId: RequestId, now: Now): number | null {
    const selected = new Map<Lease, { readonly leased: LeasedPartition; readonly offsets: Set<Offset> }>();
    for (const [at, ack] of this.isPinnedBy(ref) ? [] : acks.entries()) {
      const leased = ack.claim === null ? undefined : this.partitionOf(ack.claim);
      const lease = leased?.claimed(ack.claim!, now) ?? null;
      const offsets = lease === null ? null : offsetsToPin(lease, ack);
      if (offsets === null || offsets.length === 0) {
        this.#effects.reply(requestId, done(null));
        return at;
      }
      if (!selected.has(lease!)) selected.set(lease!, { leased: leased!, offsets: new Set() });
      for (const offset of offsets) selected.get(lease!)!.offsets.add(offset);
    }
    for (const [lease, { leased, offsets }] of selected) leased.pin(lease, offsets, ref);
    for (const { leased } of this.#pinnedBy(ref)) {
      // A repeated call must also append, because the earlier one may not have been synced.
      leased.touch();
      this.#changed.add(leased);
    }
    this.#needsSync = true;
    this.commit(requestId, now);
    return null;
  }

  /** Acknowledges or returns a transaction's records, and calls `callback` when all changes so far have been written. */
  unpin(ref: TxnRef, outcome: TxnOutcome, now: Now, callback: WriteCallback): void {
    for (const { leased, lease } of [...this.#pinnedBy(ref)]) {
      if (outcome === "abort") leased.abortPin(lease);
      else {
        this.deliveries.acked += lease.offsets.length;
        leased.commitPin(lease);
      }
      this.#changed.add(leased);
      this.#needsSync = true;
    }
    this.#waiting.push(callback);
    this.#write(now);
  }

  *#pinnedBy(ref: TxnRef): IterableIterator<{ readonly leased: LeasedPartition; readonly lease: Lease }> {
    for (const leased of this.all()) {
      for (const lease of leased.pinned) if (isSameTxn(lease.pin!.ref, ref)) yield { leased, lease };
    }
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

  /** Like `reset`, for all partitions and the queue's settings. */
  resetAll(): LeasesReset {
    const partitions = this.reset(this.all());
    if (this.#queue === null) return partitions;
    return {
      records: [...partitions.records, { type: "queue", group: this.#groupId, value: null }],
      settle: (isStored) => {
        partitions.settle(isStored);
        if (!isStored) return;
        this.#setQueue(null);
        this.#isQueueChanged = false;
      },
    };
  }

  restore(record: LeaseRecord | QueueRecord, now: Now): void {
    if (record.type === "queue") return this.#setQueue(record.value);
    const leased = this.#getOrCreate(record, 0);
    if (record.type === "lease") leased.restoreLease(record.generation, record.value, now);
    else if (record.value === null) this.#drop(leased);
    else leased.restore(record.value);
  }

  /** Returns the group's part of the node-wide limits. Called when this node stops coordinating it. */
  unload(): void {
    for (const leased of [...this.all()]) this.#drop(leased);
    this.#setQueue(null);
  }

  assertInvariants(): void {
    for (const leased of this.all()) leased.assertInvariants();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  /** Moves the group's charges to the new owner. */
  #setQueue(queue: StoredQueue | null): void {
    const charge = (sign: 1 | -1): void => {
      this.#shares.leasedRecords.add(this.chargedTo, sign * this.#charge);
      if (this.hasSettings) this.#shares.settings.add(this.chargedTo, sign);
    };
    charge(-1);
    this.#queue = queue;
    charge(1);
  }

  readonly #onCharge = (records: number): void => {
    this.#charge += records;
    this.#shares.leasedRecords.add(this.chargedTo, records);
  };

  /** A negative committed offset counts as none. */
  #committedOffset({ topic, partition }: TopicPartition): Offset | null {
    const offset = this.#offsets.get(topic, partition)?.offset ?? -1;
    return offset < 0 ? null : offset;
  }

  #getOrCreate(target: TopicPartition, start: Offset): LeasedPartition {
    const { topic, partition } = target;
    let partitions = this.#partitions.get(topic);
    if (partitions === undefined) this.#partitions.set(topic, partitions = new Map());
    let leased = partitions.get(partition);
    if (leased === undefined) {
      leased = new LeasedPartition(topic, partition, this.#committedOffset(target) ?? start, this.#onCharge);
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

  #trackChange(leased: LeasedPartition): void {
    const isCurrent = this.#partitions.get(leased.topic)?.get(leased.partition) === leased;
    if (isCurrent && leased.hasChanges) this.#changed.add(leased);
  }

  #write(now: Now): void {
    if (this.#round !== null || this.#waiting.length === 0) return;
    const remaining = [...this.#changed].filter(({ hasChanges }) => hasChanges);
    this.#round = { remaining, waiting: this.#waiting, hasQueue: this.#isQueueChanged, sync: this.#needsSync };
    this.#needsSync = false;
    this.#isQueueChanged = false;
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
      // The topic was deleted during an earlier write of this round.
      if (this.partitionOf(leased) !== leased) continue;
      const changes = leased.drainChanges(this.#groupId, now);
      included.push({ leased, changed: changes.changed });
      commits.push(this.#offsetToCommit(leased, now));
      for (const record of changes.records) records.push(record);
    }
    const hadQueue = round.hasQueue;
    if (hadQueue && round.remaining.length === 0) {
      records.push({ type: "queue", group: this.#groupId, value: this.#queue });
      round.hasQueue = false;
    }
    if (records.length === 0) return this.#endRound(round, null, now);
    for (const { topic, partition, committed } of commits) {
      records.push({ type: "offset", group: this.#groupId, topic, partition, value: committed });
    }
    this.#offsets.beginCommit(commits);
    this.#effects.append(records, (failure, later) => {
      this.#offsets.completeCommit(commits, failure === null);
      if (failure === null) return this.#writeNext(round, later);
      this.#isQueueChanged ||= hadQueue;
      for (const { leased, changed } of included) leased.requeueChanges(changed);
      for (const leased of [...round.remaining, ...included.map((each) => each.leased)]) this.#trackChange(leased);
      this.#endRound(round, failure, later);
    }, round.sync);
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
