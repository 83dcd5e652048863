/** The leases of one partition, indexed by state, offset, due time and record key. */
import { assert } from "../../../base/assert.ts";
import type { Offset } from "../../../base/ids.ts";
import { IntrusiveHeap, OffsetSet } from "./lease_index.ts";
import type { StoredLease } from "./types.ts";

/**
 * - `held`: a worker has it until `untilMs`, or a transaction has pinned it.
 * - `delayed`: it becomes ready at `untilMs`.
 * - `ready`: it can be acquired.
 * - `blocked`: an earlier record with the same key is unfinished.
 * - `dead`: it has exhausted its attempts, and waits to be appended to the dead-letter topic.
 * - `parked`: it is dead, but the dead-letter topic rejected it. It no longer blocks later records.
 */
export type LeaseState = "held" | "delayed" | "ready" | "blocked" | "dead" | "parked";

/** `untilMs` uses the monotonic clock, so that wall-clock changes neither shorten nor extend a lease. */
export interface Lease extends StoredLease {
  readonly generation: number;
  readonly state: LeaseState;
  /** Incremented by every update. */
  readonly version: number;
}

type Entry = { -readonly [Field in keyof Lease]: Lease[Field] } & { orderSlot: number; stateSlot: number };

/** A stored reason is charged as one record per this many characters, which is about the memory of a lease. */
const REASON_CHARS_PER_RECORD = 128;

const firstOffset = ({ offsets }: Lease): Offset => offsets[0]!;
const dueMs = ({ pin, untilMs }: Lease): number => pin === undefined ? untilMs : Infinity;

export class LeaseTable {
  /** The number of records in each state. */
  readonly counts: Record<LeaseState, number> = { held: 0, delayed: 0, ready: 0, blocked: 0, dead: 0, parked: 0 };
  readonly #onCharge: (records: number) => void;
  readonly #leases = new Map<number, Entry>();
  readonly #offsets = new OffsetSet();
  /** Every lease that is not parked. */
  readonly #order = new IntrusiveHeap<"orderSlot", Entry>("orderSlot", firstOffset);
  /** The held and the delayed leases. */
  readonly #timers = new IntrusiveHeap<"stateSlot", Entry>("stateSlot", dueMs);
  readonly #pinned = new Set<Lease>();
  readonly #ready = new IntrusiveHeap<"stateSlot", Entry>("stateSlot", firstOffset);
  readonly #dead = new IntrusiveHeap<"stateSlot", Entry>("stateSlot", firstOffset);
  readonly #parked = new IntrusiveHeap<"stateSlot", Entry>("stateSlot", firstOffset);
  /** The leases of each key hash that are not parked, in offset order. Their offset ranges do not overlap. */
  readonly #keys = new Map<number, Entry[]>();
  #heldLeases = 0;
  #nowMs = -Infinity;

  /** `onCharge` receives every change in the table's size. */
  constructor(onCharge: (records: number) => void) {
    this.#onCharge = onCharge;
  }

  get records(): number {
    const { held, delayed, ready, blocked, dead, parked } = this.counts;
    return held + delayed + ready + blocked + dead + parked;
  }

  get heldLeases(): number {
    return this.#heldLeases;
  }

  /** The lease with the lowest offset, other than parked ones. */
  get first(): Lease | undefined {
    return this.#order.first;
  }

