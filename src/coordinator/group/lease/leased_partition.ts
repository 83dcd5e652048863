/**
 * A group's leases on one partition, as a pure state machine.
 *
 * Records at or above `next` have never been delivered. A record below `next` is either in exactly one lease or
 * acknowledged, so acknowledged offsets need no storage. A lease that expires unacknowledged is kept until its records
 * are redelivered in a new lease with a new generation. A worker that still uses the old lease is fenced.
 */
import { assert } from "../../../base/assert.ts";
import type { Offset, PartitionId } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Now } from "../types.ts";
import type {
  LeaseClaim,
  LeaseDescription,
  LeaseMode,
  LeaseRecord,
  LeaseTerms,
  StoredLease,
  StoredLeasedPartition,
} from "./types.ts";

/** Times use the monotonic clock, so that wall-clock changes neither shorten nor extend a lease. */
export interface Lease {
  readonly generation: number;
  offsets: readonly Offset[];
  attempt: number;
  attemptsMax: number | null;
  secret: string;
  isLive: boolean;
  untilMs: number;
  lengthMs: number;
}

/** Records that a caller can read and then acquire. */
export type Offer =
  /** Undelivered records, starting at `from`. */
  | { readonly kind: "new"; readonly from: Offset; readonly recordsMax: number }
  /**
   * Records to redeliver. On the last attempt they are leased singly, so that only a poison record is dead-lettered.
   */
  | {
    readonly kind: "again";
    readonly generation: number;
    readonly offsets: readonly Offset[];
    readonly isLastAttempt: boolean;
  }
  /** Records that have exhausted their attempts. */
  | {
    readonly kind: "dead";
    readonly generation: number;
    readonly offsets: readonly Offset[];
    readonly attempt: number;
  };

/** The result of reading an offer: `offsets` lists all of its records that exist below `end`. */
export interface OfferRead {
  readonly offsets: readonly Offset[];
  readonly end: Offset;
}

/** Totals over all groups of one coordinator shard. */
export interface LeaseTotals {
  leasedRecords: number;
}

export class LeasedPartition {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly #totals: LeaseTotals;
  readonly #leases = new Map<number, Lease>();
  /** The generations with changes that are not yet written to the log. 0 stands for the partition's own state. */
  #changed = new Set<number>();
  #mode: LeaseMode = "ordered";
  #generation = 0;
  #next: Offset;
  #records = 0;
  #finished: readonly string[] = [];

  constructor(topic: string, partition: PartitionId, next: Offset, totals: LeaseTotals) {
    this.topic = topic;
    this.partition = partition;
    this.#next = next;
    this.#totals = totals;
  }

  get mode(): LeaseMode {
    return this.#mode;
  }

