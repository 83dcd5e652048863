/** The segments of one open log in a store, and how they grow with what is appended. */
import { assert } from "../../base/assert.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { LogSettings } from "../partition_log.ts";
import { shouldRoll } from "../roll_policy.ts";
import type { WriteBatch } from "../write_batch.ts";
import type { PartitionKeys } from "./partition_keys.ts";
import { encodeTimeEntry } from "./time_index.ts";

/** How far the active segment's index by time is. */
export interface TimedPoint {
  /** The last entry's, −1: there is none. */
  readonly timestamp: TimestampMs;
  /** Bytes that were appended since then. */
  readonly bytesAbove: number;
}

/**
 * Invariant: each one's base offset is the end offset of the one before it, and the active one ends at `writtenOffset`.
 * Lists are replaced, never changed: a reader sees a consistent state.
 */
export class VirtualSegments {
  sealed: readonly VirtualSegment[];
  /** Takes what is appended; compaction and retention never touch it. */
  active: VirtualSegment;
  timed: TimedPoint = { timestamp: -1, bytesAbove: 0 };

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

  /** The segment that holds `offset`, or would. */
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

  /** Takes over what has been written. */
  adopt({ sealed, active, timed }: SegmentGrowth): void {
    if (sealed.length > 0) this.sealed = [...this.sealed, ...sealed];
    this.active = active;
    this.timed = timed;
  }

  /** Puts others in the place of sealed neighbours. */
  replace(sources: readonly VirtualSegment[], others: readonly VirtualSegment[]): void {
    const at = this.sealed.indexOf(sources[0]!);
    assert(at >= 0 && this.sealed[at + sources.length - 1] === sources.at(-1), "What is replaced is not in the log");
    this.sealed = [...this.sealed.slice(0, at), ...others, ...this.sealed.slice(at + sources.length)];
  }

  /** Ends with `active`, which is what a truncation leaves of one of them. */
  truncateTo(active: VirtualSegment, timestamp: TimestampMs): void {
    this.sealed = this.sealed.filter(({ baseOffset }) => baseOffset < active.baseOffset);
    this.active = active;
    this.timed = { timestamp, bytesAbove: 0 };
  }

  /** Of a log that begins anew. */
  restart(active: VirtualSegment): void {
    this.sealed = [];
    this.active = active;
    this.timed = { timestamp: -1, bytesAbove: 0 };
  }

  /** Begins with `first`, which is what a trim leaves of one of them. */
  trimTo(first: VirtualSegment): void {
    const behind = this.sealed.filter(({ baseOffset }) => baseOffset > first.baseOffset);
    if (first.baseOffset === this.active.baseOffset) this.active = first;
    else behind.unshift(first);
    this.sealed = behind;
  }
}

/** What batches that come next make of a log's segments; nothing of it counts before it is written. */
export class SegmentGrowth {
  /** Those that are full now. */
  readonly sealed: VirtualSegment[] = [];
  active: VirtualSegment;
  timed: TimedPoint;
  readonly #settings: LogSettings;
  readonly #keys: PartitionKeys;

  constructor({ active, timed }: VirtualSegments, settings: LogSettings, keys: PartitionKeys) {
    this.active = active;
    this.timed = timed;
    this.#settings = settings;
    this.#keys = keys;
  }

  /** Takes the next batch, and puts into `write` what it makes new: a sealed segment's record, an entry by time. */
  add(batch: RecordBatch, write: WriteBatch): void {
    if (shouldRoll(batch, this.active, this.#settings)) {
      this.sealed.push(this.active);
      write.put(this.#keys.segment(this.active.baseOffset), encodeTreeSegment(this.active));
      this.active = emptySegment(batch.baseOffset);
      this.timed = { timestamp: -1, bytesAbove: 0 };
    }
    this.active = grown(this.active, batch);
    const { baseOffset, maxTimestamp } = this.active;
    const { timestamp, bytesAbove } = this.timed;
    // Kafka's rule: bytes before the batch count, so that a segment's first batch has no entry.
    if (bytesAbove > this.#settings.indexIntervalBytes && maxTimestamp > timestamp) {
      write.put(this.#keys.time(baseOffset, maxTimestamp), encodeTimeEntry(batch.lastOffset));
      this.timed = { timestamp: maxTimestamp, bytesAbove: batch.sizeBytes };
    } else this.timed = { timestamp, bytesAbove: bytesAbove + batch.sizeBytes };
  }
}

/**
 * A stretch of a log in a store that is as long as a segment's file would be. It has no file and is only a record: by
 * segments it is decided what retention removes and what compaction takes, in both engines alike, and their times are
 * known without reading a batch. The active segment's record is part of the partition's state.
 *
 * Layout (big-endian) under the segment's base offset: endOffset i64, sizeBytes i64, firstTimestamp i64, maxTimestamp i64.
 */

export const SEGMENT_RECORD_BYTES = 32;

export interface VirtualSegment {
  readonly baseOffset: Offset;
  /** The next segment's base offset. */
  readonly endOffset: Offset;
  /** Of its batches that are not trimmed. */
  readonly sizeBytes: number;
  /** The largest timestamp of the first batch, −1: none. */
  readonly firstTimestamp: TimestampMs;
  /** The largest of the batches that have records, −1: none. */
  readonly maxTimestamp: TimestampMs;
}

export function emptySegment(baseOffset: Offset): VirtualSegment {
  return { baseOffset, endOffset: baseOffset, sizeBytes: 0, firstTimestamp: -1, maxTimestamp: -1 };
}

/** The segment with one more batch at its end. */
export function grown(segment: VirtualSegment, batch: RecordBatch): VirtualSegment {
  return {
    baseOffset: segment.baseOffset,
    endOffset: batch.endOffset,
    sizeBytes: segment.sizeBytes + batch.sizeBytes,
    firstTimestamp: segment.sizeBytes === 0 ? timeOf(batch.maxTimestamp) : segment.firstTimestamp,
    maxTimestamp: batch.hasVisibleRecords ? newer(segment.maxTimestamp, batch.maxTimestamp) : segment.maxTimestamp,
  };
}

/** Times come from clients: an inexact number counts as the largest exact one. */
function timeOf(timestamp: TimestampMs): TimestampMs {
  return Math.max(-1, Math.min(Number.MAX_SAFE_INTEGER, timestamp));
}

function newer(one: TimestampMs, other: TimestampMs): TimestampMs {
  return Math.max(one, timeOf(other));
}

export function encodeTreeSegment({ endOffset, sizeBytes, firstTimestamp, maxTimestamp }: VirtualSegment): Uint8Array {
  const bytes = new Uint8Array(SEGMENT_RECORD_BYTES);
  for (const [at, number] of [endOffset, sizeBytes, firstTimestamp, maxTimestamp].entries()) {
    putInt64(bytes, 8 * at, number);
  }
  return bytes;
}

/** Null: these bytes are no such record. */
export function decodeTreeSegment(baseOffset: Offset, bytes: Uint8Array): VirtualSegment | null {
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
