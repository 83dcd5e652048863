import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { crc32c } from "../../src/bytes/crc32c.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { isBatchParseError, parseRecordBatch, RecordBatch } from "../../src/records/record_batch.ts";
import {
  isBatchValidationError,
  RecordValidator,
  type ValidateBatchOptions,
} from "../../src/records/validate_batch.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { GOLDEN_RECORDS, goldenBatchBytes } from "./golden_batch.ts";
import { validateProduced } from "./validate_produced.ts";

const ROUNDS = bySize(5_000, 50_000, 1_000_000);

const NOW = 1_760_000_000_000;
const HOUR = 3_600_000;
const OPTIONS: ValidateBatchOptions = {
  nowMs: NOW,
  timestampType: "CreateTime",
  batchBytesMax: 1_048_588,
  timestampAfterMsMax: HOUR,
  timestampBeforeMsMax: Infinity,
  requireKeys: false,
};

/** Returns the largest timestamp of a valid batch, or the error code followed by the indexes of the invalid records. */
function responseOf(
  bytes: Uint8Array | RecordBatch,
  options: Partial<ValidateBatchOptions> = {},
  plain?: Uint8Array,
): string | number {
  const batch = bytes instanceof RecordBatch ? bytes : new RecordBatch(bytes);
  const result = validateProduced(batch, { ...OPTIONS, ...options }, plain);
  if (!isBatchValidationError(result)) return result.maxTimestamp;
  return [result.code, ...result.records.map(({ index }) => index)].join(" ");
}

/** Returns a modified golden batch. Its records start at bytes 61, 79 and 86. */
function changed(change: (view: DataView, bytes: Uint8Array) => void): Uint8Array {
  const bytes = goldenBatchBytes();
  change(new DataView(bytes.buffer), bytes);
  return bytes;
}

const at = (timestamp: number): RecordInput => ({ key: null, value: null, headers: [], timestamp });

test("batch validation computes the largest timestamp from the records, not the header (kafkajs)", () => {
  assert.equal(responseOf(goldenBatchBytes()), NOW + 100);
  assert.equal(responseOf(changed((view) => view.setBigInt64(35, 5n))), NOW + 100);
});

test("batch validation rejects invalid header fields", () => {
  assert.equal(responseOf(changed((view) => view.setBigInt64(0, 1n))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt32(57, 0))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt32(57, -3))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt32(57, 4))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt32(23, 1))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt16(21, 1 << 5))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt16(21, 1 << 4))), "invalid_record");
  assert.equal(responseOf(changed((view) => view.setInt16(21, 1 << 6))), "invalid_record");
  for (const codec of [5, 6, 7]) {
    assert.equal(responseOf(changed((view) => view.setInt16(21, codec))), "invalid_record");
  }
});

test("batch validation requires an epoch and a sequence from an idempotent producer", () => {
  const withProducer = (epoch: number, sequence: number) =>
    responseOf(changed((view) => {
      view.setBigInt64(43, 0n);
      view.setInt16(51, epoch);
      view.setInt32(53, sequence);
      view.setInt16(21, 1 << 4);
    }));
  assert.equal(withProducer(0, -1), "invalid_record");
  assert.equal(withProducer(-1, 0), "invalid_record");
  assert.equal(withProducer(0, 0), NOW + 100);
});

test("batch validation enforces max.message.bytes exactly", () => {
  const sizeBytes = goldenBatchBytes().length;
  assert.equal(responseOf(goldenBatchBytes(), { batchBytesMax: sizeBytes + 1 }), NOW + 100);
  assert.equal(responseOf(goldenBatchBytes(), { batchBytesMax: sizeBytes }), NOW + 100);
  assert.equal(responseOf(goldenBatchBytes(), { batchBytesMax: sizeBytes - 1 }), "too_large");
});

