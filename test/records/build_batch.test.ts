import assert from "node:assert/strict";
import { test } from "node:test";
import { BufferPool } from "../../src/bytes/buffer_pool.ts";
import { buildRecordBatch, splitRecords } from "../../src/records/build_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../src/records/read_records.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { BATCH_HEADER_BYTES, isBatchParseError, parseRecordBatch } from "../../src/records/record_batch.ts";
import { isBatchValidationError } from "../../src/records/validate_batch.ts";
import { SeededRandom } from "../seeded_random.ts";
import { GOLDEN_RECORDS, goldenBatchBytes } from "./golden_batch.ts";
import { validateProduced } from "./validate_produced.ts";

const NOW = 1_760_000_000_000;

function randomRecord(random: SeededRandom): RecordInput {
  const bytesOrNull = () => random.below(5) === 0 ? null : random.bytes(random.below(random.pick([3, 70, 300])));
  const headers = Array.from({ length: random.below(4) }, () => ({
    key: random.pick(["", "a", "trace-id", "é", "日本", "😀", "x".repeat(100)]),
    value: bytesOrNull(),
  }));
  const record = { key: bytesOrNull(), value: bytesOrNull(), headers };
  return random.below(2) === 0 ? record : { ...record, timestamp: random.pick([0, NOW, NOW + 1e6, 2 ** 40, NOW - 63]) };
}

test("buildRecordBatch() writes the golden bytes", () => {
  assert.deepEqual(buildRecordBatch(GOLDEN_RECORDS, { nowMs: 1 }).bytes, goldenBatchBytes());
});

test("buildRecordBatch() writes every header field it is given", () => {
  const batch = buildRecordBatch([{ key: null, value: null, headers: [] }], {
    nowMs: NOW,
    baseOffset: 2 ** 52 + 1,
    leaderEpoch: 7,
    producerId: 2n ** 60n,
    producerEpoch: 3,
    baseSequence: 9,
    isTransactional: true,
    isControl: true,
  });
  assert.equal(batch.baseOffset, 2 ** 52 + 1);
  assert.equal(batch.leaderEpoch, 7);
  assert.equal(batch.producerId, 2n ** 60n);
  assert.equal(batch.producerEpoch, 3);
  assert.equal(batch.baseSequence, 9);
  assert.equal(batch.isTransactional, true);
  assert.equal(batch.isControl, true);
  assert.equal(batch.baseTimestamp, NOW);
  assert.equal(batch.codec, "none");
  assert.equal(batch.hasValidCrc(), true);
});

test("buildRecordBatch() builds batches that parse, validate and round-trip", () => {
  const random = new SeededRandom(20);
  for (let round = 0; round < 300; round++) {
    const records = Array.from({ length: 1 + random.below(80) }, () => randomRecord(random));
    const built = buildRecordBatch(records, { nowMs: NOW });
    const batch = parseRecordBatch(built.bytes, 0, { verifyCrc: true, batchBytesMax: 1e9 });
    if (isBatchParseError(batch)) throw new Error(batch.detail);
    const timestamps = records.map((record) => record.timestamp ?? NOW);
    const validated = validateProduced(batch, {
      nowMs: NOW,
      timestampType: "CreateTime",
      batchBytesMax: batch.sizeBytes,
      timestampAfterMsMax: 1e6,
      timestampBeforeMsMax: Infinity,
      requireKeys: false,
    });
    assert.ok(!isBatchValidationError(validated));
    assert.equal(validated.maxTimestamp, Math.max(...timestamps));
    assert.equal(batch.maxTimestamp, Math.max(...timestamps));
    const read = readRecords(batch);
    if (isRecordsDecodeError(read)) throw new Error(read.error);
    const expected = records.map((record, offset) => ({ ...record, offset, timestamp: timestamps[offset] }));
    assert.deepEqual(read, expected);
  }
});

test("buildRecordBatch() throws for an empty record list", () => {
  assert.throws(() => buildRecordBatch([], { nowMs: NOW }), { name: "AssertionError" });
});

test("splitRecords() computes exactly the sizes that buildRecordBatch() produces", () => {
  const random = new SeededRandom(21);
  for (let round = 0; round < 200; round++) {
    const records = Array.from({ length: 1 + random.below(40) }, () => randomRecord(random));
    const batchBytesMax = 400 + random.below(3_000);
    const split = splitRecords(records, { batchBytesMax, nowMs: NOW });
    const bytesOf = (run: readonly RecordInput[]) => buildRecordBatch(run, { nowMs: NOW }).sizeBytes;
    if ("tooLargeRecordIndex" in split) {
      const alone = bytesOf([records[split.tooLargeRecordIndex]!]);
      assert.equal(alone, split.batchBytes);
      assert.ok(alone > batchBytesMax);
      continue;
    }
    assert.deepEqual(split.batches.flat(), records);
    for (const [index, run] of split.batches.entries()) {
      assert.ok(bytesOf(run) <= batchBytesMax);
      const next: readonly RecordInput[] | undefined = split.batches[index + 1];
      if (next !== undefined) {
        assert.ok(bytesOf([...run, next[0]!]) > batchBytesMax, "the next record would have fitted");
      }
    }
  }
});

test("splitRecords() accepts a record at the limit and reports one that is a byte larger", () => {
  const records = [1, 10, 1].map((length) => ({ key: null, value: new Uint8Array(length), headers: [] }));
  const middleBytes = buildRecordBatch([records[1]!], { nowMs: NOW }).sizeBytes;
  const split = splitRecords(records, { batchBytesMax: middleBytes, nowMs: NOW });
  assert.ok("batches" in split);
  assert.deepEqual(split.batches.map((run) => run.length), [1, 1, 1]);
  assert.deepEqual(
    splitRecords(records, { batchBytesMax: middleBytes - 1, nowMs: NOW }),
    { tooLargeRecordIndex: 1, batchBytes: middleBytes },
  );
  const totalBytes = buildRecordBatch(records, { nowMs: NOW }).sizeBytes;
  const one = splitRecords(records, { batchBytesMax: totalBytes, nowMs: NOW });
  assert.ok("batches" in one && one.batches.length === 1);
  const two = splitRecords(records, { batchBytesMax: totalBytes - 1, nowMs: NOW });
  assert.ok("batches" in two && two.batches.length === 2);
  assert.deepEqual(splitRecords([], { batchBytesMax: 100, nowMs: NOW }), { batches: [] });
  assert.equal(BATCH_HEADER_BYTES, 61);
});

test("buildRecordBatch() leaves no stale bytes in a reused buffer", () => {
  const random = new SeededRandom(4);
  const records = Array.from({ length: 500 }, () => randomRecord(random));
  const buffers = new BufferPool({ poisons: true });
  const first = buildRecordBatch(records, { nowMs: NOW, buffers });
  first.refCount!.release();
  assert.equal(buffers.freeBytes, 0);
  first.refCount!.release();
  const second = buildRecordBatch(records, { nowMs: NOW, buffers });
  assert.equal(second.bytes.buffer, first.bytes.buffer);
  assert.deepEqual(second.bytes, buildRecordBatch(records, { nowMs: NOW }).bytes);
});
