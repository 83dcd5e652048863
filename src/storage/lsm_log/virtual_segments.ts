/** Tracks the virtual segments of an open log in a store, and rolls them as batches are appended. */
import { assert } from "../../base/assert.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { LogSettings } from "../partition_log.ts";
import { shouldRoll } from "../roll_policy.ts";
import type { WriteBatch } from "../write_batch.ts";
import type { PartitionKeys } from "./partition_keys.ts";
import { encodeTimeEntry } from "./time_index.ts";

/** The progress of the active segment's time index. */
export interface TimeIndexProgress {
  /** The timestamp of the last entry, or −1 if there is none. */
  readonly timestamp: TimestampMs;
  /** The bytes appended since the last entry. */
  readonly bytesSinceEntry: number;
}

/**
 * Invariant: each segment starts at the end offset of the previous one, and the active segment ends at `writtenOffset`.
 * The arrays are replaced rather than mutated, so readers see a consistent state.
 */
export class VirtualSegments {
  sealed: readonly VirtualSegment[];
  /** The segment that receives appends. Compaction and retention never modify it. */
  active: VirtualSegment;
  timeIndexProgress: TimeIndexProgress = { timestamp: -1, bytesSinceEntry: 0 };

  constructor(sealed: readonly VirtualSegment[], active: VirtualSegment) {
    this.sealed = sealed;
    this.active = active;
  }

  get all(): readonly VirtualSegment[] {
    return [...this.sealed, this.active];
  }

  get sizeBytes(): number {
    return this.sealed.reduce((sum, { sizeBytes }) => sum + sizeBytes, this.active.sizeBytes);
  }

  /** Returns the segment that contains `offset`, or would contain it. */
  of(offset: Offset): VirtualSegment {
    if (offset >= this.active.baseOffset || this.sealed.length === 0) return this.active;
    let low = 0;
    let high = this.sealed.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.sealed[middle]!.baseOffset <= offset) low = middle;
      else high = middle - 1;
    }
    return this.sealed[low]!;
  }

  /** Applies the segment changes of a successful write. */
  adopt({ sealed, active, timeIndexProgress }: SegmentGrowth): void {
    if (sealed.length > 0) this.sealed = [...this.sealed, ...sealed];
    this.active = active;
    this.timeIndexProgress = timeIndexProgress;
  }

  /** Replaces a run of adjacent sealed segments. */
  replace(sources: readonly VirtualSegment[], replacements: readonly VirtualSegment[]): void {
    const at = this.sealed.indexOf(sources[0]!);
    assert(
      at >= 0 && this.sealed[at + sources.length - 1] === sources.at(-1),
      "The segments to replace are not in the log",
    );
    this.sealed = [...this.sealed.slice(0, at), ...replacements, ...this.sealed.slice(at + sources.length)];
  }

  /** Makes the truncated segment `active` the last one. */
  truncateTo(active: VirtualSegment, timestamp: TimestampMs): void {
    this.sealed = this.sealed.filter(({ baseOffset }) => baseOffset < active.baseOffset);
    this.active = active;
    this.timeIndexProgress = { timestamp, bytesSinceEntry: 0 };
  }

  /** Discards all segments after a log reset. */
  restart(active: VirtualSegment): void {
    this.sealed = [];
    this.active = active;
    this.timeIndexProgress = { timestamp: -1, bytesSinceEntry: 0 };
  }

  /** Makes the trimmed segment `first` the first one. */
  trimTo(first: VirtualSegment): void {
    const later = this.sealed.filter(({ baseOffset }) => baseOffset > first.baseOffset);
    if (first.baseOffset === this.active.baseOffset) this.active = first;
    else later.unshift(first);
    this.sealed = later;
  }
}

/** The pending segment changes of an append. They take effect only after the write succeeds. */
export class SegmentGrowth {
  /** The segments that this append has sealed. */
  readonly sealed: VirtualSegment[] = [];
  active: VirtualSegment;
  timeIndexProgress: TimeIndexProgress;
  readonly #settings: LogSettings;
  readonly #keys: PartitionKeys;

  constructor({ active, timeIndexProgress }: VirtualSegments, settings: LogSettings, keys: PartitionKeys) {
    this.active = active;
    this.timeIndexProgress = timeIndexProgress;
    this.#settings = settings;
    this.#keys = keys;
  }