  /** The group's committed offset: every record below it is acknowledged. */
  get floor(): Offset {
    let floor = this.#next;
    for (const { offsets } of this.#leases.values()) floor = Math.min(floor, offsets[0]!);
    return floor;
  }

  /** When the last active lease expires, on the monotonic clock, or −Infinity if there is none. */
  heldUntilMs(now: Now): number {
    let until = -Infinity;
    for (const lease of this.#leases.values()) if (isHeld(lease, now)) until = Math.max(until, lease.untilMs);
    return until;
  }

  /** The next time that a lease expires or becomes available, or Infinity. */
  nextChangeMs(now: Now): number {
    let next = Infinity;
    for (const { untilMs } of this.#leases.values()) if (untilMs > now.monotonicMs) next = Math.min(next, untilMs);
    return next;
  }

  offers(mode: LeaseMode, now: Now): Offer[] {
    const all = [...this.#leases.values()].sort((left, right) => left.offsets[0]! - right.offsets[0]!);
    if (mode === "ordered") {
      if (all.some((lease) => isHeld(lease, now))) return [];
      const [first] = all;
      if (first !== undefined) return isAvailable(first, now) ? [offerOf(first)] : [];
      return [{ kind: "new", from: this.#next, recordsMax: LIMITS.leasedPartitionRecordsMax }];
    }
    const offers = all.filter((lease) => isAvailable(lease, now)).map(offerOf);
    const recordsMax = LIMITS.leasedPartitionRecordsMax - this.#records;
    return recordsMax > 0 ? [...offers, { kind: "new", from: this.#next, recordsMax }] : offers;
  }

  /** Leases the records that were read for an offer. Returns null if they were deleted or the leases were reset. */
  grant(offer: Offer, read: OfferRead, terms: LeaseTerms & { readonly secret: string }, now: Now): Lease | null {
    let attempt = 1;
    if (offer.kind === "new") {
      if (offer.from !== this.#next) return null;
      this.#next = read.end;
    } else {
      const old = this.#leases.get(offer.generation);
      if (old === undefined || isHeld(old, now)) return null;
      attempt = old.attempt + 1;
      this.#retain(old, old.offsets.filter((offset) => offset >= read.end));
    }
    this.#mode = terms.mode;
    this.#changed.add(0);
    if (read.offsets.length === 0) return null;
    return this.#add({
      offsets: read.offsets,
      attempt,
      attemptsMax: terms.attemptsMax,
      secret: terms.secret,
      isLive: true,
      untilMs: now.monotonicMs + terms.leaseMs,
      lengthMs: terms.leaseMs,
    });
  }

  /** Releases a lease that never reached its worker, without counting a delivery attempt. */
  rollBack({ generation }: Lease, now: Now): void {
    const lease = this.#leases.get(generation);
    if (lease === undefined) return;
    lease.attempt -= 1;
    this.#makeAvailable(lease, now, 0);
  }

  /** Returns the claimed lease if the worker still holds it. */
  claimed({ generation, secret }: LeaseClaim, now: Now): Lease | null {
    const lease = this.#leases.get(generation);
    return lease !== undefined && lease.secret === secret && isHeld(lease, now) ? lease : null;
  }

  acknowledge(lease: Lease, isAcknowledged: (offset: Offset) => boolean): void {
    this.#retain(lease, lease.offsets.filter((offset) => !isAcknowledged(offset)));
    if (this.#leases.has(lease.generation)) return;
    this.#finished = [...this.#finished, leaseId(lease)].slice(-LIMITS.finishedLeasesMax);
  }

  /**
   * Whether this lease was fully acknowledged recently. A worker that missed the response retries the acknowledgment.
   */
  isFinished(claim: LeaseClaim): boolean {
    return this.#finished.includes(leaseId(claim));
  }

  /** Removes the offsets below `end` from a lease, because they were dead-lettered or no longer exist. */
  markDeadLettered(generation: number, end: Offset): void {
    const lease = this.#leases.get(generation);
    if (lease !== undefined) this.#retain(lease, lease.offsets.filter((offset) => offset >= end));
  }

  /** Releases the selected records for redelivery after `delayMs`. The worker keeps the other records. */
  release(
    lease: Lease,
    isReleased: (offset: Offset) => boolean,
    { delayMs, isDead }: { readonly delayMs: number; readonly isDead: boolean },
    now: Now,
  ): void {
    const released = lease.offsets.filter(isReleased);
    if (released.length === 0) return;
    const attemptsMax = isDead ? lease.attempt : lease.attemptsMax;
    if (released.length === lease.offsets.length) {
      lease.attemptsMax = attemptsMax;
      return this.#makeAvailable(lease, now, delayMs);
    }
    this.#retain(lease, lease.offsets.filter((offset) => !isReleased(offset)));
    const untilMs = now.monotonicMs + delayMs;
    this.#add({ ...lease, offsets: released, attemptsMax, secret: "", isLive: false, untilMs, lengthMs: delayMs });
  }

  extend(lease: Lease, ms: number, now: Now): void {
    lease.untilMs = now.monotonicMs + ms;
    lease.lengthMs = ms;
    this.#changed.add(lease.generation);
  }

  /** Makes the lease unavailable until `untilMs`. The delay need not survive a restart. */
  postpone(generation: number, untilMs: number): void {
    const lease = this.#leases.get(generation);
    if (lease === undefined) return;
    lease.isLive = false;
    lease.untilMs = untilMs;
  }

  describe(now: Now): LeaseDescription[] {
    return [...this.#leases.values()].map((lease) => ({
      topic: this.topic,
      partition: this.partition,
      generation: lease.generation,
      first: lease.offsets[0]!,
      last: lease.offsets.at(-1)!,
      records: lease.offsets.length,
      attempt: lease.attempt,
      state: isHeld(lease, now) ? "leased" : isExhausted(lease) ? "dead" : "returned",
      untilMs: toWallMs(lease.untilMs, now),
    }));
  }

  // -- Persistence --------------------------------------------------------------------------------------------------

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  /**
   * Returns the records for all pending changes. They must be appended in one batch: `next` without a lease's record
   * would mark the leased offsets as acknowledged.
   */
  drainChanges(group: string, now: Now): { readonly changed: ReadonlySet<number>; readonly records: LeaseRecord[] } {
    const changed = this.#changed;
    this.#changed = new Set();
    const key = { group, topic: this.topic, partition: this.partition };
    const state = { mode: this.#mode, generation: this.#generation, next: this.#next, finished: this.#finished };
    const records: LeaseRecord[] = [{ type: "leased partition", ...key, value: state }];
    for (const generation of changed) {
      if (generation === 0) continue;
      const lease = this.#leases.get(generation);
      records.push({
        type: "lease",
        ...key,
        generation,
        value: lease === undefined ? null : toStoredLease(lease, now),
      });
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
    const generations = new Set([...this.#leases.keys(), ...this.#changed]);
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
  }

  /** Restores a lease with its remaining time, capped at its original duration in case the wall clock was set back. */
  restoreLease(generation: number, stored: StoredLease | null, now: Now): void {
    const known = this.#leases.get(generation);
    if (known !== undefined) this.#remove(known);
    if (stored === null) return;
    const remainingMs = Math.min(Math.max(0, stored.untilMs - now.wallMs), stored.lengthMs);
    this.#insert({ ...stored, generation, untilMs: now.monotonicMs + remainingMs });
  }

  /** Discards all leases and pending changes. */
  clear(): void {
    for (const lease of [...this.#leases.values()]) this.#remove(lease);
    this.#changed.clear();
  }

  assertInvariants(): void {
    const seen = new Set<Offset>();
    for (const { generation, offsets } of this.#leases.values()) {
      assert(
        generation <= this.#generation,
        () => `Lease ${generation} is above latest generation ${this.#generation}`,
      );
      assert(offsets.length > 0, () => `Lease ${generation} has no records`);
      for (const offset of offsets) {
        assert(offset < this.#next, () => `Leased offset ${offset} is not below next offset ${this.#next}`);
        assert(!seen.has(offset), () => `Offset ${offset} is in two leases`);
        seen.add(offset);
      }
    }
    assert(seen.size === this.#records, () => `Found ${seen.size} leased records, expected ${this.#records}`);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #add(lease: Omit<Lease, "generation">): Lease {
    this.#generation += 1;
    const added = { ...lease, generation: this.#generation };
    this.#insert(added);
    this.#changed.add(added.generation);
    return added;
  }

  #insert(lease: Lease): void {
    this.#leases.set(lease.generation, lease);
    this.#count(lease.offsets.length);
  }

  /** Shrinks the lease to `offsets`, and removes it if there are none. */
  #retain(lease: Lease, offsets: readonly Offset[]): void {
    if (offsets.length === lease.offsets.length) return;
    this.#changed.add(lease.generation);
    if (offsets.length === 0) return this.#remove(lease);
    this.#count(offsets.length - lease.offsets.length);
    lease.offsets = offsets;
  }

  #remove(lease: Lease): void {
    this.#leases.delete(lease.generation);
    this.#count(-lease.offsets.length);
  }

  #makeAvailable(lease: Lease, now: Now, delayMs: number): void {
    lease.isLive = false;
    lease.secret = "";
    lease.untilMs = now.monotonicMs + delayMs;
    lease.lengthMs = delayMs;
    this.#changed.add(lease.generation);
  }

  #count(delta: number): void {
    this.#records += delta;
    this.#totals.leasedRecords += delta;
  }
}

function leaseId({ generation, secret }: Lease | LeaseClaim): string {
  return `${generation}:${secret}`;
}

/** Whether a worker currently holds the lease. */
function isHeld({ isLive, untilMs }: Lease, now: Now): boolean {
  return isLive && untilMs > now.monotonicMs;
}

function isAvailable({ untilMs }: Lease, now: Now): boolean {
  return untilMs <= now.monotonicMs;
}

function isExhausted({ attempt, attemptsMax }: Lease): boolean {
  return attemptsMax !== null && attempt >= attemptsMax;
}

function offerOf(lease: Lease): Offer {
  const { generation, offsets, attempt, attemptsMax } = lease;
  if (isExhausted(lease)) return { kind: "dead", generation, offsets, attempt };
  const isLastAttempt = attempt > 0 && attemptsMax !== null && attempt + 1 >= attemptsMax;
  return { kind: "again", generation, offsets: isLastAttempt ? offsets.slice(0, 1) : offsets, isLastAttempt };
}

function toStoredLease({ generation: _, ...lease }: Lease, now: Now): StoredLease {
  return { ...lease, untilMs: toWallMs(lease.untilMs, now) };
}

function toWallMs(monotonicMs: number, now: Now): number {
  return Math.max(0, Math.round(now.wallMs + monotonicMs - now.monotonicMs));
}
