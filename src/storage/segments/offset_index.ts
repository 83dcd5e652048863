/**
 * A segment's offset index: a sparse map from offsets to byte positions.
 *
 * Layout of `.index` (Kafka's, big-endian), entries of 8 bytes, strictly increasing in both fields:
 *
 *   0  relativeOffset u32   last offset of a batch, minus the segment's base offset
 *   4  position u32         where that batch starts in the `.log` file
 *
 * As in Kafka (LogSegment.append), a batch gets an entry if it starts more than `index.interval.bytes` after the last
 * indexed batch. A segment's first batch is never indexed, and a lookup below the first entry scans from position 0.
 *
 * The index is derived from the `.log` file. `decode` rejects a structurally invalid index. The reader detects a
 * plausible but wrong entry by checking the batch at the indexed position.
 */
import type { Offset } from "../../base/ids.ts";
import { assert } from "../../base/assert.ts";

export const OFFSET_INDEX_ENTRY_BYTES = 8;

/** An index entry: the last offset and the start position of a batch. */
export interface IndexPosition {
  readonly lastOffset: Offset;
  readonly position: number;
}

export class OffsetIndex {
  readonly baseOffset: Offset;
  /** Pairs (relative offset, position); grows by doubling. */
  #entries = new Uint32Array(16);
  #count = 0;

  constructor(baseOffset: Offset) {
    this.baseOffset = baseOffset;
  }

  get count(): number {
    return this.#count;
  }

  /** The last entry, or null. */
  last(): IndexPosition | null {
    return this.#count === 0 ? null : this.#entryAt(this.#count - 1);
  }

  /** Returns the entry at a zero-based index. */
  at(entry: number): IndexPosition {
    assert(entry < this.#count, () => `index entry ${entry} is out of range: the index has ${this.#count} entries`);
    return this.#entryAt(entry);
  }

  append(lastOffset: Offset, position: number): void {
    const last = this.last();
    assert(
      last === null || (lastOffset > last.lastOffset && position > last.position),
      () => `index entry ${lastOffset}@${position} must follow ${last?.lastOffset}@${last?.position}`,
    );
    if (this.#count * 2 === this.#entries.length) {
      const grown = new Uint32Array(this.#entries.length * 2);
      grown.set(this.#entries);
      this.#entries = grown;
    }
    this.#entries[this.#count * 2] = lastOffset - this.baseOffset;
    this.#entries[this.#count * 2 + 1] = position;
    this.#count += 1;
  }

  /** Returns the entry with the greatest offset ≤ `offset`, or null if the scan must start at position 0. */
  lookup(offset: Offset): IndexPosition | null {
    const relative = offset - this.baseOffset;
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#entries[middle * 2]! <= relative) low = middle + 1;
      else high = middle;
    }
    return low === 0 ? null : this.#entryAt(low - 1);
  }

  /** All entries in order. */
  entries(): IndexPosition[] {
    return Array.from({ length: this.#count }, (_, entry) => this.#entryAt(entry));
  }

  /** Drops the entries of batches that start at `position` or later. */
  truncateFrom(position: number): void {
    while (this.#count > 0 && this.#entries[this.#count * 2 - 1]! >= position) this.#count -= 1;
  }

  /** Encodes the entries from index `from` on. */
  encode(from = 0): Uint8Array {
    const bytes = new Uint8Array((this.#count - from) * OFFSET_INDEX_ENTRY_BYTES);
    const view = new DataView(bytes.buffer);
    for (let entry = from, at = 0; entry < this.#count; entry += 1, at += OFFSET_INDEX_ENTRY_BYTES) {
      view.setUint32(at, this.#entries[entry * 2]!);
      view.setUint32(at + 4, this.#entries[entry * 2 + 1]!);
    }
    return bytes;
  }

  /**
   * Decodes the index of a segment of `segmentBytes`. Returns null if an entry is torn, a field does not increase, or a
   * position is beyond the segment.
   */
  static decode(baseOffset: Offset, bytes: Uint8Array, segmentBytes: number): OffsetIndex | null {
    if (bytes.length % OFFSET_INDEX_ENTRY_BYTES !== 0) return null;
    const index = new OffsetIndex(baseOffset);
    const count = bytes.length / OFFSET_INDEX_ENTRY_BYTES;
    index.#entries = new Uint32Array(Math.max(16, count * 2));
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    let previousOffset = -1;
    let previousPosition = 0;
    for (let entry = 0; entry < count; entry += 1) {
      const relativeOffset = view.getUint32(entry * 8);
      const position = view.getUint32(entry * 8 + 4);
      if (relativeOffset <= previousOffset || position <= previousPosition || position >= segmentBytes) return null;
      index.#entries[entry * 2] = previousOffset = relativeOffset;
      index.#entries[entry * 2 + 1] = previousPosition = position;
    }
    index.#count = count;
    return index;
  }

  #entryAt(entry: number): IndexPosition {
    return {
      lastOffset: this.baseOffset + this.#entries[entry * 2]!,
      position: this.#entries[entry * 2 + 1]!,
    };
  }
}
