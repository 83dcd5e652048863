/**
 * What a broker checks of a batch that a producer sent (Kafka's LogValidator). Where Kafka rebuilds
 * a batch whose offset deltas are not 0 … n−1, we refuse it: no known client sends such a one.
 */
import type { ErrorCode } from "../base/errors.ts";
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "./record_batch.ts";
import { makeRecordFront, readRecordFront, skipRecordBody, walkPlainRecord } from "./walk_records.ts";

const TIMESTAMP_NONE: TimestampMs = -1;
/**
 * The largest record timestamp, whatever `message.timestamp.after.max.ms` allows. It is the limit of a JavaScript `Date`
 * (the year 275760), and keeps timestamps and their deltas below 2^53, above which records cannot be decoded.
 */
export const TIMESTAMP_MAX: TimestampMs = 8_640_000_000_000_000;
const DELETE_HORIZON_BIT = 1 << 6;
/** A record has seven bytes at least: six one-byte fields behind its length. */
const RECORD_BYTES_MIN = 7;

export interface ValidateBatchOptions {
  readonly nowMs: TimestampMs;
  /** `message.timestamp.type`. With LogAppendTime the producer's timestamps do not matter and are not checked. */
  readonly timestampType: "CreateTime" | "LogAppendTime";
  /** `max.message.bytes`, the batch's header included. */
  readonly batchBytesMax: number;
  /** `message.timestamp.after.max.ms`: how far ahead of `nowMs` a record may be. */
  readonly timestampAfterMsMax: number;
  /** `message.timestamp.before.max.ms`: how far behind; Kafka's default is Infinity here. */
  readonly timestampBeforeMsMax: number;
  /** Compacted topics take no record without a key. */
  readonly requireKeys: boolean;
  /** `topic-partition`, which Kafka's answer to a record without a key names. */
  readonly partitionName?: string;
}

/** A batch that may be appended. */
export interface ProducedBatch {
  readonly batch: RecordBatch;
  /**
   * The largest timestamp of its records. Some clients write another one into the header (kafkajs, older versions of
   * Sarama): where the two differ, stamp this one.
   */
  readonly maxTimestamp: TimestampMs;
}

/** A record that may not be appended, in a batch whose other records may. */
export interface RecordError {
  readonly index: number;
  readonly detail: string;
}

/** Why a batch may not be appended. */
export interface BatchValidationError {
  readonly code: ErrorCode;
  readonly detail: string;
  /**
   * The records at fault, by which clients tell the good ones apart; at most `LIMITS.recordErrorsMax`. None where the
   * whole batch is wrong.
   */
  readonly records: readonly RecordError[];
}

/** Whether a batch may not be appended. */
export function isBatchRefusal(answer: ProducedBatch | BatchValidationError): answer is BatchValidationError {
  return "code" in answer;
}

function invalid(detail: string): BatchValidationError {
  return { code: "invalid_record", detail, records: [] };
}

/**
 * What can be refused without opening the batch; null: nothing. In the order in which Kafka looks, so that a batch with
 * two faults gets Kafka's answer. The header's timestamps are not checked here: that needs the records.
 */
export function refuseHeader(batch: RecordBatch, options: ValidateBatchOptions): BatchValidationError | null {
  if (batch.baseOffset !== 0) return invalid(`The base offset is ${batch.baseOffset}, not 0`);
  if (batch.sizeBytes > options.batchBytesMax) {
    const detail = `The batch has ${batch.sizeBytes} bytes; max.message.bytes is ${options.batchBytesMax}`;
    return { code: "too_large", detail, records: [] };
  }
  const recordCount = batch.recordCount;
  if (recordCount <= 0) return invalid(`The record count is ${recordCount}`);
  if (recordCount !== batch.lastOffsetDelta + 1) {
    return invalid(`The record count is ${recordCount}, the last offset delta ${batch.lastOffsetDelta}`);
  }
  if (batch.isControl) return invalid("A control batch comes from the broker only");
  const hasProducer = batch.hasProducerId;
  if (hasProducer && batch.baseSequence < 0) {
    return invalid(`Producer ${batch.producerId} sent the base sequence ${batch.baseSequence}`);
  }
  if (hasProducer && batch.producerEpoch < 0) {
    return invalid(`Producer ${batch.producerId} sent the epoch ${batch.producerEpoch}`);
  }
  if (batch.isTransactional && !hasProducer) return invalid("A transactional batch has no producer id");
  if ((batch.attributes & DELETE_HORIZON_BIT) !== 0) return invalid("Only the broker sets a delete horizon");
  if (batch.codec === null) return invalid(`Codec ${batch.attributes & 7} is unknown`);
  if (options.timestampType === "CreateTime" && batch.hasLogAppendTime) {
    return { code: "invalid_timestamp", detail: "The batch says LogAppendTime, the topic CreateTime", records: [] };
  }
  return null;
}

