import { assert } from "../base/assert.ts";
import { SentinelError } from "../base/errors.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { Codec, Compression } from "../platform/compression.ts";
import { BATCH_HEADER_BYTES, BATCH_LENGTH_END, RecordBatch } from "./record_batch.ts";

const CRC_START = 21;
const CODEC_MASK = 7;
/** Codec ids in the batch attributes. */
const CODEC_NUMBERS: Readonly<Record<Codec, number>> = { gzip: 1, snappy: 2, lz4: 3, zstd: 4 };

/** Returns a compressed copy of the batch. Only the codec, length and checksum change in the header. */
export async function compressBatch(
  batch: RecordBatch,
  codec: Codec,
  compression: Compression,
  level?: number,
): Promise<RecordBatch> {
  assert(batch.codec === "none", "The batch is already compressed");
  const block = await compression.compress(codec, batch.payload, level);
  return withPayload(batch, block, CODEC_NUMBERS[codec]);
}

/**
 * Returns the uncompressed record bytes. Fails with `corrupt_batch` if the block is corrupt or its codec is unknown,
 * and with `too_large` if the output would exceed `outputBytesMax`.
 */
export async function decompressRecords(
  batch: RecordBatch,
  compression: Compression,
  outputBytesMax: number,
): Promise<Uint8Array> {
  const codec = knownCodec(batch);
  if (codec === "none") return batch.payload;
  return await compression.decompress(codec, batch.payload, outputBytesMax);
}

/** Synchronous `decompressRecords`. Returns null if the output may exceed `outputBytesMax`. */
export function decompressRecordsSync(
  batch: RecordBatch,
  compression: Compression,
  outputBytesMax: number,
): Uint8Array | null {
  const codec = knownCodec(batch);
  return codec === "none" ? batch.payload : compression.decompressSmall(codec, batch.payload, outputBytesMax);
}

function knownCodec(batch: RecordBatch): Codec | "none" {
  const codec = batch.codec;
  if (codec === null) {
    throw new SentinelError("corrupt_batch", `Unknown compression codec ${batch.attributes & CODEC_MASK}`);
  }
  return codec;
}

/** Returns the uncompressed equivalent of the batch. `plain` is the result of `decompressRecords`. */
export function decompressedBatch(batch: RecordBatch, plain: Uint8Array): RecordBatch {
  return withPayload(batch, plain, 0);
}

function withPayload(batch: RecordBatch, payload: Uint8Array, codecNumber: number): RecordBatch {
  const bytes = new Uint8Array(BATCH_HEADER_BYTES + payload.length);
  bytes.set(batch.bytes.subarray(0, BATCH_HEADER_BYTES));
  bytes.set(payload, BATCH_HEADER_BYTES);
  const view = new DataView(bytes.buffer);
  view.setInt32(8, bytes.length - BATCH_LENGTH_END);
  view.setInt16(21, (batch.attributes & ~CODEC_MASK) | codecNumber);
  view.setUint32(17, crc32c(bytes, CRC_START));
  return new RecordBatch(bytes);
}
