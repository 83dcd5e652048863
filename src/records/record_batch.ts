/**
 * A Kafka record batch, version 2 (KIP-98): the unit of data on disk, on the wire and between nodes. The broker keeps
 * the bytes as received. It reads and updates the header without decoding records into objects.
 *
 * Layout (big-endian):
 *
 *   0  baseOffset i64            outside the checksum: the broker stamps it
 *   8  batchLength i32           bytes after this field: size − 12, at least 49; outside the checksum
 *  12  partitionLeaderEpoch i32  outside the checksum: the broker stamps it
 *  16  magic i8                  2
 *  17  crc u32                   CRC-32C over bytes 21 … end
 *  21  attributes i16            bits 0–2 codec, 3 timestamp type, 4 transactional, 5 control, 6 delete horizon
 *  23  lastOffsetDelta i32
 *  27  baseTimestamp i64         ms; −1 none
 *  35  maxTimestamp i64
 *  43  producerId i64            −1 none; below −2^62, these three fields hold an id (`dedup_header.ts`)
 *  51  producerEpoch i16         −1 none
 *  53  baseSequence i32          −1 none
 *  57  recordCount i32
 *  61  records                   plain, or one compressed block
 */
import type { Epoch, Offset, TimestampMs } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { RefCount } from "../bytes/ref_count.ts";
import { bigInt64At, byteAt, int16At, int32At, int64At, putInt16, putInt32, putInt64 } from "../bytes/big_endian.ts";
import type { Codec } from "../platform/compression.ts";

/** The header size, which is also the size of an empty batch. */
export const BATCH_HEADER_BYTES = 61;
/** The number of leading bytes that `batchLength` does not count. */
export const BATCH_LENGTH_END = 12;
const CRC_START = 21;
const MAGIC = 2;

/** Codecs indexed by their id in the attributes. Ids 5–7 are invalid. */
const CODECS: readonly (Codec | "none")[] = ["none", "gzip", "snappy", "lz4", "zstd"];

const TIMESTAMP_TYPE_BIT = 1 << 3;
const TRANSACTIONAL_BIT = 1 << 4;
const CONTROL_BIT = 1 << 5;
const DELETE_HORIZON_BIT = 1 << 6;

/** Why bytes are not a valid batch. `short` means that they could be an incomplete batch. */
export type BatchParseError =
  | { readonly reason: "short"; readonly detail: string }
  | { readonly reason: "length" | "magic" | "checksum" | "offset"; readonly detail: string };

/**
 * A view of exactly one complete batch. The getters assume only that the header is complete. Use `parseRecordBatch` for
 * untrusted bytes.
 */
export class RecordBatch {
  readonly bytes: Uint8Array;
  #refCount: RefCount | null = null;

  /** `bytes` must be exactly one batch, with a matching length field. */
  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  get sizeBytes(): number {
    return this.bytes.length;
  }

  /**
   * The reference count of the buffer that contains `bytes`, or null if the buffer is not reusable. The batch owns one
   * reference. On append it passes to the log, which releases it after the write. A log that does not support reference
   * counting never releases it, so the buffer is never reused.
   */
  get refCount(): RefCount | null {
    return this.#refCount;
  }

  /** Marks `bytes` as reusable memory and adds the batch's reference. Call it before sharing the batch. */
  setRefCount(refCount: RefCount | null): void {
    refCount?.hold();
    this.#refCount = refCount;
  }

  /** Exact only below 2^53. `parseRecordBatch` rejects larger offsets. */
  get baseOffset(): Offset {
    return int64At(this.bytes, 0);
  }

  get lastOffset(): Offset {
    return this.baseOffset + this.lastOffsetDelta;
  }

  /** One past the last record: the next batch's base offset. */
  get endOffset(): Offset {
    return this.lastOffset + 1;
  }

  get leaderEpoch(): Epoch {
    return int32At(this.bytes, 12);
  }

  get magic(): number {
    return byteAt(this.bytes, 16);
  }

  get crc(): number {
    return int32At(this.bytes, 17) >>> 0;
  }

  get attributes(): number {
    return int16At(this.bytes, 21);
  }

  /** Null for the unassigned codec ids 5–7. */
  get codec(): Codec | "none" | null {
    return CODECS[this.attributes & 7] ?? null;
  }

  get hasLogAppendTime(): boolean {
    return (this.attributes & TIMESTAMP_TYPE_BIT) !== 0;
  }

  get isTransactional(): boolean {
    return (this.attributes & TRANSACTIONAL_BIT) !== 0;
  }

  get isControl(): boolean {
    return (this.attributes & CONTROL_BIT) !== 0;
  }

  /** A leader change or a voter set. Transaction markers, the other control batches, are transactional. */
  get isRaftControl(): boolean {
    return (this.attributes & (CONTROL_BIT | TRANSACTIONAL_BIT)) === CONTROL_BIT;
  }

  /** Whether it has records that clients can see. Only the timestamps of such batches count for lookups and retention. */
  get hasVisibleRecords(): boolean {
    return this.recordCount > 0 && !this.isRaftControl;
  }

