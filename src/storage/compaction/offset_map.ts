/**
 * The newest offset of each key of the part that is being compacted, in bounded memory.
 *
 * Kafka keeps a 128-bit hash of each key and takes two keys with the same hash for one: a record is lost then, and with
 * MD5 whoever chooses the keys can make that happen. Here the keys themselves are kept and compared, so that no record is
 * ever dropped for another key's sake. That costs a key's bytes in place of 16; keys that do not fit are left for the
 * next pass. The hash, which only finds the place in the table, has a seed of its own, so that nobody can prepare keys
 * that collide.
 */
import { halfSipHash, type HashSeed } from "../../bytes/half_sip_hash.ts";
import type { Offset } from "../../base/ids.ts";

/** The limits of a map. */
export interface KeyMapBounds {
  readonly keysMax: number;
  /** Of the keys themselves; at least the largest key. */
  readonly bytesMax: number;
  /** Of the records at these offsets a bit each says whether they are superseded. That saves their second look-up. */
  readonly marked?: { readonly from: Offset; readonly count: number };
}

const SLOTS_MIN = 1_024;
const BYTES_MIN = 64 * 1_024;

/** Numbers of one entry, side by side: looking a key up costs the wait for three places in memory. */
const ENTRY = { hash: 0, keyStart: 1, offsetLow: 2, offsetHigh: 3, numbers: 4 } as const;
const TWO_POW_32 = 4_294_967_296;

export class OffsetMap {
  readonly #bounds: KeyMapBounds;
  readonly #seed: HashSeed;
  readonly #markedFrom: Offset;
  readonly #supersededBits: Uint8Array;
  #count = 0;
  /** Entry number + 1, or 0; open addressing, at most half full. */
  #slots = new Uint32Array(SLOTS_MIN);
  /** One more than there are entries: a key ends where the next one begins. */
  #entries = entriesFor(SLOTS_MIN);
  #keys = new Uint8Array(BYTES_MIN);

  constructor(bounds: KeyMapBounds, seed: HashSeed) {
    this.#bounds = bounds;
    this.#seed = seed;
    this.#markedFrom = bounds.marked?.from ?? 0;
    this.#supersededBits = new Uint8Array(Math.ceil((bounds.marked?.count ?? 0) / 8));
  }

  get size(): number {
    return this.#count;
  }

  /** Notes that the key bytes [start, end) have a record at `offset`; offsets come ascending. False: there is no room. */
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
    if (entry >= this.#bounds.keysMax || keyEnd > this.#bounds.bytesMax) return false;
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

  /** The newest offset of a key, −1 when it is not here. */
  get(bytes: Uint8Array, start: number, end: number): Offset {
    const entry = this.#slots[this.#find(halfSipHash(bytes, start, end, this.#seed), bytes, start, end)]! - 1;
    return entry < 0 ? -1 : this.#offsetOf(entry);
  }

  /** Whether the key of the record at `offset` has a newer record. A marked record that was never put counts as the newest. */
  isSuperseded(bytes: Uint8Array, start: number, end: number, offset: Offset): boolean {
    const bit = this.#bitOf(offset);
    return bit < 0 ? this.get(bytes, start, end) > offset : (this.#supersededBits[bit >> 3]! & (1 << (bit & 7))) !== 0;
  }

  /** Negative: the offset has no bit. */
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

  /** The slot that holds the key, or the free one where it belongs. */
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
    const grown = new Uint8Array(Math.min(this.#bounds.bytesMax, Math.max(bytes, this.#keys.length * 2)));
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

/** Twice as many slots as entries. */
function entriesFor(slots: number): Uint32Array<ArrayBuffer> {
  return new Uint32Array((slots / 2 + 1) * ENTRY.numbers);
}
