/**
 * Validates produced batches, like Kafka's LogValidator. One difference: Kafka rebuilds a batch whose offset deltas are
 * not 0 … n−1, and Sentinel rejects it. No known client sends such a batch.
 */
import type { ErrorCode } from "../base/errors.ts";
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { hasDedupId } from "./dedup_header.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "./record_batch.ts";
import { createRecordPrefix, readRecordPrefix, skipRecordBody, walkPlainRecord } from "./walk_records.ts";

const TIMESTAMP_NONE: TimestampMs = -1;
/**
 * The largest record timestamp, whatever `message.timestamp.after.max.ms` allows. It is the limit of a JavaScript `Date`
 * (the year 275760), and keeps timestamps and their deltas below 2^53, above which records cannot be decoded.
 */
export const TIMESTAMP_MAX: TimestampMs = 8_640_000_000_000_000;
const DELETE_HORIZON_BIT = 1 << 6;
/** A record is at least seven bytes: its length and six one-byte fields. */
const RECORD_BYTES_MIN = 7;

export interface ValidateBatchOptions {
  readonly nowMs: TimestampMs;
  /** `message.timestamp.type`. With LogAppendTime, the producer's timestamps are not checked. */
  readonly timestampType: "CreateTime" | "LogAppendTime";
  /** `max.message.bytes`, including the batch header. */
  readonly batchBytesMax: number;
  /** `message.timestamp.after.max.ms`: how far ahead of `nowMs` a record may be. */
  readonly timestampAfterMsMax: number;
  /** `message.timestamp.before.max.ms`: how far before `nowMs` a record may be. Infinity for Kafka's default. */
  readonly timestampBeforeMsMax: number;
  /** True for compacted topics, which reject records without a key. */
  readonly requireKeys: boolean;
  /** `topic-partition`, for Kafka's error message about a record without a key. */
  readonly partitionName?: string;
}

/** A batch that passed validation. */
export interface ProducedBatch {
  readonly batch: RecordBatch;
  /**
   * The largest record timestamp. Some clients (kafkajs, older Sarama versions) write a different value in the header,
   * in which case the caller must replace it with this one.
   */
  readonly maxTimestamp: TimestampMs;
}

/** An invalid record in a batch whose other records may be valid. */
export interface RecordError {
  readonly index: number;
  readonly detail: string;
}

/** Why a batch was rejected. */
export interface BatchValidationError {
  readonly code: ErrorCode;
  readonly detail: string;
  /**
   * The invalid records, at most `LIMITS.recordErrorsMax`. Clients use the list to identify the valid ones. Empty if
   * the batch as a whole is invalid.
   */
  readonly records: readonly RecordError[];
}

export function isBatchValidationError(result: ProducedBatch | BatchValidationError): result is BatchValidationError {
  return "code" in result;
}

function invalid(detail: string): BatchValidationError {
  return { code: "invalid_record", detail, records: [] };
}

/**
 * Validates the header without decompressing the batch, and returns null if it is valid. The checks run in Kafka's
 * order, so a batch with several problems gets the same error. Timestamps are checked later, with the records.
 */
export function validateBatchHeader(batch: RecordBatch, options: ValidateBatchOptions): BatchValidationError | null {
  if (batch.baseOffset !== 0) return invalid(`The base offset must be 0, got ${batch.baseOffset}`);
  if (batch.sizeBytes > options.batchBytesMax) {
    const detail = `The batch of ${batch.sizeBytes} bytes exceeds max.message.bytes (${options.batchBytesMax})`;
    return { code: "too_large", detail, records: [] };
  }
  const recordCount = batch.recordCount;
  if (recordCount <= 0) return invalid(`Invalid record count ${recordCount}`);
  if (recordCount !== batch.lastOffsetDelta + 1) {
    return invalid(`The record count ${recordCount} does not match the last offset delta ${batch.lastOffsetDelta}`);
  }
  if (batch.isControl) return invalid("Clients are not allowed to write control batches");
  if (hasDedupId(batch)) return invalid(`Producer id ${batch.producerId} is reserved. Use -1 for no producer`);
  const hasProducer = batch.hasProducerId;
  if (hasProducer && batch.baseSequence < 0) {
    return invalid(`Producer ${batch.producerId} sent an invalid base sequence ${batch.baseSequence}`);
  }
  if (hasProducer && batch.producerEpoch < 0) {
    return invalid(`Producer ${batch.producerId} sent an invalid epoch ${batch.producerEpoch}`);
  }
  if (batch.isTransactional && !hasProducer) return invalid("A transactional batch must have a producer id");
  if ((batch.attributes & DELETE_HORIZON_BIT) !== 0) return invalid("Clients are not allowed to set a delete horizon");
  if (batch.codec === null) return invalid(`Unknown compression codec ${batch.attributes & 7}`);
  if (options.timestampType === "CreateTime" && batch.hasLogAppendTime) {
    const detail = "The batch has timestamp type LogAppendTime, but the topic uses CreateTime";
    return { code: "invalid_timestamp", detail, records: [] };
  }
  return null;
}

