/**
 * Builds the batches of all internal logs: groups, offsets, leases and the metadata log.
 *
 * The broker replays these logs at every startup and failover, so a committed batch that it cannot read causes a
 * permanent outage. Every batch therefore passes the reader's checks before it is appended.
 */
import { SentinelError } from "../base/errors.ts";
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { buildRecordBatch, recordBytes } from "../records/build_batch.ts";
import { isRecordsDecodeError, readRecords } from "../records/read_records.ts";
import type { RecordInput, StoredRecord } from "../records/record.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "../records/record_batch.ts";

/** Why a stored record cannot be loaded. */
export interface InvalidRecord {
  readonly invalidReason: string;
}

/** How records of one kind are stored. */
export interface InternalFormat<R> {
  encode(record: R): RecordInput;
  /** Returns null for a record type that this broker does not use. */
  decode(stored: StoredRecord): R | InvalidRecord | null;
}

export function isInvalidRecord<R>(decoded: R | InvalidRecord): decoded is InvalidRecord {
  return typeof decoded === "object" && decoded !== null && "invalidReason" in decoded;
}

/**
 * Encodes `records` as one batch for the log `logName`. Throws `too_large` if recovery and followers would reject the
 * batch for its size, and `invalid_parameter` if `format` cannot decode one of its records.
 */
export function buildInternalBatch<R>(
  logName: string,
  records: readonly R[],
  format: InternalFormat<R>,
  nowMs: TimestampMs,
): RecordBatch {
  if (records.length > LIMITS.batchRecordsMax) {
    throw tooLarge(logName, records.length, LIMITS.batchRecordsMax, "records");
  }
  const inputs: RecordInput[] = [];
  let sizeBytes = BATCH_HEADER_BYTES;
  for (const record of records) {
    const input = format.encode(record);
    const timestampDelta = (input.timestamp ?? nowMs) - ((inputs[0] ?? input).timestamp ?? nowMs);
    sizeBytes += recordBytes(input, inputs.length, timestampDelta);
    // Checked after each record: a small request can expand to gigabytes, because every key repeats the group id.
    if (sizeBytes > LIMITS.batchBytesMax) throw tooLarge(logName, sizeBytes, LIMITS.batchBytesMax, "bytes");
    inputs.push(input);
  }
  const batch = buildRecordBatch(inputs, { nowMs });
  const stored = readRecords(batch);
  if (isRecordsDecodeError(stored)) throw unloadable(logName, stored.error);
  for (const record of stored) {
    const decoded = format.decode(record) ?? { invalidReason: "Unknown record type" };
    if (isInvalidRecord(decoded)) throw unloadable(logName, decoded.invalidReason);
  }
  return batch;
}

function tooLarge(logName: string, size: number, limit: number, unit: string): SentinelError {
  const detail = `Rejected a write to ${logName}: it needs at least ${size} ${unit} in one batch, and the limit is ` +
    `${limit}. Split the request into smaller ones`;
  return new SentinelError("too_large", detail, { details: { limit } });
}

function unloadable(logName: string, reason: string): SentinelError {
  const detail = `Rejected a write to ${logName} because the broker could not load it again: ${reason}`;
  return new SentinelError("invalid_parameter", detail);
}
