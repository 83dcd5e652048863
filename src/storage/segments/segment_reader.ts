/** Reads batches from one segment by offset, using the index, and validates every batch that it returns. */
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { RefCount } from "../../bytes/ref_count.ts";
import { BATCH_LENGTH_END, isBatchParseError, parseRecordBatch } from "../../records/record_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { corruption } from "../corruption.ts";
import { scanSegment } from "./scan_segment.ts";
import type { Segment } from "./segment.ts";

/** The number of cached positions at which recent reads ended. They let sequential readers skip the index lookup. */
const READ_HINTS_MAX = 32;
/** Extra bytes to read, because up to one index interval of batches precedes the requested offset. */
const BEFORE_OFFSET_BYTES = 8_192;
/** The chunk size for lookups that need only one or two batches. */
const LOOKUP_BYTES = 16_384;

/** A segment on local disk or in tiered storage. */
export interface ReadSegment
  extends Pick<Segment, "baseOffset" | "endOffset" | "sizeBytes" | "logPath" | "rebuildIndexes"> {
  readonly file: Pick<Segment["file"], "readAt">;
  readonly indexes: Pick<Segment["indexes"], "offsets" | "times">;
  /** Null if the segment has no offset gaps. */
  readonly compacted: object | null;
}

export class SegmentReader {
  readonly #segment: ReadSegment;
  readonly #hints = new Map<Offset, number>();

  constructor(segment: ReadSegment) {
    this.#segment = segment;
  }

  clearHints(): void {
    this.#hints.clear();
  }

  /**
   * Reads complete batches of this segment below `upTo`, starting with the one that contains `from`, up to about
   * `maxBytes`. Every batch is validated on every read. The result is empty only if the first batch ends above `upTo`.
   * If `from` is in a compaction gap, the read starts with the next batch, which always exists because a compacted
   * segment keeps its last batch.
   *
   * The batches share one buffer, which is freed as soon as all of them are released.
   *
   * If an index entry does not match the batch at its position, both indexes are rebuilt and the read is retried.
   */
  async read(from: Offset, maxBytes: number, upTo: Offset): Promise<RecordBatch[]> {
    const segment = this.#segment;
    const found: RecordBatch[] = [];
    const entry = segment.indexes.offsets.lookup(from);
    const hint = this.#hints.get(from);
    let position = hint ?? entry?.position ?? 0;
    let indexedOffset = hint === undefined && entry !== null ? entry.lastOffset : null;
    let readBytes = Math.min(maxBytes, LIMITS.segmentReadBytes) + BEFORE_OFFSET_BYTES;
    let foundBytes = 0;
    let expectedOffset: Offset | null = null;
    while (position < segment.sizeBytes) {
      const buffer = new Uint8Array(Math.min(readBytes, segment.sizeBytes - position));
      const refCount = new RefCount(() => void buffer.buffer.transfer(0));
      const count = await segment.file.readAt(position, buffer);
      const chunk = buffer.subarray(0, count);
      let at = 0;
      while (at < count) {
        const parsed = this.#batchAt(chunk, at, position + at, expectedOffset);
        if (parsed === null) break;
        const isInvalid = typeof parsed === "string";
        if (indexedOffset !== null && (isInvalid || parsed.lastOffset !== indexedOffset)) {
          await segment.rebuildIndexes();
          return this.read(from, maxBytes, upTo);
        }
        if (isInvalid) throw corruption(segment.logPath, position + at, parsed);
        indexedOffset = null;
        expectedOffset = parsed.endOffset;
        if (parsed.endOffset > upTo || (foundBytes > 0 && foundBytes + parsed.sizeBytes > maxBytes)) {
          refCount.release();
          return this.#finishRead(found, position + at);
        }
        if (found.length === 0 && parsed.baseOffset > from && segment.compacted === null) {
          throw corruption(segment.logPath, position + at, `base offset ${parsed.baseOffset}, expected ${from}`);
        }
        at += parsed.sizeBytes;
        if (parsed.lastOffset < from) continue;
        parsed.setRefCount(refCount);
        found.push(parsed);
        foundBytes += parsed.sizeBytes;
        // Do not parse beyond `upTo`: those bytes may be truncated concurrently.
        if (parsed.endOffset === upTo) break;
      }
      if (found.length > 0) {
        refCount.release();
        return this.#finishRead(found, position + at);
      }
      if (count < buffer.length) throw corruption(segment.logPath, position + count, "unexpected end of file");
      position += at;
      if (at === 0) readBytes = batchBytesAt(buffer);
    }
    throw corruption(segment.logPath, position, `the batch that contains offset ${from} is missing`);
  }

