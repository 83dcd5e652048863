import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader } from "../../src/bytes/byte_reader.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { BATCH_HEADER_BYTES } from "../../src/records/record_batch.ts";
import {
  createRecordPrefix,
  readRecordPrefix,
  type RecordPrefix,
  skipRecordBody,
  walkPlainRecord,
} from "../../src/records/walk_records.ts";
import { SeededRandom } from "../seeded_random.ts";
import { deepTest } from "../test_size.ts";

const SIZES = [0, 1, 63, 64, 8_191, 8_192];

/** Parses the record at `start` with the slow path. Returns null on error. */
function byReader(bytes: Uint8Array, start: number): RecordPrefix | null {
  const reader = new ByteReader(bytes, start);
  const prefix = createRecordPrefix();
  readRecordPrefix(reader, prefix);
  skipRecordBody(reader, prefix);
  return reader.error === null ? prefix : null;
}

/** Returns encoded records of many sizes and their start positions. */
function manyRecords(random: SeededRandom): { readonly bytes: Uint8Array; readonly starts: readonly number[] } {
  const records: RecordInput[] = [];
  for (let count = 0; count < 200; count++) {
    const key = random.below(3) === 0 ? null : random.bytes(random.pick(SIZES));
    const value = random.below(5) === 0 ? null : random.bytes(random.pick(SIZES));
    const headers = random.below(4) === 0 ? [{ key: "name", value: random.bytes(3) }] : [];
    records.push({ key, value, headers, timestamp: 1_000_000 + random.below(3) * random.below(3_000_000) });
  }
  const batch = buildRecordBatch(records, { nowMs: 0 });
  const starts: number[] = [];
  for (let at = BATCH_HEADER_BYTES; at < batch.sizeBytes; at = byReader(batch.bytes, at)!.end) starts.push(at);
  assert.equal(starts.length, records.length);
  return { bytes: batch.bytes, starts };
}

test("walkPlainRecord() accepts records without headers and agrees with the slow path", () => {
  const { bytes, starts } = manyRecords(new SeededRandom(1));
  let accepted = 0;
  for (const start of starts) {
    const prefix = createRecordPrefix();
    const expected = byReader(bytes, start)!;
    if (!walkPlainRecord(bytes, start, bytes.length, prefix)) continue;
    accepted++;
    assert.deepEqual(prefix, expected);
  }
  assert.ok(accepted > starts.length / 3 && accepted < starts.length, `${accepted}`);
});

deepTest("walkPlainRecord() accepts nothing that the slow path rejects, and has no effect when it declines", () => {
  const random = new SeededRandom(2);
  const { bytes, starts } = manyRecords(random);
  let accepted = 0;
  for (let count = 0; count < 40_000; count++) {
    const start = random.pick(starts);
    const end = Math.min(bytes.length, start + random.below(count % 2 === 0 ? 40 : 20_000));
    const record = bytes.slice(start, end);
    // Mutate only the leading varints. Later bytes belong to a value.
    for (let flips = random.below(3); flips > 0 && record.length > 0; flips--) {
      record[random.below(Math.min(record.length, 14))] = random.below(256);
    }
    const prefix = createRecordPrefix();
    if (walkPlainRecord(record, 0, record.length, prefix)) {
      accepted++;
      assert.deepEqual(prefix, byReader(record, 0));
    } else {
      assert.deepEqual(prefix, createRecordPrefix());
    }
  }
  assert.ok(accepted > 1_000, `${accepted}`);
});

test("walkPlainRecord() rejects a record that extends past the end", () => {
  const bytes = buildRecordBatch([{ key: null, value: new Uint8Array(100), headers: [] }], { nowMs: 0 }).bytes;
  const prefix = createRecordPrefix();
  for (let end = BATCH_HEADER_BYTES; end < bytes.length; end++) {
    assert.equal(walkPlainRecord(bytes, BATCH_HEADER_BYTES, end, prefix), false);
  }
  assert.equal(walkPlainRecord(bytes, BATCH_HEADER_BYTES, bytes.length, prefix), true);
});
