/**
 * A group's leases on one partition, as a pure state machine.
 *
 * Records at or above `next` have never been read. A record below `next` is either in exactly one lease or finished, so
 * finished offsets need no storage. A lease that expires is kept until its records are redelivered in a new lease with a
 * new generation. Its worker can still acknowledge it until then. Redelivering or dead-lettering any of its records
 * clears its secret, which fences that worker.
 */
import { assert } from "../../../base/assert.ts";
import type { Offset, PartitionId } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { TxnRef } from "../../../base/transaction.ts";
import type { Now } from "../types.ts";
import { type Lease, type LeaseState, LeaseTable } from "./lease_table.ts";
import type {
  LeaseClaim,
  LeaseDescription,
  LeaseMode,
  LeaseRecord,
  LeaseTerms,
  Redrive,
  StoredLease,
  StoredLeasedPartition,
} from "./types.ts";

/** Records that a caller can read and then acquire. */
export type Offer =
  /** Records that were never read, from `from` up to the exclusive `to`. */
  | { readonly kind: "new"; readonly from: Offset; readonly to: Offset; readonly recordsMax: number }
  /**
   * Records of an existing lease. On the last attempt they are leased singly, so that only a poison record is
   * dead-lettered.
   */
  | {
    readonly kind: "again";
    readonly lease: Lease;
    readonly version: number;
    readonly offsets: readonly Offset[];
    readonly isLastAttempt: boolean;
  };

/** The result of reading an offer. `offsets` and `deferred` list all of its records that exist below `end`. */
export interface OfferRead {
  /** The records to deliver. */
  readonly offsets: readonly Offset[];
  readonly end: Offset;
  /** For new records in `key` mode: the key hash of each of `offsets`, or undefined for a null key. */
  readonly keyHashes?: readonly (number | undefined)[];
  /** For new records in `key` mode: those that must wait for an earlier record with their key, ascending. */
  readonly deferred?: readonly { readonly offset: Offset; readonly keyHash: number }[];
}

export interface GrantTerms extends LeaseTerms {
  readonly secret: string;
  /** Records beyond this number go into further leases. */
  readonly leaseRecordsMax?: number | undefined;
}

/** How a worker returns records. */
export interface Return {
  readonly delayMs: number;
  /** `nack` counts the attempt, `release` does not, and `dead` skips the remaining attempts. */
  readonly kind: "nack" | "release" | "dead";
  readonly reason?: string | undefined;
}

export class LeasedPartition {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly #table: LeaseTable;
  /** The generations with changes that are not yet written to the log. 0 stands for the partition's own state. */
  #changed = new Set<number>();
  #mode: LeaseMode = "share";
  #generation = 0;
  #next: Offset;
  #finished: readonly string[] = [];
  #expired = 0;
  #redrive: Redrive | undefined;

  constructor(topic: string, partition: PartitionId, next: Offset, onCharge: (records: number) => void) {
    this.topic = topic;
    this.partition = partition;
    this.#next = next;
    this.#table = new LeaseTable(onCharge);
  }

  get mode(): LeaseMode {
    return this.#mode;
  }

  get next(): Offset {
    return this.#next;
  }

