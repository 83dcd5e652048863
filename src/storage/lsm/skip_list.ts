/**
 * The sorted map of a memtable: a skip list in an arena of 32-bit words, with no per-entry objects. It supports one
 * writer interleaved with any number of readers. Iterators never block the writer, because linked nodes are never moved
 * or removed.
 *
 * An arena position is a word index, and 0 means null. Keys are stored as big-endian words with the top bit flipped and
 * the last word zero-padded. Two keys can thus be compared as signed words, four bytes at a time, and then by length.
 *
 *   node       … next at level 1, next at level 0 | keyBytes, newest version, key words …   (addressed at keyBytes)
 *   version    sequence (relative to the base), timestamp high, timestamp low, valueBytes (−1: tombstone),
 *              older version, value bytes …
 *
 * Each key has one node with a chain of versions. A write unlinks the previous version unless a live snapshot can see
 * it.
 */
import { assert } from "../../base/assert.ts";
import type { EntryCursor } from "./cursor.ts";
import type { LiveSnapshots } from "./live_snapshots.ts";

/** Levels are 0 … 15. */
export const LEVELS_MAX = 16;

/** A cursor over a skip list. It starts before the first entry and never blocks the writer. */
export class SkipListCursor implements EntryCursor {
  readonly #list: SkipList;
  #node = 0;
  #version = 0;
  key: Uint8Array | null = null;

  constructor(list: SkipList) {
    this.#list = list;
  }

  get sequence(): number {
    return this.#list.sequenceOf(this.#version);
  }

  get timestamp(): number {
    return this.#list.timestampOf(this.#version);
  }

  value(): Uint8Array | null {
    return this.#list.valueOf(this.#version);
  }

  seek(key: Uint8Array | null): void {
    this.#moveTo(key === null ? this.#list.first() : this.#list.seek(key));
  }

  seekBefore(key: Uint8Array | null): void {
    this.#moveTo(key === null ? this.#list.last() : this.#list.seekBefore(key));
  }

  next(): void {
    if (!this.#hasOlder()) this.#moveTo(this.#list.next(this.#node));
  }

  prev(): void {
    if (!this.#hasOlder()) this.#moveTo(this.#list.seekBefore(this.key!));
  }

  #hasOlder(): boolean {
    const older = this.#list.olderThan(this.#version);
    if (older !== 0) this.#version = older;
    return older !== 0;
  }

  #moveTo(node: number): void {
    this.#node = node;
    this.key = node === 0 ? null : this.#list.keyOf(node);
    this.#version = node === 0 ? 0 : this.#list.versionAt(node, Number.MAX_SAFE_INTEGER);
  }
}

const NODE_VERSION = 1;
const NODE_KEY = 2;
const NODE_WORDS = 2;
const VERSION_TIME_HIGH = 1;
const VERSION_TIME_LOW = 2;
const VERSION_VALUE_BYTES = 3;
const VERSION_OLDER = 4;
const VERSION_WORDS = 5;
/** The sentinel head node. Its tower of next pointers precedes it in the arena. */
const HEAD = LEVELS_MAX + 1;
const FIRST_FREE = HEAD + NODE_WORDS;
const TOP_BIT = 0x8000_0000;
const TWO_POW_32 = 4_294_967_296;
/** The overhead accounted per entry, in addition to its key and value. */
const ACCOUNTED_ENTRY_BYTES = 17;
/** Up to this size, copying in a loop is faster than calling `set`. */
const LOOP_COPY_BYTES_MAX = 48;

export class SkipList {
  #words: Int32Array;
  #bytes: Uint8Array;
  #free = FIRST_FREE;
  #count = 0;
  #accountedBytes = 0;
  #top = 0;
  /** Sequence numbers are stored relative to this base. */
  readonly #sequenceBase: number;
  readonly #levels = new XorShift();
  readonly #snapshots: LiveSnapshots | null;
  /** The search key, encoded as words. */
  #key = new Int32Array(64);
  #keyBytes = 0;
  /** The predecessor of the search key at each level. */
  readonly #path = new Int32Array(LEVELS_MAX).fill(HEAD);
  /** The last node at each level. Appending a key larger than all others needs no search. */
  readonly #tail = new Int32Array(LEVELS_MAX).fill(HEAD);

