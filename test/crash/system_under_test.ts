/** The interface through which the harness inspects a broker or a log after recovering it from a crash image. */
import { decompressSnappy } from "../../adapters/node/snappy.ts";
import type { Platform } from "../../src/platform/platform.ts";
import type { StoredRecord } from "../../src/records/record.ts";
import { isRecordsDecodeError, readRecords } from "../../src/records/read_records.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import { markerOutcome } from "../../src/records/transaction_marker.ts";
import { digestOf } from "./ledger.ts";
import type { Observed, ObservedRecord } from "./observed.ts";

export interface SystemUnderTest {
  observe(): Promise<Observed>;
  /** Appends one record to each partition and returns the violations in the responses. */
  append(): Promise<string[]>;
  close(): Promise<void>;
}

export type SutFactory = (platform: Platform) => Promise<SystemUnderTest>;

const DECOMPRESSED_BYTES_MAX = 1_000_000;

/** The value of the records that `append` sends. */
export const APPENDED_VALUE = "appended after the crash";

/** Returns the offset and digest of each record from offset `from` on. */
export function observedRecords(batches: readonly RecordBatch[], from: number): ObservedRecord[] {
  return batches.flatMap((batch) =>
    storedRecords(batch, from).map((record) => ({
      offset: record.offset,
      digest: digestOf(record, batch.leaderEpoch),
    }))
  );
}

/** A transaction marker is reported as a record whose value is its outcome, so that it is checked like any other. */
export function storedRecords(batch: RecordBatch, from: number): StoredRecord[] {
  const outcome = markerOutcome(batch);
  if (outcome !== null) {
    const value = new TextEncoder().encode(outcome);
    return [{ offset: batch.baseOffset, timestamp: batch.maxTimestamp, key: null, value, headers: [] }];
  }
  const plain = batch.codec === "snappy" ? { plain: decompressSnappy(batch.payload, DECOMPRESSED_BYTES_MAX) } : {};
  const records = readRecords(batch, { from, ...plain });
  if (isRecordsDecodeError(records)) {
    throw new Error(`Cannot read the batch at offset ${batch.baseOffset}: ${records.error}`);
  }
  return records;
}

export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