test("batch validation rejects malformed records", () => {
  assert.equal(responseOf(changed((_, bytes) => bytes[61] = 0x20)), "invalid_record"); // its length
  assert.equal(responseOf(changed((_, bytes) => bytes[64] = 0x02)), "invalid_record"); // its offset delta
  assert.equal(responseOf(changed((_, bytes) => bytes[82] = 0x06)), "invalid_record"); // its offset delta
  assert.equal(responseOf(changed((_, bytes) => bytes[83] = 0x7e)), "invalid_record"); // its key's length
  assert.equal(responseOf(changed((_, bytes) => bytes[85] = 0x02)), "invalid_record"); // a header that is missing
  assert.equal(responseOf(changed((_, bytes) => bytes[85] = 0x01)), "invalid_record"); // −1 headers
  assert.equal(responseOf(changed((_, bytes) => bytes[83] = 0x03)), "invalid_record"); // a key of −2 bytes
});

test("batch validation rejects bytes after the last record", () => {
  const bytes = new Uint8Array(goldenBatchBytes().length + 1);
  bytes.set(goldenBatchBytes());
  new DataView(bytes.buffer).setInt32(8, bytes.length - 12);
  assert.equal(responseOf(bytes), "invalid_record");
});

test("batch validation requires keys for a compacted topic and accepts an empty key", () => {
  assert.equal(responseOf(goldenBatchBytes(), { requireKeys: true }), "invalid_record 1");
  const keyed = buildRecordBatch([GOLDEN_RECORDS[0]!, GOLDEN_RECORDS[2]!], { nowMs: NOW });
  assert.equal(responseOf(keyed, { requireKeys: true }), NOW + 100);
});

test("batch validation enforces both timestamp limits to the millisecond", () => {
  const build = (timestamp: number) => buildRecordBatch([at(NOW), at(timestamp)], { nowMs: NOW });
  assert.equal(responseOf(build(NOW + HOUR)), NOW + HOUR);
  assert.equal(responseOf(build(NOW + HOUR + 1)), "invalid_timestamp 1");
  assert.equal(responseOf(build(NOW - 10), { timestampBeforeMsMax: 10 }), NOW);
  assert.equal(responseOf(build(NOW - 11), { timestampBeforeMsMax: 10 }), "invalid_timestamp 1");
  assert.equal(responseOf(build(0)), NOW);
  assert.equal(responseOf(build(-1)), NOW, "-1 is Kafka's 'no timestamp'");
  assert.equal(responseOf(build(-2)), "invalid_timestamp 1");
});

test("RecordValidator rejects timestamps that cannot be read back, whatever the topic allows", () => {
  const unlimited = { timestampAfterMsMax: 2 ** 63 };
  const build = (timestamp: number) => buildRecordBatch([at(NOW), at(timestamp)], { nowMs: NOW });
  assert.equal(responseOf(build(8.64e15), unlimited), 8.64e15);
  assert.equal(responseOf(build(8.64e15 + 1), unlimited), "invalid_timestamp 1");
  for (const base of [2n ** 53n - 1n, 2n ** 53n, 2n ** 63n - 1n, -(2n ** 53n), -(2n ** 63n)]) {
    const batch = changed((view) => view.setBigInt64(27, base));
    assert.match(String(responseOf(batch, unlimited)), /^invalid_timestamp/, String(base));
  }
  // The delta brings the record's timestamp back into range, but the base timestamp has lost precision.
  const compensated = buildRecordBatch([at(Number.MAX_SAFE_INTEGER), at(0)], { nowMs: NOW });
  new DataView(compensated.bytes.buffer, compensated.bytes.byteOffset).setBigInt64(27, 2n ** 53n + 1n);
  assert.equal(responseOf(compensated, unlimited), "invalid_timestamp");
  // The broker replaces the header's maximum timestamp with that of the records.
  assert.equal(responseOf(changed((view) => view.setBigInt64(35, 2n ** 63n - 1n)), unlimited), NOW + 100);
});

test("batch validation ignores timestamps with LogAppendTime", () => {
  const batch = buildRecordBatch([at(NOW + 2 * HOUR)], { nowMs: NOW });
  assert.equal(responseOf(batch, { timestampType: "LogAppendTime" }), NOW + 2 * HOUR);
  const marked = changed((view) => view.setInt16(21, 1 << 3));
  assert.equal(responseOf(marked), "invalid_timestamp");
  assert.equal(responseOf(marked, { timestampType: "LogAppendTime" }), NOW + 100);
});

