/** Fuzzes the parsing, validation, decompression and reading of record batches. */
import assert from "node:assert/strict";
import type { Codec } from "../../../src/platform/compression.ts";
import { crc32c } from "../../../src/bytes/crc32c.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch, decompressRecords, decompressRecordsSync } from "../../../src/records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../../src/records/read_records.ts";
import { isBatchParseError, parseRecordBatch, type RecordBatch } from "../../../src/records/record_batch.ts";
import { isBatchValidationError, validateBatchHeader } from "../../../src/records/validate_batch.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { validateProduced } from "../../records/validate_produced.ts";
import { SeededRandom } from "../../seeded_random.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate, randomBytes } from "../mutation.ts";
import { allowErrors } from "./documented_errors.ts";

const NOW_MS = 1_760_000_000_000;
const BATCH_BYTES_MAX = 1_048_588;
const CRC_AT = 17;
const CRC_START = 21;
const DECOMPRESSED_BYTES_MAX = 64 * 1024;
const RECORDS_OPTIONS = {
  nowMs: NOW_MS,
  timestampType: "CreateTime",
  batchBytesMax: BATCH_BYTES_MAX,
  timestampAfterMsMax: 3_600_000,
  timestampBeforeMsMax: Infinity,
  requireKeys: false,
} as const;

function randomBatch(random: SeededRandom): RecordBatch {
  const count = 1 + random.below(4);
  const inputs = Array.from({ length: count }, () => ({
    key: random.below(2) === 0 ? null : randomBytes(random, random.below(6)),
    value: random.below(6) === 0 ? null : randomBytes(random, random.below(40)),
    headers: random.below(3) === 0 ? [{ key: "h", value: randomBytes(random, random.below(4)) }] : [],
    timestamp: NOW_MS + random.below(1_000) - 500,
  }));
  return buildRecordBatch(inputs, { nowMs: NOW_MS, baseOffset: random.below(8) === 0 ? random.uint32() : 0 });
}

/** Repairs the length, magic and CRC, so that the input reaches the code after those checks. */
function resealed(bytes: Uint8Array): Uint8Array {
  if (bytes.length < 61) return bytes;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  view.setInt32(8, bytes.length - 12);
  bytes[16] = 2;
  view.setUint32(CRC_AT, crc32c(bytes, CRC_START));
  return bytes;
}

/** Generates a batch that is valid, corrupt, or corrupt with a repaired CRC. */
export function anyBatch(random: SeededRandom): Uint8Array {
  const bytes = randomBatch(random).bytes;
  if (random.below(6) === 0) return bytes;
  const mutated = mutate(random, bytes);
  return random.below(3) === 0 ? mutated : resealed(mutated);
}

function checkPlain(batch: RecordBatch, plain?: Uint8Array): void {
  const more = plain === undefined ? {} : { plain };
  const result = validateProduced(batch, RECORDS_OPTIONS, plain);
  const strict = validateProduced(batch, { ...RECORDS_OPTIONS, requireKeys: true, timestampBeforeMsMax: 0 }, plain);
  if (isBatchValidationError(strict)) {
    const indexes = strict.records.map(({ index }) => index);
    assert.ok(indexes.every((index, at) => index > (indexes[at - 1] ?? -1) && index < batch.recordCount));
  }
  const records = readRecords(batch, more);
  if (isRecordsDecodeError(records)) {
    // Every batch that is accepted from a producer must be readable.
    assert.ok(isBatchValidationError(result), `A batch was accepted that cannot be read: ${records.error}`);
    return;
  }
  if (!isBatchValidationError(result)) {
    assert.equal(records.length, batch.recordCount);
    if (!batch.hasLogAppendTime) {
      assert.equal(result.maxTimestamp, Math.max(...records.map(({ timestamp }) => timestamp)));
    }
  }
  for (let at = 1; at < records.length; at++) assert.ok(records[at]!.offset > records[at - 1]!.offset);
  const from = batch.baseOffset + 1;
  const later = readRecords(batch, { ...more, from, recordsMax: 1 });
  assert.ok(isRecordsDecodeError(later) || later.length <= 1);
}

export const batches: FuzzTarget = {
  name: "batches",
  weight: 180,
  inputsPerSubject: 1_000_000,
  open: async () => ({
    generate: anyBatch,
    check(input) {
      for (const verifyCrc of [true, false]) {
        const batch = parseRecordBatch(input, 0, { verifyCrc, batchBytesMax: BATCH_BYTES_MAX });
        if (isBatchParseError(batch)) continue;
        assert.ok(batch.sizeBytes <= input.length);
        if (batch.codec === "none") checkPlain(batch);
        else validateBatchHeader(batch, RECORDS_OPTIONS);
      }
    },
  }),
};

const CODECS: readonly Codec[] = ["gzip", "snappy", "lz4", "zstd"];

/** Fuzzes compressed batches whose payload is corrupt or declares an excessive size. */
export const compressedBatches: FuzzTarget = {
  name: "compressed_batches",
  weight: 12,
  inputsPerSubject: 100_000,
  async open() {
    const { compression } = currentPlatform({ memory: true });
    const rng = new SeededRandom(3);
    const good = await Promise.all(
      CODECS.flatMap((codec) => Array.from({ length: 6 }, () => compressBatch(randomBatch(rng), codec, compression))),
    );
    return {
      generate(random) {
        const bytes = random.pick(good).bytes;
        if (random.below(5) === 0) return resealed(mutate(random, bytes));
        const block = mutate(random, bytes.subarray(61));
        const batch = new Uint8Array(61 + block.length);
        batch.set(bytes.subarray(0, 61));
        batch.set(block, 61);
        return resealed(batch);
      },
      async check(input) {
        const batch = parseRecordBatch(input, 0, { verifyCrc: true, batchBytesMax: BATCH_BYTES_MAX });
        if (isBatchParseError(batch)) return;
        let plain: Uint8Array;
        let syncResult: Uint8Array | null = null;
        let isCorrupt = false;
        try {
          syncResult = decompressRecordsSync(batch, compression, DECOMPRESSED_BYTES_MAX);
        } catch (thrown) {
          allowErrors(thrown, ["corrupt_batch"]);
          isCorrupt = true;
        }
        try {
          plain = await decompressRecords(batch, compression, DECOMPRESSED_BYTES_MAX);
        } catch (thrown) {
          assert.equal(syncResult, null, "Synchronous decompression succeeded, but asynchronous decompression failed");
          return allowErrors(thrown, ["corrupt_batch", "too_large"]);
        }
        assert.ok(!isCorrupt, "Synchronous decompression failed, but asynchronous decompression succeeded");
        if (syncResult !== null) assert.deepEqual(syncResult, plain);
        assert.ok(
          plain.length <= Math.max(DECOMPRESSED_BYTES_MAX, input.length),
          `Decompressed to ${plain.length} bytes`,
        );
        if (batch.codec === "none") checkPlain(batch);
        else checkPlain(batch, plain);
      },
    };
  },
};
