/** Generates the records that the workloads write. Their values are pseudo-random and identical in every run. */
import { buildRecordBatch } from "../src/records/build_batch.ts";
import type { RecordInput } from "../src/records/record.ts";
import type { RecordBatch } from "../src/records/record_batch.ts";

/** The timestamp of every record. It is fixed so that runs are reproducible. */
export const RECORD_TIMESTAMP_MS = 1_760_000_000_000;

/** Returns pseudo-random letters and digits, which need no escaping in JSON. */
export function textValue(sizeBytes: number, seed: number): Uint8Array {
  const bytes = new Uint8Array(sizeBytes);
  let state = (seed * 2_654_435_761) >>> 0 || 1;
  for (let at = 0; at < sizeBytes; at++) {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    const digit = (state >>> 24) % 36;
    bytes[at] = digit < 10 ? 48 + digit : 87 + digit;
  }
  return bytes;
}

export function createRecords(count: number, valueBytes: number): RecordInput[] {
  return Array.from({ length: count }, (_, index) => ({
    key: null,
    value: textValue(valueBytes, index + 1),
    headers: [],
  }));
}

export function createBatch(recordCount: number, valueBytes: number): RecordBatch {
  return buildRecordBatch(createRecords(recordCount, valueBytes), { nowMs: RECORD_TIMESTAMP_MS });
}

/** Creates a single-record batch of exactly `sizeBytes`. */
export function createBatchOfSize(sizeBytes: number): RecordBatch {
  let valueBytes = sizeBytes - 75;
  while (true) {
    const batch = createBatch(1, valueBytes);
    if (batch.sizeBytes === sizeBytes) return batch;
    valueBytes += sizeBytes - batch.sizeBytes;
  }
}
