/**
 * Builds the batches that compaction writes, with some or all records removed. Like Kafka's MemoryRecords.filterTo, it
 * preserves the base offset, last offset, producer id, sequence numbers and epoch.
 */
import type { Epoch, Offset, ProducerId, TimestampMs } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { putInt64 } from "../bytes/big_endian.ts";
import { varintBytes, varlongBytes, writeVarint, writeVarlong } from "../bytes/varint.ts";
import { BATCH_HEADER_BYTES, BATCH_LENGTH_END, RecordBatch } from "./record_batch.ts";
import type { RecordCursor } from "./record_cursor.ts";

const CRC_START = 21;
const MAGIC = 2;
const TRANSACTIONAL_BIT = 1 << 4;
const CODEC_MASK = 7;
const DELETE_HORIZON_BIT = 1 << 6;
const TIMESTAMP_NONE = -1;
/** The most that a record can grow when the base timestamp changes, through its delta and length fields. */
const RECORD_GROWTH_BYTES_MAX = 14;

/** The new contents of a rebuilt batch. */
export interface RebuiltContent {
  /** Compressed according to `batch.codec`. */
  readonly payload: Uint8Array;
  readonly recordCount: number;
  readonly maxTimestamp: TimestampMs;
  /**
   * Sets the delete horizon, which becomes the base for timestamp deltas. If omitted, the base timestamp and the delete
   * horizon flag are unchanged.
   */
  readonly deleteHorizonMs?: TimestampMs;
}

/** Returns a copy of the batch with its records replaced. */
export function rebuiltBatch(batch: RecordBatch, content: RebuiltContent): RecordBatch {
  const bytes = new Uint8Array(BATCH_HEADER_BYTES + content.payload.length);
  bytes.set(batch.bytes.subarray(0, BATCH_HEADER_BYTES));
  bytes.set(content.payload, BATCH_HEADER_BYTES);
  const view = new DataView(bytes.buffer);
  view.setInt32(8, bytes.length - BATCH_LENGTH_END);
  if (content.deleteHorizonMs !== undefined) {
    view.setInt16(21, batch.attributes | DELETE_HORIZON_BIT);
    putInt64(bytes, 27, content.deleteHorizonMs);
  }
  putInt64(bytes, 35, content.maxTimestamp);
  view.setInt32(57, content.recordCount);
  view.setUint32(17, crc32c(bytes, CRC_START));
  return new RecordBatch(bytes);
}

/**
 * Returns a copy of the batch with no records. As in Kafka, the header retains the offsets and producer state. A
 * deduplication id stays valid only with `keepsBaseTimestamp`.
 */
export function emptyBatch(batch: RecordBatch, keepsBaseTimestamp = false): RecordBatch {
  const bytes = batch.bytes.slice(0, BATCH_HEADER_BYTES);
  const view = new DataView(bytes.buffer);
  view.setInt32(8, BATCH_HEADER_BYTES - BATCH_LENGTH_END);
  view.setInt16(21, batch.attributes & ~(CODEC_MASK | DELETE_HORIZON_BIT));
  if (!keepsBaseTimestamp) putInt64(bytes, 27, TIMESTAMP_NONE);
  view.setInt32(57, 0);
  view.setUint32(17, crc32c(bytes, CRC_START));
  return new RecordBatch(bytes);
}

/** The producer state carried by an empty batch. */
export interface BatchProducer {
  readonly producerId: ProducerId;
  readonly epoch: number;
  readonly firstSequence: number;
}

/**
 * Builds an empty batch that covers a range of offsets with no remaining records. It can carry either a producer's state
 * or, as the transactional bit, the fact that the range was trimmed (see `isTrimmedGap`).
 */
export function gapBatch(
  range: { readonly baseOffset: Offset; readonly endOffset: Offset; readonly leaderEpoch: Epoch },
  maxTimestamp: TimestampMs,
  carries: BatchProducer | "trimmed" | null = null,
): RecordBatch {
  const producer = carries === "trimmed" ? null : carries;
  const bytes = new Uint8Array(BATCH_HEADER_BYTES);
  const view = new DataView(bytes.buffer);
  view.setInt32(8, BATCH_HEADER_BYTES - BATCH_LENGTH_END);
  view.setInt8(16, MAGIC);
  if (carries === "trimmed") view.setInt16(21, TRANSACTIONAL_BIT);
  view.setInt32(23, range.endOffset - range.baseOffset - 1);
  putInt64(bytes, 27, TIMESTAMP_NONE);
  putInt64(bytes, 35, maxTimestamp);
  view.setBigInt64(43, producer?.producerId ?? -1n);
  view.setInt16(51, producer?.epoch ?? -1);
  view.setInt32(53, producer?.firstSequence ?? -1);
  view.setUint32(17, crc32c(bytes, CRC_START));
  const batch = new RecordBatch(bytes);
  batch.stamp(range.baseOffset, range.leaderEpoch);
  return batch;
}

/**
 * Returns a copy of a data batch that belongs to no producer, transaction or leader epoch. A deduplication id, which is
 * a negative producer id, is kept.
 */
export function withoutProducer(batch: RecordBatch): RecordBatch {
  const copy = new RecordBatch(new Uint8Array(batch.bytes));
  copy.stamp(batch.baseOffset, 0);
  if (!batch.hasProducerId) return copy;
  const view = new DataView(copy.bytes.buffer);
  view.setInt16(21, batch.attributes & ~TRANSACTIONAL_BIT);
  copy.bytes.fill(0xff, 43, 57);
  view.setUint32(17, crc32c(copy.bytes, CRC_START));
  return copy;
}

/** Copies records into a new buffer. If a base timestamp is given, their timestamp deltas are recomputed against it. */
export class RecordCopier {
  readonly #into: Uint8Array;
  readonly #baseTimestamp: TimestampMs | null;
  #at = 0;

  /** `recordsBytes` is the current total size of the records to be copied. */
  constructor(recordsBytes: number, recordCount: number, baseTimestamp: TimestampMs | null) {
    const growthBytes = baseTimestamp === null ? 0 : recordCount * RECORD_GROWTH_BYTES_MAX;
    this.#into = new Uint8Array(recordsBytes + growthBytes);
    this.#baseTimestamp = baseTimestamp;
  }

  get bytes(): Uint8Array {
    return this.#into.subarray(0, this.#at);
  }

  /** Copies the cursor's current record. */
  copy(cursor: RecordCursor): void {
    if (this.#baseTimestamp === null) {
      this.#into.set(cursor.bytes.subarray(cursor.start, cursor.end), this.#at);
      this.#at += cursor.end - cursor.start;
      return;
    }
    const timestampDelta = cursor.timestamp - this.#baseTimestamp;
    const front = 1 + varlongBytes(timestampDelta) + varintBytes(cursor.offsetDelta) + varintBytes(cursor.keyBytes);
    let at = writeVarint(this.#into, this.#at, front + cursor.end - cursor.keyStart);
    this.#into[at++] = 0;
    at = writeVarlong(this.#into, at, timestampDelta);
    at = writeVarint(this.#into, at, cursor.offsetDelta);
    at = writeVarint(this.#into, at, cursor.keyBytes);
    this.#into.set(cursor.bytes.subarray(cursor.keyStart, cursor.end), at);
    this.#at = at + cursor.end - cursor.keyStart;
  }
}