  /** `arenaBytes` is the initial arena size. The arena doubles when it is full. */
  constructor(arenaBytes: number, sequenceBase = 0, snapshots: LiveSnapshots | null = null) {
    const words = Math.max(FIRST_FREE + 64, Math.ceil(arenaBytes / 4));
    this.#words = new Int32Array(words);
    this.#bytes = new Uint8Array(this.#words.buffer);
    this.#sequenceBase = sequenceBase;
    this.#snapshots = snapshots;
  }

  /** The number of distinct keys, including deleted ones. */
  get count(): number {
    return this.#count;
  }

  /** The size of all keys and values, plus 17 bytes per entry. */
  get accountedBytes(): number {
    return this.#accountedBytes;
  }

  /** The number of arena bytes in use. */
  get arenaBytes(): number {
    return this.#free * 4;
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  /** Copies the entry into the list and returns the change in accounted size. Sequence numbers must increase. */
  put(key: Uint8Array, value: Uint8Array, timestamp: number, sequence: number): number {
    this.#loadKey(key, 0, key.length);
    return this.#write(value, 0, value.length, timestamp, sequence);
  }

  delete(key: Uint8Array, timestamp: number, sequence: number): number {
    this.#loadKey(key, 0, key.length);
    return this.#write(key, 0, -1, timestamp, sequence);
  }

  /** Like `put`, for a key and value that are adjacent in `bytes`. A `valueBytes` of −1 means a tombstone. */
  write(
    bytes: Uint8Array,
    keyAt: number,
    keyBytes: number,
    valueBytes: number,
    timestamp: number,
    sequence: number,
  ): number {
    this.#loadKey(bytes, keyAt, keyBytes);
    return this.#write(bytes, keyAt + keyBytes, valueBytes, timestamp, sequence);
  }

  #write(bytes: Uint8Array, valueAt: number, valueBytes: number, timestamp: number, sequence: number): number {
    const storedBytes = valueBytes > 0 ? valueBytes : 0;
    const keyWords = (this.#keyBytes + 3) >>> 2;
    this.#reserve(LEVELS_MAX + NODE_WORDS + keyWords + VERSION_WORDS + ((storedBytes + 3) >>> 2));
    const node = this.#findForWrite();
    let change: number;
    if (node === 0) {
      const added = this.#addNode(keyWords);
      this.#words[added + NODE_VERSION] = this.#addVersion(bytes, valueAt, valueBytes, timestamp, sequence, 0);
      this.#link(added);
      this.#count += 1;
      change = this.#keyBytes + storedBytes + ACCOUNTED_ENTRY_BYTES;
    } else {
      const before = this.#words[node + NODE_VERSION]!;
      assert(sequence > this.sequenceOf(before), "Sequence numbers of a key must increase");
      const isVisible = this.#snapshots !== null &&
        this.#snapshots.hasSnapshotBetween(this.sequenceOf(before), sequence);
      const older = isVisible ? before : this.#words[before + VERSION_OLDER]!;
      // A single store publishes the new version, so a reader sees either the old or the new version in full.
      this.#words[node + NODE_VERSION] = this.#addVersion(bytes, valueAt, valueBytes, timestamp, sequence, older);
      change = storedBytes - Math.max(0, this.#words[before + VERSION_VALUE_BYTES]!);
    }
    this.#accountedBytes += change;
    return change;
  }

  /** Allocates an unlinked node for the search key, with a random level that is left in `#nodeLevel`. */
  #addNode(keyWords: number): number {
    const level = this.#levels.level();
    const words = this.#words;
    const node = this.#free + level + 1;
    words[node] = this.#keyBytes;
    for (let word = 0; word < keyWords; word++) words[node + NODE_KEY + word] = this.#key[word]!;
    this.#free = node + NODE_WORDS + keyWords;
    this.#nodeLevel = level;
    return node;
  }

  #nodeLevel = 0;

  #link(node: number): void {
    const words = this.#words;
    const level = this.#nodeLevel;
    if (level > this.#top) {
      for (let above = this.#top + 1; above <= level; above++) this.#path[above] = HEAD;
      this.#top = level;
    }
    for (let at = 0; at <= level; at++) {
      const before = this.#path[at]!;
      const next = words[before - 1 - at]!;
      words[node - 1 - at] = next;
      words[before - 1 - at] = node;
      if (next === 0) this.#tail[at] = node;
    }
  }

  #addVersion(
    bytes: Uint8Array,
    valueAt: number,
    valueBytes: number,
    timestamp: number,
    sequence: number,
    older: number,
  ): number {
    const words = this.#words;
    const version = this.#free;
    words[version] = sequence - this.#sequenceBase;
    words[version + VERSION_TIME_HIGH] = timestamp / TWO_POW_32;
    words[version + VERSION_TIME_LOW] = timestamp >>> 0;
    words[version + VERSION_VALUE_BYTES] = valueBytes;
    words[version + VERSION_OLDER] = older;
    const storedBytes = valueBytes > 0 ? valueBytes : 0;
    const to = (version + VERSION_WORDS) * 4;
    if (storedBytes <= LOOP_COPY_BYTES_MAX) {
      const target = this.#bytes;
      for (let at = 0; at < storedBytes; at++) target[to + at] = bytes[valueAt + at]!;
    } else this.#bytes.set(bytes.subarray(valueAt, valueAt + storedBytes), to);
    this.#free = version + VERSION_WORDS + ((storedBytes + 3) >>> 2);
    return version;
  }

