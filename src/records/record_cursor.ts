import type { Offset, TimestampMs } from "../base/ids.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "./record_batch.ts";
import { createRecordPrefix, readRecordPrefix, skipRecordBody, walkPlainRecord } from "./walk_records.ts";

/**
 * Iterates over the records of a batch without allocating objects. It exposes each record's position and the fields
 * that compaction needs. Malformed input sets `error` instead of throwing.
 */
export class RecordCursor {
  /** The batch's bytes or, for a compressed batch, its decompressed records. */
  readonly bytes: Uint8Array;
  /** The current record is bytes [start, end), including its length field. */
  start = 0;
  end = 0;
  /** The position of the key, even if it is null. The value and headers follow it, up to `end`. */
  keyStart = 0;
  /** −1 if the record has no key. */
  keyBytes = -1;
  offset: Offset = -1;
  offsetDelta = -1;
  timestamp: TimestampMs = -1;
  isTombstone = false;
  /** The first error, or null. */
  error: string | null = null;
  readonly #baseOffset: Offset;
  readonly #lastOffsetDelta: number;
  readonly #baseTimestamp: TimestampMs;
  readonly #reader: ByteReader;
  readonly #prefix = createRecordPrefix();
  readonly #recordCount: number;
  readonly #fixedTimestamp: TimestampMs | null;
  #index = 0;

  /** `plain` is the decompressed records of a compressed batch, or null for an uncompressed batch. */
  constructor(batch: RecordBatch, plain: Uint8Array | null) {
    this.#baseOffset = batch.baseOffset;
    this.#lastOffsetDelta = batch.lastOffsetDelta;
    this.#baseTimestamp = batch.baseTimestamp;
    this.bytes = plain ?? batch.bytes;
    this.#reader = new ByteReader(this.bytes, plain === null ? BATCH_HEADER_BYTES : 0);
    this.#recordCount = batch.recordCount;
    this.#fixedTimestamp = batch.hasLogAppendTime ? batch.maxTimestamp : null;
  }

  /** Advances to the next record. Returns false after the last record or on error. */
  next(): boolean {
    const reader = this.#reader;
    if (this.error !== null) return false;
    if (this.#index >= this.#recordCount) {
      reader.finish();
      this.error = reader.error;
      return false;
    }
    const prefix = this.#prefix;
    this.start = reader.at;
    if (walkPlainRecord(this.bytes, reader.at, reader.end, prefix)) reader.at = prefix.end;
    else {
      readRecordPrefix(reader, prefix);
      skipRecordBody(reader, prefix);
    }
    if (reader.error !== null) return this.#fail(reader.error);
    this.keyBytes = prefix.keyBytes;
    this.keyStart = prefix.keyStart;
    this.isTombstone = prefix.isTombstone;
    if (prefix.offsetDelta <= this.offsetDelta || prefix.offsetDelta > this.#lastOffsetDelta) {
      return this.#fail(`invalid offset delta ${prefix.offsetDelta}`);
    }
    const timestamp = this.#fixedTimestamp ?? this.#baseTimestamp + prefix.timestampDelta;
    if (!Number.isSafeInteger(timestamp)) return this.#fail(`invalid timestamp ${timestamp}`);
    this.end = prefix.end;
    this.offsetDelta = prefix.offsetDelta;
    this.offset = this.#baseOffset + prefix.offsetDelta;
    this.timestamp = timestamp;
    this.#index += 1;
    return true;
  }

  #fail(error: string): false {
    this.error = `record ${this.#index}: ${error}`;
    return false;
  }
}