  /** The group's committed offset: every record below it is finished. */
  get floor(): Offset {
    return Math.min(this.#next, this.#table.lowestOffset);
  }

  /** The number of records below `next` that are not finished. */
  get unfinished(): number {
    return this.#table.records;
  }

  /** The number of unfinished offsets that were deleted from the log. */
  get expired(): number {
    return this.#expired;
  }

  /** Set if this is the group's dead-letter topic. */
  get redrive(): Redrive | undefined {
    return this.#redrive;
  }

  /** The number of records in each state. */
  counts(now: Now): Readonly<Record<LeaseState, number>> {
    return this.#at(now).counts;
  }

  heldLeases(now: Now): number {
    return this.#at(now).heldLeases;
  }

  /** Returns up to `count` leases in a state, in offset order. */
  lowest(state: "ready" | "dead" | "parked", count: number, now: Now): Lease[] {
    return this.#at(now).lowest(state, count);
  }

  /** The next time that a lease expires or becomes available, or Infinity. */
  nextChangeMs(now: Now): number {
    return this.#at(now).nextDueMs;
  }

  /** Whether a record with this key hash is unfinished. */
  isKeyBusy(keyHash: number): boolean {
    return this.#table.lastOfKey(keyHash) !== undefined;
  }

  // -- Acquiring ----------------------------------------------------------------------------------------------------

  /** Returns enough offers for `recordsMax` records, lowest offsets first. */
  offers(mode: LeaseMode, recordsMax: number, now: Now, isFirstAttemptOnly = false): Offer[] {
    const table = this.#at(now);
    const isWanted = ({ attempt }: Lease): boolean => !isFirstAttemptOnly || attempt === 0;
    let room = Math.min(recordsMax, LIMITS.leasedPartitionRecordsMax - table.counts.held);
    if (mode === "ordered") {
      const { first } = table;
      if (table.counts.held > 0) return [];
      if (first !== undefined) return first.state === "ready" && isWanted(first) ? [offerOf(first, room)] : [];
    }
    const offers: Offer[] = [];
    for (const lease of table.lowest("ready", isFirstAttemptOnly ? LIMITS.leaseRecordsMax : room).filter(isWanted)) {
      if (room <= 0) break;
      const offer = offerOf(lease, room);
      offers.push(offer);
      // A response has at most one last attempt, so these offers may go unused.
      if (!offer.isLastAttempt) room -= offer.offsets.length;
    }
    const to = this.#redrive?.end ?? Infinity;
    if (room > 0 && this.#next < to) offers.push({ kind: "new", from: this.#next, to, recordsMax: room });
    return offers;
  }

  /** Leases the records that were read for an offer. Leases nothing if the offer became stale during the read. */
  grant(offer: Offer, read: OfferRead, terms: GrantTerms, now: Now): Lease[] {
    const table = this.#at(now);
    const { mode, secret, attemptsMax, leaseMs } = terms;
    if (mode === "ordered" && table.counts.held > 0) return [];
    if (offer.kind === "new") {
      if (offer.from !== this.#next) return [];
      this.#next = read.end;
    } else {
      const { lease } = offer;
      // A late acknowledgment may have finished these records.
      if (table.get(lease.generation) !== lease || lease.version !== offer.version) return [];
      if (lease.state !== "ready" || (mode === "ordered" && table.first !== lease)) return [];
      this.#retain(lease, lease.offsets.filter((offset) => offset >= read.end), { secret: "" });
    }
    this.#mode = mode;
    this.#changed.add(0);
    const old = offer.kind === "again" ? offer.lease : undefined;
    const held = { attempt: (old?.attempt ?? 0) + 1, attemptsMax, secret, isLive: true, lengthMs: leaseMs };
    const size = mode === "key" ? 1 : terms.leaseRecordsMax ?? LIMITS.leaseRecordsMax;
    const leases: Lease[] = [];
    for (let at = 0; at < read.offsets.length; at += size) {
      const keyHash = old?.keyHash ?? read.keyHashes?.[at];
      const offsets = read.offsets.slice(at, at + size);
      leases.push(this.#add({ ...held, offsets, keyHash, untilMs: now.monotonicMs + leaseMs }));
    }
    for (const [keyHash, records] of Map.groupBy(read.deferred ?? [], ({ keyHash }) => keyHash)) {
      this.#defer(keyHash, records.map(({ offset }) => offset), now);
    }
    return leases;
  }

  /** Releases a lease that never reached its worker, without counting a delivery attempt. */
  rollBack(lease: Lease, now: Now): void {
    if (this.#at(now).get(lease.generation) !== lease || lease.secret === "") return;
    this.giveBack(lease, () => true, { kind: "release", delayMs: 0 }, now);
  }

  // -- Changes by workers -------------------------------------------------------------------------------------------

  /** Returns the claimed lease, even if it has expired, unless its worker is fenced or it is pinned. */
  claimed({ generation, secret }: LeaseClaim, now: Now): Lease | null {
    const lease = this.#at(now).get(generation);
    return lease !== undefined && lease.secret === secret && secret !== "" && lease.pin === undefined ? lease : null;
  }

  acknowledge(lease: Lease, isAcknowledged: (offset: Offset) => boolean): void {
    this.#retain(lease, lease.offsets.filter((offset) => !isAcknowledged(offset)));
    if (this.#table.get(lease.generation) !== undefined) return;
    this.#finished = [...this.#finished, leaseId(lease)].slice(-LIMITS.finishedLeasesMax);
  }

  /**
   * Whether this lease was fully acknowledged recently. A worker that missed the response retries the acknowledgment.
   */
  isLeaseFinished(claim: LeaseClaim): boolean {
    return this.#finished.includes(leaseId(claim));
  }

  isOffsetFinished(offset: Offset): boolean {
    return offset < this.#next && !this.#table.contains(offset);
  }

  /** Returns the selected records to the queue. The worker keeps the other records. */
  giveBack(lease: Lease, isSelected: (offset: Offset) => boolean, { kind, delayMs, reason }: Return, now: Now): void {
    const offsets = lease.offsets.filter(isSelected);
    if (offsets.length === 0) return;
    const attempt = kind === "release" ? lease.attempt - 1 : lease.attempt;
    const attemptsMax = kind === "dead" ? attempt : lease.attemptsMax;
    const isDead = attemptsMax !== null && attempt >= attemptsMax;
    const lengthMs = isDead ? 0 : delayMs;
    const waiting = { secret: "", isLive: false, untilMs: now.monotonicMs + lengthMs, lengthMs };
    const changes = { ...waiting, attempt, attemptsMax, reason: isDead ? reason : undefined };
    if (offsets.length === lease.offsets.length) return this.#update(lease, changes);
    this.#retain(lease, lease.offsets.filter((offset) => !isSelected(offset)));
    this.#add({ ...lease, ...changes, offsets });
  }

  /** Returns false if the lease has expired and cannot be held again without breaking the order or the limit. */
  extend(lease: Lease, ms: number, now: Now): boolean {
    if (lease.state !== "held") {
      const { held } = this.#table.counts;
      if (this.#mode === "ordered" && held > 0) return false;
      if (held + lease.offsets.length > LIMITS.leasedPartitionRecordsMax) return false;
    }
    this.#update(lease, { untilMs: now.monotonicMs + ms, lengthMs: ms });
    return true;
  }

  // -- Transactions -------------------------------------------------------------------------------------------------

  get pinned(): Iterable<Lease> {
    return this.#table.pinned;
  }

  /** Whether a transaction has pinned records of the claimed lease, and may still return them. */
  hasPinsOf({ generation, secret }: LeaseClaim): boolean {
    return [...this.pinned].some((lease) => lease.pin!.origin === generation && lease.secret === secret);
  }

  /** Reserves some of a claimed lease's records for a transaction. The worker keeps the other records. */
  pin(lease: Lease, offsets: ReadonlySet<Offset>, ref: TxnRef): void {
    const pin = { ref, origin: lease.generation };
    const pinned = lease.offsets.filter((offset) => offsets.has(offset));
    this.#retain(lease, lease.offsets.filter((offset) => !offsets.has(offset)));
    this.#add({ ...lease, offsets: pinned, pin });
  }

  /** Finishes the records of a pinned lease. */
  commitPin(lease: Lease): void {
    this.#retain(lease, []);
    const generation = lease.pin!.origin;
    const id = leaseId({ ...lease, generation });
    if (this.#table.get(generation) !== undefined || this.#finished.includes(id)) return;
    this.#finished = [...this.#finished, id].slice(-LIMITS.finishedLeasesMax);
  }

  /**
   * Returns the records of a pinned lease to their worker, which can then retry or nack them. Releasing them instead
   * would redeliver a job whose transaction always fails without any backoff, and would never dead-letter it.
   */
  abortPin(lease: Lease): void {
    const { origin } = lease.pin!;
    const rest = this.#table.get(origin);
    if (rest !== undefined && rest.secret !== lease.secret) {
      // The worker can no longer claim them, so they are redelivered when the lease expires.
      return this.#update(lease, { pin: undefined, secret: "" });
    }
    this.#retain(lease, []);
    if (rest !== undefined) {
      return this.#update(rest, { offsets: [...rest.offsets, ...lease.offsets].sort((left, right) => left - right) });
    }
    this.#table.add(origin, { ...lease, pin: undefined });
    this.#changed.add(origin);
    this.#finished = this.#finished.filter((id) => id !== leaseId({ ...lease, generation: origin }));
  }

  // -- Dead letters -------------------------------------------------------------------------------------------------

  /** Fences the worker of a dead lease. This must be durable before the dead letters are appended. */
  seal(lease: Lease): void {
    if (lease.secret !== "") this.#update(lease, { secret: "" });
  }

  /** Removes the offsets below `end` from a sealed lease, because they were dead-lettered or no longer exist. */
  markDeadLettered(lease: Lease, end: Offset): void {
    if (this.#table.get(lease.generation) !== lease) return;
    this.#retain(lease, lease.offsets.filter((offset) => offset >= end));
  }

  /** Sets aside a record that the dead-letter topic rejected. The next coordinator tries it again. */
  park(lease: Lease, offset: Offset): void {
    if (this.#table.get(lease.generation) !== lease || !lease.offsets.includes(offset)) return;
    if (lease.offsets.length === 1) return this.#table.setParked(lease, true);
    this.#retain(lease, lease.offsets.filter((each) => each !== offset));
    this.#table.setParked(this.#add({ ...lease, offsets: [offset] }), true);
  }

  /** Makes the parked records dead again, so that they are retried, or else finishes them. */
  unpark(shouldRetry: boolean): void {
    for (const lease of this.#table.lowest("parked", Infinity)) {
      if (shouldRetry) this.#table.setParked(lease, false);
      else this.#retain(lease, []);
    }
  }

  /** Makes the records of this dead-letter partition from `next` up to `redrive.end` available to the group. */
  setRedrive(next: Offset, redrive: Redrive): void {
    this.#next = next;
    this.#redrive = redrive;
    this.#changed.add(0);
  }

  // -- Changes of the log -------------------------------------------------------------------------------------------

  /** Drops the unfinished records below the log start that no worker holds, and returns their number. */
  expireBelow(startOffset: Offset, now: Now): number {
    const before = this.#expired;
    for (const lease of this.#at(now).below(startOffset)) {
      if (lease.state === "held") continue;
      const offsets = lease.offsets.filter((offset) => offset >= startOffset);
      this.#expired += lease.offsets.length - offsets.length;
      this.#retain(lease, offsets);
    }
    const next = Math.max(this.#next, Math.min(startOffset, this.#redrive?.end ?? Infinity));
    this.#expired += next - this.#next;
    this.#next = next;
    if (this.#expired > before) this.#changed.add(0);
    return this.#expired - before;
  }

  /** Forgets the records from `end` on, because the log lost them and new records will reuse their offsets. */
  truncate(end: Offset): void {
    for (const lease of [...this.#table.values()]) this.#retain(lease, lease.offsets.filter((offset) => offset < end));
    this.#next = Math.min(this.#next, end);
    if (this.#redrive !== undefined) this.#redrive = { ...this.#redrive, end: Math.min(this.#redrive.end, end) };
    this.#changed.add(0);
  }

  *describe(now: Now): IterableIterator<LeaseDescription> {
    for (const { generation, offsets, attempt, state, untilMs } of this.#at(now).values()) {
      yield {
        topic: this.topic,
        partition: this.partition,
        generation,
        first: offsets[0]!,
        last: offsets.at(-1)!,
        records: offsets.length,
        attempt,
        state: state === "held" ? "leased" : state === "dead" || state === "parked" ? "dead" : "returned",
        untilMs: toWallMs(untilMs, now),
      };
    }
  }

  // -- Persistence --------------------------------------------------------------------------------------------------

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  /** Makes the next write include the partition's state and committed offset. */
  touch(): void {
    this.#changed.add(0);
  }

  /**
   * Returns the records for all pending changes. They must be appended in one batch: `next` without a lease's record
   * would mark the leased offsets as finished.
   */
  drainChanges(group: string, now: Now): { readonly changed: ReadonlySet<number>; readonly records: LeaseRecord[] } {
    const changed = this.#changed;
    this.#changed = new Set();
    const key = { group, topic: this.topic, partition: this.partition };
    const state: StoredLeasedPartition = {
      mode: this.#mode,
      generation: this.#generation,
      next: this.#next,
      finished: this.#finished,
      ...(this.#expired === 0 ? {} : { expired: this.#expired }),
      ...(this.#redrive === undefined ? {} : { redrive: this.#redrive }),
    };
    const records: LeaseRecord[] = [{ type: "leased partition", ...key, value: state }];
    for (const generation of changed) {
      if (generation === 0) continue;
      const lease = this.#table.get(generation);
      const value = lease === undefined ? null : toStoredLease(lease, now);
      records.push({ type: "lease", ...key, generation, value });
    }
    return { changed, records };
  }

  /** Marks changes as pending again after a failed append. */
  requeueChanges(changed: ReadonlySet<number>): void {
    for (const generation of changed) this.#changed.add(generation);
  }

  /** Returns the tombstones that delete this partition's lease state from the log. */
  tombstones(group: string): LeaseRecord[] {
    const key = { group, topic: this.topic, partition: this.partition };
    const generations = new Set(this.#changed);
    for (const { generation } of this.#table.values()) generations.add(generation);
    generations.delete(0);
    return [
      ...[...generations].map((generation): LeaseRecord => ({ type: "lease", ...key, generation, value: null })),
      { type: "leased partition", ...key, value: null },
    ];
  }

  restore(state: StoredLeasedPartition): void {
    this.#mode = state.mode;
    this.#generation = state.generation;
    this.#next = state.next;
    this.#finished = state.finished;
    this.#expired = state.expired ?? 0;
    this.#redrive = state.redrive;
  }

  /** Restores a lease with its remaining time, capped at its original duration in case the wall clock was set back. */
  restoreLease(generation: number, stored: StoredLease | null, now: Now): void {
    const known = this.#at(now).get(generation);
    if (known !== undefined) this.#table.remove(known);
    if (stored === null) return;
    const remainingMs = Math.min(Math.max(0, stored.untilMs - now.wallMs), stored.lengthMs);
    this.#table.add(generation, { ...stored, untilMs: now.monotonicMs + remainingMs });
  }

  /** Discards all leases and pending changes. */
  clear(): void {
    for (const lease of [...this.#table.values()].reverse()) this.#table.remove(lease);
    this.#changed.clear();
  }

  assertInvariants(): void {
    this.#table.assertInvariants();
    for (const { generation, offsets } of this.#table.values()) {
      assert(generation <= this.#generation, () => `Lease ${generation} is above generation ${this.#generation}`);
      assert(offsets.at(-1)! < this.#next, () => `Lease ${generation} is not below next offset ${this.#next}`);
    }
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #at(now: Now): LeaseTable {
    this.#table.advance(now.monotonicMs);
    return this.#table;
  }

  #add(stored: StoredLease): Lease {
    this.#generation += 1;
    this.#changed.add(this.#generation);
    return this.#table.add(this.#generation, stored);
  }

  #update(lease: Lease, changes: Partial<Omit<StoredLease, "keyHash">>): void {
    this.#table.update(lease, changes);
    this.#changed.add(lease.generation);
  }

  /** Shrinks the lease to `offsets`, and removes it if there are none. */
  #retain(lease: Lease, offsets: readonly Offset[], changes: { readonly secret?: string } = {}): void {
    if (offsets.length === lease.offsets.length) return;
    if (offsets.length > 0) return this.#update(lease, { ...changes, offsets });
    this.#table.remove(lease);
    this.#changed.add(lease.generation);
  }

  /** Queues at most `leaseRecordsMax` undelivered records behind the earlier records of their key. */
  #defer(keyHash: number, offsets: readonly Offset[], now: Now): void {
    const last = this.#table.lastOfKey(keyHash);
    if (last?.attempt === 0 && last.offsets.length + offsets.length <= LIMITS.leaseRecordsMax) {
      return this.#update(last, { offsets: [...last.offsets, ...offsets] });
    }
    const waiting = { attempt: 0, attemptsMax: null, secret: "", isLive: false, untilMs: now.monotonicMs, lengthMs: 0 };
    this.#add({ ...waiting, offsets, keyHash });
  }
}

function leaseId({ generation, secret }: Lease | LeaseClaim): string {
  return `${generation}:${secret}`;
}

function offerOf(lease: Lease, recordsMax: number): Offer & { readonly kind: "again" } {
  const { version, attempt, attemptsMax, keyHash } = lease;
  // A record with a key is always alone in its lease, so it cannot take others with it.
  const isLastAttempt = keyHash === undefined && attempt > 0 && attemptsMax !== null && attempt + 1 >= attemptsMax;
  const offsets = lease.offsets.slice(0, isLastAttempt || keyHash !== undefined ? 1 : recordsMax);
  return { kind: "again", lease, version, offsets, isLastAttempt };
}

function toStoredLease(lease: Lease, now: Now): StoredLease {
  const { offsets, attempt, attemptsMax, secret, isLive, lengthMs, keyHash, reason, pin } = lease;
  return {
    ...{ offsets, attempt, attemptsMax, secret, isLive, untilMs: toWallMs(lease.untilMs, now), lengthMs },
    ...(keyHash === undefined ? {} : { keyHash }),
    ...(reason === undefined ? {} : { reason }),
    ...(pin === undefined ? {} : { pin }),
  };
}

function toWallMs(monotonicMs: number, now: Now): number {
  return Math.max(0, Math.round(now.wallMs + monotonicMs - now.monotonicMs));
}