  /** Returns the first batch in [from, upTo) whose max timestamp is at least `timestamp`, or null. */
  async batchForTimestamp(timestamp: TimestampMs, from: Offset, upTo: Offset): Promise<RecordBatch | null> {
    const segment = this.#segment;
    let before = segment.indexes.times.lookupBefore(timestamp);
    if (before !== null && !(await this.hasBatch(before.lastOffset, before.timestamp))) {
      await segment.rebuildIndexes();
      before = segment.indexes.times.lookupBefore(timestamp);
    }
    let next = Math.max(from, before === null ? segment.baseOffset : before.lastOffset + 1);
    while (next < upTo && next < segment.endOffset) {
      const batches = await this.read(next, LIMITS.segmentReadBytes, Math.min(upTo, segment.endOffset));
      if (batches.length === 0) return null;
      for (const batch of batches) {
        if (batch.maxTimestamp >= timestamp && batch.endOffset > from && batch.hasVisibleRecords) return batch;
        next = batch.endOffset;
      }
    }
    return null;
  }

  /** Verifies a time index entry: whether a batch with this last offset and max timestamp exists. */
  async hasBatch(lastOffset: Offset, maxTimestamp: TimestampMs): Promise<boolean> {
    let exists = false;
    await this.#scanFrom(lastOffset, (batch) => {
      if (batch.lastOffset < lastOffset) return null;
      exists = batch.lastOffset === lastOffset && batch.maxTimestamp === maxTimestamp;
      return "found";
    });
    return exists;
  }

  /** Returns the position of the batch whose base offset is `boundary`, or null if there is none. */
  async positionOf(boundary: Offset): Promise<number | null> {
    const segment = this.#segment;
    if (boundary === segment.endOffset) return segment.sizeBytes;
    if (boundary === segment.baseOffset) return 0;
    let found: number | null = null;
    await this.#scanFrom(boundary - 1, (batch, position) => {
      if (batch.baseOffset < boundary) return null;
      if (batch.baseOffset === boundary) found = position;
      return "found";
    });
    return found;
  }

  /**
   * Scans from the index entry for `offset` until `onBatch` returns "found". Falls back to position 0 if the index is
   * wrong.
   */
  async #scanFrom(offset: Offset, onBatch: (batch: RecordBatch, position: number) => "found" | null): Promise<void> {
    const segment = this.#segment;
    const entry = segment.indexes.offsets.lookup(offset);
    for (const from of entry === null ? [0] : [entry.position, 0]) {
      const end = await scanSegment(
        segment.file,
        {
          from,
          to: segment.sizeBytes,
          expectedOffset: null,
          epochMin: -1,
          contiguous: false,
          chunkBytes: LOOKUP_BYTES,
        },
        (batch, position) => {
          if (from > 0 && position === from && batch.lastOffset !== entry?.lastOffset) return "the index is wrong";
          return onBatch(batch, position);
        },
      );
      if (end.error === "found") return;
    }
  }

  /**
   * Parses and validates the batch at `at`. Returns null if the chunk ends inside it, or an error message if it is
   * corrupt.
   */
  #batchAt(
    chunk: Uint8Array,
    at: number,
    position: number,
    expectedOffset: Offset | null,
  ): RecordBatch | string | null {
    const segment = this.#segment;
    const batch = parseRecordBatch(chunk, at, { verifyCrc: true, batchBytesMax: LIMITS.batchBytesMax });
    if (isBatchParseError(batch)) {
      return batch.reason === "short" && position - at + chunk.length < segment.sizeBytes ? null : batch.detail;
    }
    if (batch.baseOffset < segment.baseOffset || batch.endOffset > segment.endOffset) {
      return `base offset ${batch.baseOffset} is outside the segment's range ${segment.baseOffset}–${segment.endOffset}`;
    }
    // The CRC does not cover the offset, so it does not detect a stale or misdirected sector.
    const mayHaveGaps = segment.compacted !== null && expectedOffset !== null && batch.baseOffset > expectedOffset;
    if (expectedOffset !== null && batch.baseOffset !== expectedOffset && !mayHaveGaps) {
      return `base offset ${batch.baseOffset}, expected ${expectedOffset}`;
    }
    return batch;
  }

  /** Caches the position at which the next sequential read starts, and returns `batches`. */
  #finishRead(batches: RecordBatch[], endPosition: number): RecordBatch[] {
    const last = batches.at(-1);
    if (last === undefined) return batches;
    this.#hints.delete(last.endOffset);
    this.#hints.set(last.endOffset, endPosition);
    if (this.#hints.size > READ_HINTS_MAX) {
      for (const oldest of this.#hints.keys()) {
        this.#hints.delete(oldest);
        break;
      }
    }
    return batches;
  }
}

/**
 * Returns the size of the first batch of a chunk that is too small for it. Its length was checked against the limit.
 */
function batchBytesAt(chunk: Uint8Array): number {
  return Math.max(chunk.length + 1, new DataView(chunk.buffer).getInt32(8) + BATCH_LENGTH_END);
}