  /** When the batch's tombstones may be removed (KIP-534), or null if unset. Stored in the base timestamp field. */
  get deleteHorizonMs(): TimestampMs | null {
    return (this.attributes & DELETE_HORIZON_BIT) === 0 ? null : this.baseTimestamp;
  }

  get lastOffsetDelta(): number {
    return int32At(this.bytes, 23);
  }

  get baseTimestamp(): TimestampMs {
    return int64At(this.bytes, 27);
  }

  get maxTimestamp(): TimestampMs {
    return int64At(this.bytes, 35);
  }

  /** A BigInt, because it may exceed 2^53 in an unvalidated batch. −1n means none. */
  get producerId(): bigint {
    return bigInt64At(this.bytes, 43);
  }

  /** Whether an idempotent or transactional producer sent the batch. Cheaper than reading `producerId`. */
  get hasProducerId(): boolean {
    return int32At(this.bytes, 43) >= 0;
  }

  get producerEpoch(): number {
    return int16At(this.bytes, 51);
  }

  get baseSequence(): number {
    return int32At(this.bytes, 53);
  }

  get recordCount(): number {
    return int32At(this.bytes, 57);
  }

  /** The encoded records, which may be compressed. */
  get payload(): Uint8Array {
    return this.bytes.subarray(BATCH_HEADER_BYTES);
  }

  hasValidCrc(): boolean {
    return crc32c(this.bytes, CRC_START) === this.crc;
  }

  /** Sets the broker-assigned fields. The checksum covers neither, so it stays valid. */
  stamp(baseOffset: Offset, leaderEpoch: Epoch): void {
    putInt64(this.bytes, 0, baseOffset);
    putInt32(this.bytes, 12, leaderEpoch);
  }

  /** Sets the maximum timestamp and the timestamp type, then recomputes the checksum. */
  stampMaxTimestamp(maxTimestamp: TimestampMs, logAppendTime: boolean): void {
    putInt64(this.bytes, 35, maxTimestamp);
    const attributes = this.attributes;
    putInt16(this.bytes, 21, logAppendTime ? attributes | TIMESTAMP_TYPE_BIT : attributes & ~TIMESTAMP_TYPE_BIT);
    putInt32(this.bytes, 17, crc32c(this.bytes, CRC_START));
  }
}

/**
 * Returns a view of the batch that starts at `at`, or an error. Checks the length, the magic byte, that offsets are
 * below 2^53 and, with `verifyCrc`, the checksum. `RecordValidator` checks the records. No allocation depends on the
 * input.
 *
 * A batch larger than `batchBytesMax` is an error even if all its bytes are present.
 */
export function parseRecordBatch(
  bytes: Uint8Array,
  at: number,
  options: { readonly verifyCrc: boolean; readonly batchBytesMax: number },
): RecordBatch | BatchParseError {
  const left = bytes.length - at;
  if (left < BATCH_LENGTH_END) return { reason: "short", detail: `${left} bytes are too few for a batch header` };
  const batchLength = int32At(bytes, at + 8);
  if (batchLength < BATCH_HEADER_BYTES - BATCH_LENGTH_END) {
    return { reason: "length", detail: `batch length ${batchLength} is below the minimum of 49` };
  }
  const sizeBytes = batchLength + BATCH_LENGTH_END;
  if (sizeBytes > options.batchBytesMax) {
    return { reason: "length", detail: `batch of ${sizeBytes} bytes is above the limit of ${options.batchBytesMax}` };
  }
  if (left > 16 && bytes[at + 16] !== MAGIC) {
    return { reason: "magic", detail: `unsupported magic ${bytes[at + 16]}, expected ${MAGIC}` };
  }
  if (sizeBytes > left) return { reason: "short", detail: `incomplete batch: ${left} of ${sizeBytes} bytes` };
  const batch = new RecordBatch(sizeBytes === bytes.length ? bytes : bytes.subarray(at, at + sizeBytes));
  const baseOffset = batch.baseOffset;
  const lastOffsetDelta = batch.lastOffsetDelta;
  if (!(baseOffset >= 0 && lastOffsetDelta >= 0 && baseOffset + lastOffsetDelta < Number.MAX_SAFE_INTEGER)) {
    return { reason: "offset", detail: `offsets ${baseOffset} + ${lastOffsetDelta} are out of range` };
  }
  if (options.verifyCrc && !batch.hasValidCrc()) {
    const detail = `checksum mismatch: computed ${hex(crc32c(batch.bytes, CRC_START))}, stored ${hex(batch.crc)}`;
    return { reason: "checksum", detail };
  }
  return batch;
}

/** Whether `parseRecordBatch` returned an error. */
export function isBatchParseError(parsed: RecordBatch | BatchParseError): parsed is BatchParseError {
  return !(parsed instanceof RecordBatch);
}

function hex(value: number): string {
  return `0x${value.toString(16).padStart(8, "0")}`;
}