test("batch validation checks the records of a compressed batch, not only its header", () => {
  const plain = goldenBatchBytes().subarray(61);
  const compressed = (maxTimestamp: number) =>
    changed((view, bytes) => {
      view.setInt16(21, 1);
      view.setBigInt64(35, BigInt(maxTimestamp));
      bytes.fill(0xff, 61);
    });
  for (const declared of [NOW + 100, 5, -1, NOW + 2 * HOUR]) {
    assert.equal(responseOf(compressed(declared), { timestampBeforeMsMax: HOUR }, plain), NOW + 100, `${declared}`);
  }
  assert.equal(responseOf(compressed(5), { requireKeys: true }, plain), "invalid_record 1");
  assert.equal(responseOf(compressed(5), {}, plain.subarray(1)), "invalid_record");
  assert.equal(responseOf(compressed(5), {}, plain.subarray(0, -1)), "invalid_record");
  assert.equal(responseOf(compressed(5), {}, Uint8Array.of(...plain, 0)), "invalid_record");
});

test("batch validation reports every invalid record with its reason", () => {
  const records: RecordInput[] = [
    { ...at(NOW), key: Uint8Array.of(1) },
    at(NOW),
    { ...at(NOW - 11), key: Uint8Array.of(1) },
    at(NOW + HOUR + 1),
  ];
  const batch = buildRecordBatch(records, { nowMs: NOW });
  const options = { ...OPTIONS, timestampBeforeMsMax: 10, partitionName: "orders-3" };
  const result = validateProduced(batch, { ...options, requireKeys: true });
  assert.ok(isBatchValidationError(result));
  const noKey = "Compacted topic cannot accept message without key in topic partition orders-3";
  const fired = `Timestamp ${NOW - 11} of message with offset 2 is out of range. ` +
    `The timestamp should be within [${NOW - 10}, ${NOW + HOUR}]`;
  assert.deepEqual(result, {
    // As in Kafka, one invalid timestamp determines the error code of the batch.
    code: "invalid_timestamp",
    detail: noKey,
    records: [{ index: 1, detail: noKey }, { index: 2, detail: fired }, { index: 3, detail: noKey }],
  });
  assert.equal(responseOf(batch, { timestampBeforeMsMax: 10 }), "invalid_timestamp 2 3");
  assert.equal(responseOf(batch, { requireKeys: true, timestampAfterMsMax: 2 * HOUR }), "invalid_record 1 3");
});

test("batch validation reports at most recordErrorsMax records", () => {
  const reportedCount = (count: number) => {
    const batch = buildRecordBatch(Array.from({ length: count }, () => at(NOW)), { nowMs: NOW });
    const result = validateProduced(batch, { ...OPTIONS, requireKeys: true });
    assert.ok(isBatchValidationError(result));
    return result.records.length;
  };
  const max = LIMITS.recordErrorsMax;
  assert.deepEqual([reportedCount(max - 1), reportedCount(max), reportedCount(max + 1)], [max - 1, max, max]);
});

test("RecordValidator returns the same result for any step size", () => {
  const records = Array.from({ length: 10 }, (_, index) => at(NOW + (index * 7) % 10));
  const batch = buildRecordBatch(records, { nowMs: NOW });
  for (const step of [1, 3, 9, 10, 11]) {
    const check = new RecordValidator(batch, batch.payload, OPTIONS);
    let result = check.next(step);
    let steps = 1;
    for (; result === null; steps += 1) result = check.next(step);
    assert.deepEqual([steps, result], [Math.ceil(10 / step), { batch, maxTimestamp: NOW + 9 }]);
  }
});

test(`batch validation handles ${ROUNDS} mutated batches with a valid checksum`, () => {
  const random = new SeededRandom(23);
  let accepted = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const bytes = random.mutate(goldenBatchBytes());
    if (bytes.length < 61) continue;
    const view = new DataView(bytes.buffer);
    view.setInt32(8, bytes.length - 12);
    view.setInt8(16, 2);
    view.setUint32(17, crc32c(bytes, 21));
    const batch = parseRecordBatch(bytes, 0, { verifyCrc: true, batchBytesMax: 1e6 });
    if (isBatchParseError(batch)) continue;
    const result = validateProduced(batch, OPTIONS);
    if (!isBatchValidationError(result)) accepted++;
  }
  assert.ok(accepted > ROUNDS / 100, `only ${accepted} batches were accepted`);
});