  /** Grows the arena before anything is linked. Existing positions stay valid. */
  #reserve(words: number): void {
    const needed = this.#free + words;
    if (needed <= this.#words.length) return;
    const larger = new Int32Array(Math.max(needed, 2 * this.#words.length));
    larger.set(this.#words.subarray(0, this.#free));
    this.#words = larger;
    this.#bytes = new Uint8Array(larger.buffer);
  }

  // -- Lookups ------------------------------------------------------------------------------------------------------

  /** Returns the version of `key` that is visible at `sequence`, which may be a tombstone, or 0. */
  find(key: Uint8Array, sequence: number): number {
    this.#loadKey(key, 0, key.length);
    const words = this.#words;
    let node = HEAD;
    let passed = 0;
    for (let level = this.#top; level >= 0; level--) {
      let next = words[node - 1 - level]!;
      while (next !== 0 && next !== passed) {
        const order = this.#compare(next);
        if (order === 0) return this.versionAt(next, sequence);
        if (order > 0) break;
        node = next;
        next = words[node - 1 - level]!;
      }
      passed = next;
    }
    return 0;
  }

  /** Returns null for an unknown key. For a deleted key, `value` is null and `timestamp` is the time of deletion. */
  get(key: Uint8Array, sequence = Number.MAX_SAFE_INTEGER): { value: Uint8Array | null; timestamp: number } | null {
    const version = this.find(key, sequence);
    return version === 0 ? null : { value: this.valueOf(version), timestamp: this.timestampOf(version) };
  }

  /** Returns the first node, or 0. */
  first(): number {
    return this.#words[HEAD - 1]!;
  }

  last(): number {
    return this.#tail[0]! === HEAD ? 0 : this.#tail[0]!;
  }

  /** Returns the next node, or 0. */
  next(node: number): number {
    return this.#words[node - 1]!;
  }

  /** Returns the first node at or after `key`, or 0. */
  seek(key: Uint8Array): number {
    this.#loadKey(key, 0, key.length);
    return this.#words[this.#lastBefore() - 1]!;
  }

  /** Returns the last node before `key`, or 0. */
  seekBefore(key: Uint8Array): number {
    this.#loadKey(key, 0, key.length);
    const node = this.#lastBefore();
    return node === HEAD ? 0 : node;
  }

  /** Returns a copy of the node's key. */
  keyOf(node: number): Uint8Array {
    const words = this.#words;
    const keyBytes = words[node]!;
    const key = new Uint8Array(keyBytes);
    for (let at = 0, word = node + NODE_KEY; at < keyBytes; word++) {
      const bits = words[word]! ^ TOP_BIT;
      for (let shift = 24; shift >= 0 && at < keyBytes; shift -= 8) key[at++] = bits >>> shift;
    }
    return key;
  }

  /** Returns the newest version of a node that is visible at `sequence`, or 0. */
  versionAt(node: number, sequence: number): number {
    let version = this.#words[node + NODE_VERSION]!;
    while (version !== 0 && this.sequenceOf(version) > sequence) version = this.#words[version + VERSION_OLDER]!;
    return version;
  }

  /** Returns the next older version, or 0. */
  olderThan(version: number): number {
    return this.#words[version + VERSION_OLDER]!;
  }

  sequenceOf(version: number): number {
    return this.#sequenceBase + (this.#words[version]! >>> 0);
  }

  timestampOf(version: number): number {
    return this.#words[version + VERSION_TIME_HIGH]! * TWO_POW_32 + (this.#words[version + VERSION_TIME_LOW]! >>> 0);
  }

  /** Returns a copy of the value, or null for a tombstone. */
  valueOf(version: number): Uint8Array | null {
    const valueBytes = this.#words[version + VERSION_VALUE_BYTES]!;
    if (valueBytes < 0) return null;
    const from = (version + VERSION_WORDS) * 4;
    return this.#bytes.slice(from, from + valueBytes);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #loadKey(bytes: Uint8Array, from: number, keyBytes: number): void {
    const wordCount = (keyBytes + 3) >>> 2;
    if (wordCount > this.#key.length) this.#key = new Int32Array(2 * wordCount);
    const key = this.#key;
    const fullWords = keyBytes >>> 2;
    let at = from;
    for (let word = 0; word < fullWords; word++, at += 4) {
      key[word] = ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) ^ TOP_BIT;
    }
    if (fullWords < wordCount) {
      let bits = 0;
      const end = from + keyBytes;
      for (let shift = 24; at < end; at++, shift -= 8) bits |= bytes[at]! << shift;
      key[fullWords] = bits ^ TOP_BIT;
    }
    this.#keyBytes = keyBytes;
  }

  /** Returns a negative number if the node's key sorts before the search key. */
  #compare(node: number): number {
    const words = this.#words;
    const key = this.#key;
    const nodeBytes = words[node]!;
    const keyBytes = this.#keyBytes;
    const common = ((nodeBytes < keyBytes ? nodeBytes : keyBytes) + 3) >>> 2;
    for (let word = 0; word < common; word++) {
      const nodeWord = words[node + NODE_KEY + word]!;
      const keyWord = key[word]!;
      if (nodeWord !== keyWord) return nodeWord < keyWord ? -1 : 1;
    }
    return nodeBytes - keyBytes;
  }

  /** Returns the node of the search key. If there is none, returns 0 and leaves the insertion point in `#path`. */
  #findForWrite(): number {
    const last = this.#tail[0]!;
    if (last !== HEAD) {
      const order = this.#compare(last);
      if (order < 0) {
        for (let level = this.#top; level >= 0; level--) this.#path[level] = this.#tail[level]!;
        return 0;
      }
      if (order === 0) return last;
    }
    const next = this.#words[this.#lastBefore() - 1]!;
    return next !== 0 && this.#compare(next) === 0 ? next : 0;
  }

  /** Returns the last node before the search key, and records the search path in `#path`. */
  #lastBefore(): number {
    const words = this.#words;
    const path = this.#path;
    let node = HEAD;
    let passed = 0;
    for (let level = this.#top; level >= 0; level--) {
      let next = words[node - 1 - level]!;
      while (next !== 0 && next !== passed && this.#compare(next) < 0) {
        node = next;
        next = words[node - 1 - level]!;
      }
      passed = next;
      path[level] = node;
    }
    return node;
  }
}

/**
 * XorShift64 (Marsaglia: left 13, right 7, left 17) on two 32-bit halves, which takes 22 ns per step compared with 337
 * ns for a BigInt. It picks the levels of skip list nodes. It is deterministic and uses no platform randomness.
 */

/** floor(65535 / 4), compared with the low 16 bits of the state: one node in four is promoted. */
const PROMOTION_BELOW = 16_383;

export class XorShift {
  #high: number;
  #low: number;

  constructor(seedLow = 1, seedHigh = 0) {
    this.#low = seedLow | 0;
    this.#high = seedHigh | 0;
  }

  /** The state, for tests. */
  get state(): bigint {
    return (BigInt(this.#high >>> 0) << 32n) | BigInt(this.#low >>> 0);
  }

  step(): void {
    let high = this.#high;
    let low = this.#low;
    high ^= (high << 13) | (low >>> 19);
    low ^= low << 13;
    low ^= (low >>> 7) | (high << 25);
    high ^= high >>> 7;
    high ^= (high << 17) | (low >>> 15);
    low ^= low << 17;
    this.#high = high;
    this.#low = low;
  }

  /** Returns the level of the next node. Takes one step, plus one for each promotion. */
  level(): number {
    let level = 0;
    this.step();
    while (level < LEVELS_MAX - 1 && (this.#low & 0xffff) < PROMOTION_BELOW) {
      level += 1;
      this.step();
    }
    return level;
  }
}
