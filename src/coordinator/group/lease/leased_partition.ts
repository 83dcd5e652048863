/**
 * A group's leases in one partition, as a pure machine.
 *
 * Records from `next` on were never given out. A record below it is in exactly one lease, or is acknowledged: so no offset
 * is kept of what is done. A lease that ends without an acknowledgement stays, and its records are given out again as a
 * new lease with a new generation. A worker that still has the old one is refused.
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

/** Times are of the monotonic clock here: a clock that is set neither ends leases nor makes them last. */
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

/** What a caller may read and then take. */
export type Offer =
  /** New records, from here on. */
  | { readonly kind: "new"; readonly from: Offset; readonly recordsMax: number }
  /** Records that came back. On their last attempt they are given out one by one, so that a bad one takes no other along. */
  | {
    readonly kind: "again";
    readonly generation: number;
    readonly offsets: readonly Offset[];
    readonly isLastAttempt: boolean;
  }
  /** Records that were tried too often. */
  | {
    readonly kind: "dead";
    readonly generation: number;
    readonly offsets: readonly Offset[];
    readonly attempt: number;
  };

/** What was found when an offer was read: these records, and no others below `end`. */
export interface OfferRead {
  readonly offsets: readonly Offset[];
  readonly end: Offset;
}

/** What all groups of a coordinator have together. */
export interface LeaseTotals {
  leasedRecords: number;
}

export class LeasedPartition {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly #totals: LeaseTotals;
  readonly #leases = new Map<number, Lease>();
  /** Generations whose record in the log is not as it should be. */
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

