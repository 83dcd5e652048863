/** Decodes batches into records for the APIs that return individual records. The Kafka protocol does not need this. */
import { assert } from "../base/assert.ts";
import type { Offset } from "../base/ids.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { decodeUtf8Leniently } from "../bytes/utf8.ts";
import type { RecordHeader, StoredRecord } from "./record.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "./record_batch.ts";
import { createRecordPrefix, endRecord, readRecordPrefix, skipRecordBody } from "./walk_records.ts";

const NO_HEADERS: readonly RecordHeader[] = [];

export interface ReadRecordsOptions {
  /** The result of `decompressRecords`. Required for a compressed batch. */
  readonly plain?: Uint8Array;
  /** Skips records below this offset, because a fetch may start in the middle of a batch. */
  readonly from?: Offset;
  /** Stops after this many records. */
  readonly recordsMax?: number;
}

/** Why a batch's records cannot be decoded. */
export interface RecordsDecodeError {
  readonly error: string;
}

/**
 * Returns the records of a batch in order, as views into it. A control batch yields no records. Offsets must increase,
 * but may have gaps left by compaction.
 *
 * Malformed input returns an error instead of throwing, and counts are validated before any allocation. As in Kafka's
 * clients, invalid UTF-8 in header names becomes U+FFFD.
 */
export function readRecords(batch: RecordBatch, options: ReadRecordsOptions = {}): StoredRecord[] | RecordsDecodeError {
  if (batch.isControl) return [];
  assert(batch.codec === "none" || options.plain !== undefined, "A compressed batch must be decompressed first");
  const reader = options.plain === undefined
    ? new ByteReader(batch.bytes, BATCH_HEADER_BYTES)
    : new ByteReader(options.plain);
  const from = options.from ?? 0;
  const recordsMax = options.recordsMax ?? Infinity;
  const recordCount = batch.recordCount;
  const { baseOffset, baseTimestamp, maxTimestamp, lastOffsetDelta, hasLogAppendTime } = batch;
  const records: StoredRecord[] = [];
  const front = createRecordPrefix();
  let previousOffsetDelta = -1;
  for (let index = 0; index < recordCount && records.length < recordsMax; index++) {
    readRecordPrefix(reader, front);
    const offsetDelta = front.offsetDelta;
    const offset = baseOffset + offsetDelta;
    const timestamp = hasLogAppendTime ? maxTimestamp : baseTimestamp + front.timestampDelta;
    if (offset < from) {
      skipRecordBody(reader, front);
    } else {
      const key = nullableBytes(reader, front.keyBytes);
      const value = nullableBytes(reader, reader.varint());
      const headers = readHeaders(reader);
      endRecord(reader, front);
      records.push({ offset, timestamp, key, value, headers });
    }
    if (reader.error !== null) return { error: `Record ${index}: ${reader.error}` };
    if (offsetDelta <= previousOffsetDelta || offsetDelta > lastOffsetDelta) {
      return { error: `Record ${index} has an invalid offset delta ${offsetDelta}` };
    }
    if (!Number.isSafeInteger(timestamp)) return { error: `Record ${index} has an invalid timestamp ${timestamp}` };
    previousOffsetDelta = offsetDelta;
  }
  return records;
}

/** Whether `readRecords` returned an error. */
export function isRecordsDecodeError(result: StoredRecord[] | RecordsDecodeError): result is RecordsDecodeError {
  return !Array.isArray(result);
}

function nullableBytes(reader: ByteReader, length: number): Uint8Array | null {
  return length === -1 ? null : reader.take(length);
}

/** The header count is limited only by the input size, because Kafka producers may write any number of headers. */
function readHeaders(reader: ByteReader): readonly RecordHeader[] {
  // A header is at least two bytes.
  const count = reader.checkCount(reader.varint(), 2);
  if (count === 0) return NO_HEADERS;
  const headers: RecordHeader[] = [];
  for (let index = 0; index < count && reader.error === null; index++) {
    const key = decodeUtf8Leniently(reader.take(reader.varint()));
    headers.push({ key, value: nullableBytes(reader, reader.varint()) });
  }
  return headers;
}