  /** The lowest offset in any lease, or Infinity. */
  get lowestOffset(): Offset {
    return Math.min(this.#order.first?.offsets[0] ?? Infinity, this.#parked.first?.offsets[0] ?? Infinity);
  }

  /** When `advance` will next change a lease's state, or Infinity. */
  get nextDueMs(): number {
    const { first } = this.#timers;
    return first === undefined ? Infinity : dueMs(first);
  }

  get pinned(): Iterable<Lease> {
    return this.#pinned;
  }

  get(generation: number): Lease | undefined {
    return this.#leases.get(generation);
  }

  values(): Iterable<Lease> {
    return this.#leases.values();
  }

  contains(offset: Offset): boolean {
    return this.#offsets.has(offset);
  }

  /** Returns up to `count` leases in a state, in offset order. */
  lowest(state: "ready" | "dead" | "parked", count: number): Lease[] {
    return this.#heapOf(state)!.lowest(count);
  }

  /** Returns the leases that have an offset below `offset`. */
  below(offset: Offset): Lease[] {
    return [...this.#order.below(offset), ...this.#parked.below(offset)];
  }

  /** The lease with the highest offsets of a key, or undefined if none of the key's records is unfinished. */
  lastOfKey(keyHash: number): Lease | undefined {
    return this.#keys.get(keyHash)?.at(-1);
  }

  /** Brings the states up to date. Call it before reading or changing the table. */
  advance(nowMs: number): void {
    this.#nowMs = Math.max(this.#nowMs, nowMs);
    while (this.nextDueMs <= this.#nowMs) this.#reclassify(this.#timers.first);
  }

  add(generation: number, stored: StoredLease): Lease {
    const { offsets, attempt, attemptsMax, secret, isLive, untilMs, lengthMs, keyHash, reason, pin } = stored;
    const fields = { offsets, attempt, attemptsMax, secret, isLive, untilMs, lengthMs, keyHash, reason, pin };
    const entry: Entry = { ...fields, generation, state: "ready", version: 0, orderSlot: 0, stateSlot: 0 };
    this.#leases.set(generation, entry);
    this.#offsets.toggle(offsets);
    this.#joinKey(entry);
    this.#link(entry, false);
    return entry;
  }

  /** `offsets` must not become empty. */
  update(lease: Lease, changes: Partial<Omit<StoredLease, "keyHash">>): void {
    const entry = lease as Entry;
    this.#unlink(entry);
    if (changes.offsets !== undefined) {
      this.#offsets.toggle(entry.offsets);
      this.#offsets.toggle(changes.offsets);
    }
    Object.assign(entry, changes);
    entry.version += 1;
    this.#link(entry, entry.state === "parked");
  }

  remove(lease: Lease): void {
    const entry = lease as Entry;
    this.#unlink(entry);
    this.#leases.delete(entry.generation);
    this.#offsets.toggle(entry.offsets);
    if (entry.state !== "parked") this.#leaveKey(entry);
  }

  /** Parks a dead lease, or makes a parked one dead again. */
  setParked(lease: Lease, isParked: boolean): void {
    const entry = lease as Entry;
    this.#unlink(entry);
    if (isParked) this.#leaveKey(entry);
    else this.#joinKey(entry);
    this.#link(entry, isParked);
  }

  assertInvariants(): void {
    const seen = new Set<Offset>();
    for (const entry of this.#leases.values()) {
      const { generation, offsets, state } = entry;
      assert(offsets.length > 0, () => `Lease ${generation} has no records`);
      assert(state === "parked" || state === this.#stateOf(entry), () => `Lease ${generation} is wrongly ${state}`);
      assert(offsets[0]! >= this.lowestOffset, () => `Lease ${generation} is below the lowest offset`);
      for (const offset of offsets) {
        assert(!seen.has(offset), () => `Offset ${offset} is in two leases`);
        assert(this.#offsets.has(offset), () => `Offset ${offset} is missing from the bitmap`);
        seen.add(offset);
      }
    }
    assert(seen.size === this.records, () => `Found ${seen.size} leased records, expected ${this.records}`);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #stateOf(entry: Entry): LeaseState {
    const isFuture = entry.untilMs > this.#nowMs;
    if (entry.pin !== undefined || (entry.isLive && isFuture)) return "held";
    if (entry.attemptsMax !== null && entry.attempt >= entry.attemptsMax) return "dead";
    if (entry.keyHash !== undefined && this.#keys.get(entry.keyHash)![0] !== entry) return "blocked";
    return isFuture ? "delayed" : "ready";
  }

  #heapOf(state: LeaseState): IntrusiveHeap<"stateSlot", Entry> | null {
    if (state === "held" || state === "delayed") return this.#timers;
    if (state === "blocked") return null;
    return state === "ready" ? this.#ready : state === "dead" ? this.#dead : this.#parked;
  }

  #link(entry: Entry, isParked: boolean): void {
    entry.state = isParked ? "parked" : this.#stateOf(entry);
    if (!isParked) this.#order.add(entry);
    this.#heapOf(entry.state)?.add(entry);
    if (entry.pin !== undefined) this.#pinned.add(entry);
    this.#count(entry, 1);
  }

  #unlink(entry: Entry): void {
    if (entry.state !== "parked") this.#order.remove(entry);
    this.#heapOf(entry.state)?.remove(entry);
    if (entry.pin !== undefined) this.#pinned.delete(entry);
    this.#count(entry, -1);
  }

  #reclassify(entry: Entry | undefined): void {
    if (entry === undefined) return;
    this.#unlink(entry);
    this.#link(entry, false);
  }

  #count({ state, offsets, reason = "" }: Entry, sign: 1 | -1): void {
    this.counts[state] += sign * offsets.length;
    if (state === "held") this.#heldLeases += sign;
    this.#onCharge(sign * (offsets.length + Math.floor(reason.length / REASON_CHARS_PER_RECORD)));
  }

  #joinKey(entry: Entry): void {
    if (entry.keyHash === undefined) return;
    const queue = this.#keys.get(entry.keyHash);
    if (queue === undefined) return void this.#keys.set(entry.keyHash, [entry]);
    const at = queue.findLastIndex((other) => firstOffset(other) < firstOffset(entry)) + 1;
    queue.splice(at, 0, entry);
    if (at === 0) this.#reclassify(queue[1]);
  }

  #leaveKey(entry: Entry): void {
    if (entry.keyHash === undefined) return;
    const queue = this.#keys.get(entry.keyHash)!;
    queue.splice(queue.indexOf(entry), 1);
    if (queue.length === 0) this.#keys.delete(entry.keyHash);
    else this.#reclassify(queue[0]);
  }
}