/**
 * Walks the records of a batch and allocates nothing for one that is as it should be. In steps, since a compressed batch
 * may hold millions of records.
 */
export class RecordValidator {
  readonly #batch: RecordBatch;
  readonly #options: ValidateBatchOptions;
  readonly #reader: ByteReader;
  readonly #refused: RecordError[] = [];
  #hasBadTimestamp = false;
  #index = 0;
  #maxTimestamp = -Infinity;

  /** `plain`: the opened records of a compressed batch, null for another. */
  constructor(batch: RecordBatch, plain: Uint8Array | null, options: ValidateBatchOptions) {
    this.#batch = batch;
    this.#options = options;
    this.#reader = plain === null ? new ByteReader(batch.bytes, BATCH_HEADER_BYTES) : new ByteReader(plain);
  }

  /** Checks up to `recordsMax` more records. Null: there are more. */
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
    const front = makeRecordFront();
    let maxTimestamp = this.#maxTimestamp;
    for (let index = this.#index; index < until; index++) {
      if (walkPlainRecord(bytes, reader.at, end, front)) {
        reader.at = front.end;
      } else {
        readRecordFront(reader, front);
        skipRecordBody(reader, front);
        if (reader.fault !== null) return invalid(`Record ${index}: ${reader.fault}`);
      }
      if (front.offsetDelta !== index) {
        return invalid(`The offset delta of record ${index} is ${front.offsetDelta}, not ${index}`);
      }
      const timestamp = baseTimestamp + front.timestampDelta;
      if (timestamp > maxTimestamp) maxTimestamp = timestamp;
      if (front.keyBytes === -1 && requireKeys) {
        this.#refuseKey(index);
      } else if (checkTimestamps && timestamp !== TIMESTAMP_NONE && !(timestamp >= oldest && timestamp <= newest)) {
        this.#refuseTimestamp(index, timestamp, oldest, newest);
      }
    }
    this.#index = until;
    this.#maxTimestamp = maxTimestamp;
    return until < recordCount ? null : this.#end();
  }

  #end(): ProducedBatch | BatchValidationError {
    const reader = this.#reader;
    reader.finish();
    if (reader.fault !== null) return invalid(reader.fault);
    if (this.#refused.length === 0) return { batch: this.#batch, maxTimestamp: this.#maxTimestamp };
    return {
      code: this.#hasBadTimestamp ? "invalid_timestamp" : "invalid_record",
      detail: this.#refused[0]!.detail,
      records: this.#refused,
    };
  }

  #refuseKey(index: number): void {
    const where = this.#options.partitionName === undefined ? "" : ` in topic partition ${this.#options.partitionName}`;
    this.#refuse(index, `Compacted topic cannot accept message without key${where}`);
  }

  #refuseTimestamp(index: number, timestamp: TimestampMs, oldest: TimestampMs, newest: TimestampMs): void {
    this.#hasBadTimestamp = true;
    const range = `The timestamp should be within [${oldest}, ${newest}]`;
    this.#refuse(index, `Timestamp ${timestamp} of message with offset ${index} is out of range. ${range}`);
  }

  #refuse(index: number, detail: string): void {
    if (this.#refused.length < LIMITS.recordErrorsMax) this.#refused.push({ index, detail });
  }
}