/**
 * Validates the records of a batch, without allocating if they are valid. It works incrementally, because a compressed
 * batch may contain millions of records.
 */
export class RecordValidator {
  readonly #batch: RecordBatch;
  readonly #options: ValidateBatchOptions;
  readonly #reader: ByteReader;
  readonly #recordErrors: RecordError[] = [];
  #hasBadTimestamp = false;
  #index = 0;
  #maxTimestamp = -Infinity;

  /** `plain` is the decompressed records of a compressed batch, or null for an uncompressed batch. */
  constructor(batch: RecordBatch, plain: Uint8Array | null, options: ValidateBatchOptions) {
    this.#batch = batch;
    this.#options = options;
    this.#reader = plain === null ? new ByteReader(batch.bytes, BATCH_HEADER_BYTES) : new ByteReader(plain);
  }

  /** Validates up to `recordsMax` more records. Returns null if records remain. */
  next(recordsMax: number): ProducedBatch | BatchValidationError | null {
    const { recordCount, baseTimestamp } = this.#batch;
    const { timestampType, nowMs, timestampAfterMsMax, timestampBeforeMsMax, requireKeys } = this.#options;
    const reader = this.#reader;
    const { bytes, end } = reader;
    const left = recordCount - this.#index;
    if (left * RECORD_BYTES_MIN > end - reader.at) {
      return invalid(`${left} records do not fit into ${end - reader.at} bytes`);
    }
    const checkTimestamps = timestampType === "CreateTime";
    if (checkTimestamps && !Number.isSafeInteger(baseTimestamp)) {
      const detail = `The base timestamp ${baseTimestamp} is out of range. Use milliseconds since 1970, ` +
        `at most ${TIMESTAMP_MAX}`;
      return { code: "invalid_timestamp", detail, records: [] };
    }
    const newest = Math.min(nowMs + timestampAfterMsMax, TIMESTAMP_MAX);
    const oldest = Math.max(0, nowMs - timestampBeforeMsMax);
    const until = Math.min(recordCount, this.#index + recordsMax);
    const prefix = createRecordPrefix();
    let maxTimestamp = this.#maxTimestamp;
    for (let index = this.#index; index < until; index++) {
      if (walkPlainRecord(bytes, reader.at, end, prefix)) {
        reader.at = prefix.end;
      } else {
        readRecordPrefix(reader, prefix);
        skipRecordBody(reader, prefix);
        if (reader.error !== null) return invalid(`Record ${index}: ${reader.error}`);
      }
      if (prefix.offsetDelta !== index) {
        return invalid(`The offset delta of record ${index} is ${prefix.offsetDelta}, not ${index}`);
      }
      const timestamp = baseTimestamp + prefix.timestampDelta;
      if (timestamp > maxTimestamp) maxTimestamp = timestamp;
      if (prefix.keyBytes === -1 && requireKeys) {
        this.#rejectMissingKey(index);
      } else if (checkTimestamps && timestamp !== TIMESTAMP_NONE && !(timestamp >= oldest && timestamp <= newest)) {
        this.#rejectTimestamp(index, timestamp, oldest, newest);
      }
    }
    this.#index = until;
    this.#maxTimestamp = maxTimestamp;
    return until < recordCount ? null : this.#end();
  }

  #end(): ProducedBatch | BatchValidationError {
    const reader = this.#reader;
    reader.finish();
    if (reader.error !== null) return invalid(reader.error);
    if (this.#recordErrors.length === 0) return { batch: this.#batch, maxTimestamp: this.#maxTimestamp };
    return {
      code: this.#hasBadTimestamp ? "invalid_timestamp" : "invalid_record",
      detail: this.#recordErrors[0]!.detail,
      records: this.#recordErrors,
    };
  }

  #rejectMissingKey(index: number): void {
    const where = this.#options.partitionName === undefined ? "" : ` in topic partition ${this.#options.partitionName}`;
    this.#reject(index, `Compacted topic cannot accept message without key${where}`);
  }

  #rejectTimestamp(index: number, timestamp: TimestampMs, oldest: TimestampMs, newest: TimestampMs): void {
    this.#hasBadTimestamp = true;
    const range = `The timestamp should be within [${oldest}, ${newest}]`;
    this.#reject(index, `Timestamp ${timestamp} of message with offset ${index} is out of range. ${range}`);
  }

  #reject(index: number, detail: string): void {
    if (this.#recordErrors.length < LIMITS.recordErrorsMax) this.#recordErrors.push({ index, detail });
  }
}
