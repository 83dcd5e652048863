/** How a topic wants its batches stored (`compression.type`), and how those that producers have compressed are opened. */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Compression } from "../../platform/compression.ts";
import { compressBatch, decompressedBatch, openBatch, openSmallBatch } from "../../records/compressed_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { TopicSettings } from "../../metadata/topic_config.ts";

/** Whether a batch is stored in another form than it has. */
export function mustBeConverted(batch: RecordBatch, settings: TopicSettings): boolean {
  return settings.codec !== null && settings.codec !== batch.codec;
}

/** The records of a batch that a producer has compressed. */
export async function openProduced(batch: RecordBatch, compression: Compression): Promise<Uint8Array> {
  try {
    return await openBatch(batch, compression, LIMITS.decompressedBytesMax);
  } catch (thrown) {
    throw notOpened(thrown);
  }
}

/** As `openProduced`, at once; null where the batch is too large for that. */
export function openSmallProduced(batch: RecordBatch, compression: Compression): Uint8Array | null {
  try {
    return openSmallBatch(batch, compression, LIMITS.decompressedAtOnceBytesMax);
  } catch (thrown) {
    throw notOpened(thrown);
  }
}

/** A batch that cannot be decompressed is an invalid record. Its checksum is right, so a retry cannot help. */
function notOpened(thrown: unknown): unknown {
  if (!(thrown instanceof SentinelError) || thrown.code !== "corrupt_batch") return thrown;
  return new SentinelError("invalid_record", `The batch cannot be opened: ${thrown.message}`, { cause: thrown });
}

/** The batch in its topic's codec. `plain`: its records, if it is compressed. `too_large` when it has grown past the bound. */
export async function convertedBatch(
  batch: RecordBatch,
  plain: Uint8Array | null,
  settings: TopicSettings,
  compression: Compression,
): Promise<RecordBatch> {
  const { codec, codecLevel, batchBytesMax } = settings;
  if (codec === null || codec === batch.codec) return batch;
  const opened = plain === null ? batch : decompressedBatch(batch, plain);
  const converted = codec === "none" ? opened : await compressBatch(opened, codec, compression, codecLevel);
  if (converted.sizeBytes <= batchBytesMax) return converted;
  throw new SentinelError(
    "too_large",
    `In the form of the topic (${codec === "none" ? "uncompressed" : codec}) the batch has ${converted.sizeBytes} ` +
      `bytes; max.message.bytes is ${batchBytesMax}`,
  );
}
