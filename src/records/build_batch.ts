/**
 * Builds record batches for the HTTP and native APIs and for the broker's control records. The size is computed first,
 * so a batch needs one allocation and one write pass, followed by the checksum.
 */
import { assert } from "../base/assert.ts";
import type { Epoch, Offset, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { BufferPool } from "../bytes/buffer_pool.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { putInt16, putInt32, putInt64 } from "../bytes/big_endian.ts";
import { utf8Bytes, writeUtf8 } from "../bytes/utf8.ts";
import { varintBytes, varlongBytes, writeVarint, writeVarlong } from "../bytes/varint.ts";
import { type DedupHeader, writeDedupHeader } from "./dedup_header.ts";
import type { RecordInput } from "./record.ts";
import { BATCH_HEADER_BYTES, BATCH_LENGTH_END, RecordBatch } from "./record_batch.ts";

const CRC_START = 21;
const MAGIC = 2;
const TRANSACTIONAL_BIT = 1 << 4;
const CONTROL_BIT = 1 << 5;

/** Batch header fields. The defaults match a non-idempotent producer. */
export interface BuildBatchOptions {
  /** The timestamp for records that have none. */
  readonly nowMs: TimestampMs;
  /** Defaults to 0. The broker assigns the real offset on append. */
  readonly baseOffset?: Offset;
  /** Default −1: none. */
  readonly leaderEpoch?: Epoch;
  /** Default −1n: none. */
  readonly producerId?: bigint;
  /** Default −1: none. */
  readonly producerEpoch?: number;
  /** Default −1: none. */
  readonly baseSequence?: number;
  /** Replaces the producer fields, and makes `nowMs` the base timestamp. */
  readonly dedup?: DedupHeader;
  readonly isTransactional?: boolean;
  /** A control batch has exactly one record. */
  readonly isControl?: boolean;
  /** The pool for large batches. A pooled buffer starts with two references: the batch's and the caller's. */
  readonly buffers?: BufferPool | undefined;
}

/** The records of each batch, or the index of a record that is too large for any batch. */
export type BatchSplit =
  | { readonly batches: readonly (readonly RecordInput[])[] }
  | { readonly tooLargeRecordIndex: number; readonly batchBytes: number };

/**
 * Builds one uncompressed batch of 1 to `LIMITS.batchRecordsMax` records, copying keys, values and headers. Timestamps
 * must be safe integers. Lone surrogates in header names become U+FFFD.
 */
export function buildRecordBatch(records: readonly RecordInput[], options: BuildBatchOptions): RecordBatch {
  assert(
    records.length > 0 && records.length <= LIMITS.batchRecordsMax,
    () => `A batch must have 1 to ${LIMITS.batchRecordsMax} records, got ${records.length}`,
  );
  const firstTimestamp = records[0]!.timestamp ?? options.nowMs;
  const baseTimestamp = options.dedup === undefined ? firstTimestamp : options.nowMs;
  let sizeBytes = BATCH_HEADER_BYTES;
  for (let index = 0; index < records.length; index++) {
    const record = records[index]!;
    sizeBytes += recordBytes(record, index, (record.timestamp ?? options.nowMs) - baseTimestamp);
  }
  const pooled = options.buffers?.take(sizeBytes, sizeBytes);
  const bytes = pooled?.bytes.subarray(0, sizeBytes) ?? new Uint8Array(sizeBytes);
  let at = BATCH_HEADER_BYTES;
  let maxTimestamp = firstTimestamp;
  for (let index = 0; index < records.length; index++) {
    const record = records[index]!;
    const timestamp = record.timestamp ?? options.nowMs;
    if (timestamp > maxTimestamp) maxTimestamp = timestamp;
    at = writeRecord(bytes, at, record, index, timestamp - baseTimestamp);
  }
  assert(at === sizeBytes, () => `Wrote a batch of ${at} bytes, expected ${sizeBytes}`);
  writeHeader(bytes, options, records.length, baseTimestamp, maxTimestamp);
  const batch = new RecordBatch(bytes);
  batch.setRefCount(pooled?.refCount ?? null);
  return batch;
}

/**
 * Greedily splits `records`, in order, into batches of at most `batchBytesMax` bytes including the header. The sizes
 * are exact if `buildRecordBatch` is called with the same `nowMs`. If a record fits in no batch, returns its index and
 * the batch size that it would need.
 */
export function splitRecords(
  records: readonly RecordInput[],
  options: { readonly batchBytesMax: number; readonly nowMs: TimestampMs; readonly hasDedupId?: boolean },
): BatchSplit {
  const starts: number[] = [];
  let batchBytes = Infinity;
  let baseTimestamp = 0;
  let start = 0;
  for (let index = 0; index < records.length; index++) {
    const record = records[index]!;
    const timestamp = record.timestamp ?? options.nowMs;
    const added = recordBytes(record, index - start, timestamp - baseTimestamp);
    if (batchBytes + added <= options.batchBytesMax && index - start < LIMITS.batchRecordsMax) {
      batchBytes += added;
      continue;
    }
    start = index;
    baseTimestamp = options.hasDedupId ? options.nowMs : timestamp;
    batchBytes = BATCH_HEADER_BYTES + recordBytes(record, 0, timestamp - baseTimestamp);
    if (batchBytes > options.batchBytesMax) return { tooLargeRecordIndex: index, batchBytes };
    starts.push(index);
  }
  if (starts.length === 1) return { batches: [records] };
  return { batches: starts.map((from, index) => records.slice(from, starts[index + 1])) };
}

/** The encoded size of a record, including its length field. */
export function recordBytes(record: RecordInput, offsetDelta: number, timestampDelta: number): number {
  const body = recordBodyBytes(record, offsetDelta, timestampDelta);
  return varintBytes(body) + body;
}

/** The encoded size of a record, excluding its length field. */
function recordBodyBytes(record: RecordInput, offsetDelta: number, timestampDelta: number): number {
  const { key, value, headers } = record;
  let bytes = 1 + varlongBytes(timestampDelta) + varintBytes(offsetDelta) + varintBytes(headers.length);
  bytes += key === null ? 1 : varintBytes(key.length) + key.length;
  bytes += value === null ? 1 : varintBytes(value.length) + value.length;
  for (let index = 0; index < headers.length; index++) {
    const header = headers[index]!;
    const nameBytes = utf8Bytes(header.key);
    bytes += varintBytes(nameBytes) + nameBytes;
    bytes += header.value === null ? 1 : varintBytes(header.value.length) + header.value.length;
  }
  return bytes;
}

function writeRecord(
  into: Uint8Array,
  start: number,
  record: RecordInput,
  offsetDelta: number,
  timestampDelta: number,
): number {
  let at = writeVarint(into, start, recordBodyBytes(record, offsetDelta, timestampDelta));
  into[at++] = 0; // Record attributes, currently unused by Kafka.
  at = writeVarlong(into, at, timestampDelta);
  at = writeVarint(into, at, offsetDelta);
  at = writeNullableBytes(into, at, record.key);
  at = writeNullableBytes(into, at, record.value);
  const headers = record.headers;
  at = writeVarint(into, at, headers.length);
  for (let index = 0; index < headers.length; index++) {
    const header = headers[index]!;
    at = writeUtf8(into, writeVarint(into, at, utf8Bytes(header.key)), header.key);
    at = writeNullableBytes(into, at, header.value);
  }
  return at;
}

function writeNullableBytes(into: Uint8Array, at: number, bytes: Uint8Array | null): number {
  if (bytes === null) return writeVarint(into, at, -1);
  const start = writeVarint(into, at, bytes.length);
  into.set(bytes, start);
  return start + bytes.length;
}

/** Layout: see record_batch.ts. */
function writeHeader(
  bytes: Uint8Array,
  options: BuildBatchOptions,
  recordCount: number,
  baseTimestamp: TimestampMs,
  maxTimestamp: TimestampMs,
): void {
  putInt64(bytes, 0, options.baseOffset ?? 0);
  putInt32(bytes, 8, bytes.length - BATCH_LENGTH_END);
  putInt32(bytes, 12, options.leaderEpoch ?? -1);
  bytes[16] = MAGIC;
  const transactional = options.isTransactional === true ? TRANSACTIONAL_BIT : 0;
  const control = options.isControl === true ? CONTROL_BIT : 0;
  putInt16(bytes, 21, transactional | control);
  putInt32(bytes, 23, recordCount - 1);
  putInt64(bytes, 27, baseTimestamp);
  putInt64(bytes, 35, maxTimestamp);
  const { producerId } = options;
  putInt32(bytes, 43, producerId === undefined ? -1 : Number(producerId >> 32n));
  putInt32(bytes, 47, producerId === undefined ? -1 : Number(BigInt.asIntN(32, producerId)));
  putInt16(bytes, 51, options.producerEpoch ?? -1);
  putInt32(bytes, 53, options.baseSequence ?? -1);
  if (options.dedup !== undefined) writeDedupHeader(bytes, options.dedup);
  putInt32(bytes, 57, recordCount);
  putInt32(bytes, 17, crc32c(bytes, CRC_START));
}