  /** Every record below it is acknowledged: the position that the group commits. */
  get floor(): Offset {
    let floor = this.#next;
    for (const { offsets } of this.#leases.values()) floor = Math.min(floor, offsets[0]!);
    return floor;
  }

  /** When the last live lease ends, by the monotonic clock; −Infinity without one. */
  heldUntilMs(now: Now): number {
    let until = -Infinity;
    for (const lease of this.#leases.values()) if (isHeld(lease, now)) until = Math.max(until, lease.untilMs);
    return until;
  }

  /** When the next lease ends or is free again; Infinity: not by itself. */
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
      if (first !== undefined) return isFree(first, now) ? [offerOf(first)] : [];
      return [{ kind: "new", from: this.#next, recordsMax: LIMITS.leasedPartitionRecordsMax }];
    }
    const offers = all.filter((lease) => isFree(lease, now)).map(offerOf);
    const recordsMax = LIMITS.leasedPartitionRecordsMax - this.#records;
    return recordsMax > 0 ? [...offers, { kind: "new", from: this.#next, recordsMax }] : offers;
  }

  /** Takes what was read of an offer. Null when nothing is left of it: the records are gone, or the leases were reset. */
  grant(offer: Offer, read: OfferRead, terms: LeaseTerms & { readonly secret: string }, now: Now): Lease | null {
    let attempt = 1;
    if (offer.kind === "new") {
      if (offer.from !== this.#next) return null;
      this.#next = read.end;
    } else {
      const old = this.#leases.get(offer.generation);
      if (old === undefined || isHeld(old, now)) return null;
      attempt = old.attempt + 1;
      this.#keep(old, old.offsets.filter((offset) => offset >= read.end));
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

  /** The worker was never told of this lease: it is free, and does not count as an attempt. */
  rollBack({ generation }: Lease, now: Now): void {
    const lease = this.#leases.get(generation);
    if (lease === undefined) return;
    lease.attempt -= 1;
    this.#return(lease, now, 0);
  }

  /** The lease of a worker, if it still has it. */
  claimed({ generation, secret }: LeaseClaim, now: Now): Lease | null {
    const lease = this.#leases.get(generation);
    return lease !== undefined && lease.secret === secret && isHeld(lease, now) ? lease : null;
  }

  /** These records are done. */
  acknowledge(lease: Lease, isDone: (offset: Offset) => boolean): void {
    this.#keep(lease, lease.offsets.filter((offset) => !isDone(offset)));
    if (this.#leases.has(lease.generation)) return;
    this.#finished = [...this.#finished, nameOf(lease)].slice(-LIMITS.finishedLeasesMax);
  }

  /** Whether its worker has acknowledged all of this lease, not long ago. It says so again when it has heard no answer. */
  isFinished(claim: LeaseClaim): boolean {
    return this.#finished.includes(nameOf(claim));
  }

  /** Records below `end` are in the dead-letter topic, or are gone. */
  bury(generation: number, end: Offset): void {
    const lease = this.#leases.get(generation);
    if (lease !== undefined) this.#keep(lease, lease.offsets.filter((offset) => offset >= end));
  }

  /** These records are given out again from a time on; the worker keeps the others. */
  giveBack(
    lease: Lease,
    isBack: (offset: Offset) => boolean,
    { delayMs, isDead }: { readonly delayMs: number; readonly isDead: boolean },
    now: Now,
  ): void {
    const back = lease.offsets.filter(isBack);
    if (back.length === 0) return;
    const attemptsMax = isDead ? lease.attempt : lease.attemptsMax;
    if (back.length === lease.offsets.length) {
      lease.attemptsMax = attemptsMax;
      return this.#return(lease, now, delayMs);
    }
    this.#keep(lease, lease.offsets.filter((offset) => !isBack(offset)));
    const untilMs = now.monotonicMs + delayMs;
    this.#add({ ...lease, offsets: back, attemptsMax, secret: "", isLive: false, untilMs, lengthMs: delayMs });
  }

  extend(lease: Lease, ms: number, now: Now): void {
    lease.untilMs = now.monotonicMs + ms;
    lease.lengthMs = ms;
    this.#changed.add(lease.generation);
  }

  /** Free again later; a restart may forget it. */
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
      state: isHeld(lease, now) ? "leased" : isSpent(lease) ? "dead" : "returned",
      untilMs: wallOf(lease.untilMs, now),
    }));
  }

  // -- The log ------------------------------------------------------------------------------------------------------

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  /** The records to append, in one batch: without a lease's record, `next` would say that its records are done. */
  takeChanges(group: string, now: Now): { readonly changed: ReadonlySet<number>; readonly records: LeaseRecord[] } {
    const changed = this.#changed;
    this.#changed = new Set();
    const place = { group, topic: this.topic, partition: this.partition };
    const state = { mode: this.#mode, generation: this.#generation, next: this.#next, finished: this.#finished };
    const records: LeaseRecord[] = [{ type: "leased partition", ...place, value: state }];
    for (const generation of changed) {
      if (generation === 0) continue;
      const lease = this.#leases.get(generation);
      records.push({ type: "lease", ...place, generation, value: lease === undefined ? null : storedOf(lease, now) });
    }
    return { changed, records };
  }

  /** The log was not told. */
  keepChanges(changed: ReadonlySet<number>): void {
    for (const generation of changed) this.#changed.add(generation);
  }

  /** What removes everything from the log. */
  tombstones(group: string): LeaseRecord[] {
    const place = { group, topic: this.topic, partition: this.partition };
    const generations = new Set([...this.#leases.keys(), ...this.#changed]);
    generations.delete(0);
    return [
      ...[...generations].map((generation): LeaseRecord => ({ type: "lease", ...place, generation, value: null })),
      { type: "leased partition", ...place, value: null },
    ];
  }

  restore(state: StoredLeasedPartition): void {
    this.#mode = state.mode;
    this.#generation = state.generation;
    this.#next = state.next;
    this.#finished = state.finished;
  }

  /** A live lease has what is left of its time, and never more than it was given: the clock may have been set. */
  restoreLease(generation: number, stored: StoredLease | null, now: Now): void {
    const known = this.#leases.get(generation);
    if (known !== undefined) this.#remove(known);
    if (stored === null) return;
    const leftMs = Math.min(Math.max(0, stored.untilMs - now.wallMs), stored.lengthMs);
    this.#insert({ ...stored, generation, untilMs: now.monotonicMs + leftMs });
  }

  /** Forgets everything, at the end of these leases. */
  clear(): void {
    for (const lease of [...this.#leases.values()]) this.#remove(lease);
    this.#changed.clear();
  }

  assertInvariants(): void {
    const seen = new Set<Offset>();
    for (const { generation, offsets } of this.#leases.values()) {
      assert(generation <= this.#generation, () => `Lease ${generation} is newer than ${this.#generation}`);
      assert(offsets.length > 0, () => `Lease ${generation} has no records`);
      for (const offset of offsets) {
        assert(offset < this.#next, () => `Offset ${offset} is leased and not below ${this.#next}`);
        assert(!seen.has(offset), () => `Offset ${offset} is in two leases`);
        seen.add(offset);
      }
    }
    assert(seen.size === this.#records, () => `${seen.size} records are leased, ${this.#records} were counted`);
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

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

  /** The lease has only these records from now on; none ends it. */
  #keep(lease: Lease, offsets: readonly Offset[]): void {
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

  #return(lease: Lease, now: Now, delayMs: number): void {
    lease.isLive = false;
    lease.secret = "";
    lease.untilMs = now.monotonicMs + delayMs;
    lease.lengthMs = delayMs;
    this.#changed.add(lease.generation);
  }

  #count(step: number): void {
    this.#records += step;
    this.#totals.leasedRecords += step;
  }
}

function nameOf({ generation, secret }: Lease | LeaseClaim): string {
  return `${generation}:${secret}`;
}

/** A worker has it. */
function isHeld({ isLive, untilMs }: Lease, now: Now): boolean {
  return isLive && untilMs > now.monotonicMs;
}

function isFree({ untilMs }: Lease, now: Now): boolean {
  return untilMs <= now.monotonicMs;
}

function isSpent({ attempt, attemptsMax }: Lease): boolean {
  return attemptsMax !== null && attempt >= attemptsMax;
}

function offerOf(lease: Lease): Offer {
  const { generation, offsets, attempt, attemptsMax } = lease;
  if (isSpent(lease)) return { kind: "dead", generation, offsets, attempt };
  const isLastAttempt = attempt > 0 && attemptsMax !== null && attempt + 1 >= attemptsMax;
  return { kind: "again", generation, offsets: isLastAttempt ? offsets.slice(0, 1) : offsets, isLastAttempt };
}

function storedOf({ generation: _, ...lease }: Lease, now: Now): StoredLease {
  return { ...lease, untilMs: wallOf(lease.untilMs, now) };
}

function wallOf(monotonicMs: number, now: Now): number {
  return Math.max(0, Math.round(now.wallMs + monotonicMs - now.monotonicMs));
}
