/**
 * Maps each key of the dirty section to its latest offset, in bounded memory.
 *
 * Kafka stores a 128-bit hash of each key and treats keys with equal hashes as equal. A collision loses a record, and a
 * client that chooses keys can construct MD5 collisions. This map stores and compares full keys, so a record is never
 * dropped because of a different key. An entry costs the key's length instead of 16 bytes, and keys that do not fit are
 * left for the next pass. The hash only selects the table slot, and is seeded to prevent hash flooding.
 */
import { halfSipHash, type HashSeed } from "../../bytes/half_sip_hash.ts";
import type { Offset } from "../../base/ids.ts";

export interface OffsetMapLimits {
  readonly keysMax: number;
  /** The limit on total key bytes. Must be at least the size of the largest key. */
  readonly bytesMax: number;
  /**
   * An offset range in which one bit per record marks it as superseded. This saves a second lookup of those records.
   */
  readonly marked?: { readonly from: Offset; readonly count: number };
}

const SLOTS_MIN = 1_024;
const BYTES_MIN = 64 * 1_024;

/** The fields of one entry are adjacent, so that a lookup touches only three memory locations. */
const ENTRY = { hash: 0, keyStart: 1, offsetLow: 2, offsetHigh: 3, numbers: 4 } as const;
const TWO_POW_32 = 4_294_967_296;

export class OffsetMap {
  readonly #limits: OffsetMapLimits;
  readonly #seed: HashSeed;
  readonly #markedFrom: Offset;
  readonly #supersededBits: Uint8Array;
  #count = 0;
  /** Each slot holds an entry index + 1, or 0 if it is free. Open addressing, at most half full. */
  #slots = new Uint32Array(SLOTS_MIN);
  /** Has one extra entry, because a key ends where the next entry's key starts. */
  #entries = entriesFor(SLOTS_MIN);
  #keys = new Uint8Array(BYTES_MIN);

  constructor(limits: OffsetMapLimits, seed: HashSeed) {
    this.#limits = limits;
    this.#seed = seed;
    this.#markedFrom = limits.marked?.from ?? 0;
    this.#supersededBits = new Uint8Array(Math.ceil((limits.marked?.count ?? 0) / 8));
  }

  get size(): number {
    return this.#count;
  }

  /**
   * Records `offset` as the latest for the key `bytes[start, end)`. Offsets must ascend. Returns false if the map is
   * full.
   */
  put(bytes: Uint8Array, start: number, end: number, offset: Offset): boolean {
    const hash = halfSipHash(bytes, start, end, this.#seed);
    const slot = this.#find(hash, bytes, start, end);
    const known = this.#slots[slot]! - 1;
    if (known >= 0) {
      const bit = this.#bitOf(this.#offsetOf(known));
      if (bit >= 0) this.#supersededBits[bit >> 3]! |= 1 << (bit & 7);
      this.#setOffset(known, offset);
      return true;
    }
    const entry = this.#count;
    const keyStart = this.#entries[entry * ENTRY.numbers + ENTRY.keyStart]!;
    const keyEnd = keyStart + end - start;
    if (entry >= this.#limits.keysMax || keyEnd > this.#limits.bytesMax) return false;
    this.#reserveBytes(keyEnd);
    for (let from = start, to = keyStart; from < end; from += 1, to += 1) this.#keys[to] = bytes[from]!;
    this.#entries[entry * ENTRY.numbers + ENTRY.hash] = hash;
    this.#setOffset(entry, offset);
    this.#count += 1;
    this.#entries[this.#count * ENTRY.numbers + ENTRY.keyStart] = keyEnd;
    this.#slots[slot] = this.#count;
    if (this.#count * 2 >= this.#slots.length) this.#grow();
    return true;
  }

  /** Returns the latest offset of a key, or -1 if the key is not in the map. */
  get(bytes: Uint8Array, start: number, end: number): Offset {
    const entry = this.#slots[this.#find(halfSipHash(bytes, start, end, this.#seed), bytes, start, end)]! - 1;
    return entry < 0 ? -1 : this.#offsetOf(entry);
  }

  /** Whether a later record has the same key. A record in the marked range that was never put is not superseded. */
  isSuperseded(bytes: Uint8Array, start: number, end: number, offset: Offset): boolean {
    const bit = this.#bitOf(offset);
    return bit < 0 ? this.get(bytes, start, end) > offset : (this.#supersededBits[bit >> 3]! & (1 << (bit & 7))) !== 0;
  }

  /** Returns a negative number if the offset is outside the marked range. */
  #bitOf(offset: Offset): number {
    const bit = offset - this.#markedFrom;
    return bit < this.#supersededBits.length * 8 ? bit : -1;
  }

  #offsetOf(entry: number): Offset {
    const at = entry * ENTRY.numbers;
    return this.#entries[at + ENTRY.offsetHigh]! * TWO_POW_32 + this.#entries[at + ENTRY.offsetLow]!;
  }

  #setOffset(entry: number, offset: Offset): void {
    const at = entry * ENTRY.numbers;
    this.#entries[at + ENTRY.offsetLow] = offset;
    this.#entries[at + ENTRY.offsetHigh] = offset / TWO_POW_32;
  }

  /** Returns the slot that holds the key, or the free slot in which to insert it. */
  #find(hash: number, bytes: Uint8Array, start: number, end: number): number {
    const slots = this.#slots;
    const entries = this.#entries;
    const mask = slots.length - 1;
    let slot = hash & mask;
    for (;; slot = (slot + 1) & mask) {
      const entry = slots[slot]! - 1;
      if (entry < 0) return slot;
      if (entries[entry * ENTRY.numbers + ENTRY.hash] === hash && this.#isKey(entry, bytes, start, end)) return slot;
    }
  }

  #isKey(entry: number, bytes: Uint8Array, start: number, end: number): boolean {
    const at = entry * ENTRY.numbers + ENTRY.keyStart;
    const keyStart = this.#entries[at]!;
    if (this.#entries[at + ENTRY.numbers]! - keyStart !== end - start) return false;
    const keys = this.#keys;
    for (let from = start, to = keyStart; from < end; from += 1, to += 1) if (keys[to] !== bytes[from]) return false;
    return true;
  }

  #reserveBytes(bytes: number): void {
    if (bytes <= this.#keys.length) return;
    const grown = new Uint8Array(Math.min(this.#limits.bytesMax, Math.max(bytes, this.#keys.length * 2)));
    grown.set(this.#keys);
    this.#keys = grown;
  }

  #grow(): void {
    const slots = new Uint32Array(this.#slots.length * 2);
    const entries = entriesFor(slots.length);
    entries.set(this.#entries);
    for (let entry = 0; entry < this.#count; entry += 1) {
      let slot = entries[entry * ENTRY.numbers + ENTRY.hash]! & (slots.length - 1);
      while (slots[slot] !== 0) slot = (slot + 1) & (slots.length - 1);
      slots[slot] = entry + 1;
    }
    this.#entries = entries;
    this.#slots = slots;
  }
}

/** Allocates the entries for a table that has twice as many slots as entries. */
function entriesFor(slots: number): Uint32Array<ArrayBuffer> {
  return new Uint32Array((slots / 2 + 1) * ENTRY.numbers);
}