  /** Accounts for the next batch. Adds the metadata of a newly sealed segment and any time index entry to `write`. */
  add(batch: RecordBatch, write: WriteBatch): void {
    if (shouldRoll(batch, this.active, this.#settings)) {
      this.sealed.push(this.active);
      write.put(this.#keys.segment(this.active.baseOffset), encodeVirtualSegment(this.active));
      this.active = emptySegment(batch.baseOffset);
      this.timeIndexProgress = { timestamp: -1, bytesSinceEntry: 0 };
    }
    this.active = withBatch(this.active, batch);
    const { baseOffset, maxTimestamp } = this.active;
    const { timestamp, bytesSinceEntry } = this.timeIndexProgress;
    // As in Kafka, only the bytes before the batch count, so a segment's first batch gets no entry.
    if (bytesSinceEntry > this.#settings.indexIntervalBytes && maxTimestamp > timestamp) {
      write.put(this.#keys.time(baseOffset, maxTimestamp), encodeTimeEntry(batch.lastOffset));
      this.timeIndexProgress = { timestamp: maxTimestamp, bytesSinceEntry: batch.sizeBytes };
    } else this.timeIndexProgress = { timestamp, bytesSinceEntry: bytesSinceEntry + batch.sizeBytes };
  }
}

/**
 * A virtual segment is the range of a log that would be one segment file in the file-based engine. It exists only as a
 * metadata record. Both engines thus apply retention and compaction to the same units, and know their timestamps
 * without reading batches. The active segment's metadata is part of the partition state.
 *
 * Layout (big-endian), keyed by base offset: endOffset i64, sizeBytes i64, firstTimestamp i64, maxTimestamp i64.
 */

export const SEGMENT_RECORD_BYTES = 32;

export interface VirtualSegment {
  readonly baseOffset: Offset;
  /** The next segment's base offset. */
  readonly endOffset: Offset;
  /** The total size of the batches that have not been trimmed. */
  readonly sizeBytes: number;
  /** The maximum timestamp of the first batch, or −1 if there is none. */
  readonly firstTimestamp: TimestampMs;
  /** The maximum timestamp of all batches that have records, or −1 if there is none. */
  readonly maxTimestamp: TimestampMs;
}

export function emptySegment(baseOffset: Offset): VirtualSegment {
  return { baseOffset, endOffset: baseOffset, sizeBytes: 0, firstTimestamp: -1, maxTimestamp: -1 };
}

/** Returns the segment's metadata after appending `batch`. */
export function withBatch(segment: VirtualSegment, batch: RecordBatch): VirtualSegment {
  return {
    baseOffset: segment.baseOffset,
    endOffset: batch.endOffset,
    sizeBytes: segment.sizeBytes + batch.sizeBytes,
    firstTimestamp: segment.sizeBytes === 0 ? clampTimestamp(batch.maxTimestamp) : segment.firstTimestamp,
    maxTimestamp: batch.hasVisibleRecords ? newer(segment.maxTimestamp, batch.maxTimestamp) : segment.maxTimestamp,
  };
}

/** Clamps a client-supplied timestamp to the range from −1 to the largest safe integer. */
function clampTimestamp(timestamp: TimestampMs): TimestampMs {
  return Math.max(-1, Math.min(Number.MAX_SAFE_INTEGER, timestamp));
}

function newer(one: TimestampMs, other: TimestampMs): TimestampMs {
  return Math.max(one, clampTimestamp(other));
}

export function encodeVirtualSegment(
  { endOffset, sizeBytes, firstTimestamp, maxTimestamp }: VirtualSegment,
): Uint8Array {
  const bytes = new Uint8Array(SEGMENT_RECORD_BYTES);
  for (const [at, number] of [endOffset, sizeBytes, firstTimestamp, maxTimestamp].entries()) {
    putInt64(bytes, 8 * at, number);
  }
  return bytes;
}

/** Returns null if the bytes are not valid segment metadata. */
export function decodeVirtualSegment(baseOffset: Offset, bytes: Uint8Array): VirtualSegment | null {
  if (bytes.length !== SEGMENT_RECORD_BYTES) return null;
  const [endOffset, sizeBytes, firstTimestamp, maxTimestamp] = [0, 8, 16, 24].map((at) => int64At(bytes, at)) as [
    number,
    number,
    number,
    number,
  ];
  const isValid = baseOffset >= 0 && endOffset >= baseOffset && sizeBytes >= 0 && firstTimestamp >= -1 &&
    maxTimestamp >= -1 && [endOffset, sizeBytes, firstTimestamp, maxTimestamp].every(Number.isSafeInteger);
  return isValid ? { baseOffset, endOffset, sizeBytes, firstTimestamp, maxTimestamp } : null;
}
