import assert from "node:assert/strict";
import { test } from "node:test";
import { createBatch, createBatchOfSize, textValue } from "../../bench/payloads.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { isBatchParseError, parseRecordBatch } from "../../src/records/record_batch.ts";

test("makeBatchOfSize() returns a valid batch of exactly the requested size", () => {
  for (const sizeBytes of [4_000, 64_000, 1_000_000]) {
    const batch = createBatchOfSize(sizeBytes);
    assert.equal(batch.sizeBytes, sizeBytes);
    const options = { verifyCrc: true, batchBytesMax: LIMITS.batchBytesMax };
    assert.ok(!isBatchParseError(parseRecordBatch(batch.bytes, 0, options)));
  }
});

test("makeBatch() is deterministic", () => {
  assert.deepEqual(createBatch(10, 100).bytes, createBatch(10, 100).bytes);
  assert.equal(createBatch(10, 100).recordCount, 10);
});

test("textValue() returns text that needs no escaping in JSON", () => {
  const text = new TextDecoder().decode(textValue(1_000, 7));
  assert.equal(JSON.stringify(text).length, 1_002);
  assert.notDeepEqual(textValue(100, 1), textValue(100, 2));
});
