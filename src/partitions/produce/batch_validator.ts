import { SentinelError } from "../../base/errors.ts";
import type { TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TopicSettings } from "../../metadata/topic_config.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import {
  compressBatch,
  decompressedBatch,
  decompressRecords,
  decompressRecordsSync,
} from "../../records/compressed_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import {
  type BatchValidationError,
  isBatchValidationError,
  type ProducedBatch,
  RecordValidator,
  validateBatchHeader,
  type ValidateBatchOptions,
} from "../../records/validate_batch.ts";

/** Validates a produced batch against its topic's config, and sets the batch's maximum timestamp. */
export class BatchValidator {
  readonly #batch: RecordBatch;
  readonly #rules: ValidateBatchOptions;

  /** `partitionName` identifies the target partition in error messages. */
  constructor(batch: RecordBatch, settings: TopicSettings, nowMs: TimestampMs, partitionName: string) {
    this.#batch = batch;
    const { timestampType, batchBytesMax, timestampAfterMsMax, timestampBeforeMsMax, isCompacted } = settings;
    this.#rules = {
      nowMs,
      timestampType,
      batchBytesMax,
      timestampAfterMsMax,
      timestampBeforeMsMax,
      requireKeys: isCompacted,
      partitionName,
    };
  }

  /** Runs the checks that do not require decompression. Throws if the header is invalid. */
  checkHeader(): void {
    const error = validateBatchHeader(this.#batch, this.#rules);
    if (error !== null) throw toSentinelError(error);
  }

  /**
   * Throws unless every record is valid. `plain` holds the decompressed records, or is null for an uncompressed batch.
   */
  checkRecords(plain: Uint8Array | null): void {
    this.#accept(new RecordValidator(this.#batch, plain, this.#rules).next(Infinity)!);
  }

  /** Like `checkRecords`, but yields to the event loop between slices, because a batch can have millions of records. */
  async checkManyRecords(plain: Uint8Array, clock: Clock): Promise<void> {
    const validator = new RecordValidator(this.#batch, plain, this.#rules);
    let result = validator.next(LIMITS.validationSliceRecordsMax);
    while (result === null) {
      await new Promise<void>((resolve) => void clock.after(0, resolve));
      result = validator.next(LIMITS.validationSliceRecordsMax);
    }
    this.#accept(result);
  }

  /**
   * Retention and timestamp lookups rely on the header's maximum timestamp, so derive it from the records instead of
   * trusting the client.
   */
  #accept(result: ProducedBatch | BatchValidationError): void {
    if (isBatchValidationError(result)) throw toSentinelError(result);
    const { timestampType, nowMs } = this.#rules;
    const batch = this.#batch;
    if (timestampType === "LogAppendTime") batch.stampMaxTimestamp(nowMs, true);
    else if (batch.maxTimestamp !== result.maxTimestamp) batch.stampMaxTimestamp(result.maxTimestamp, false);
  }
}

function toSentinelError({ code, detail, records }: BatchValidationError): SentinelError {
  return new SentinelError(code, detail, {
    errors: records.map((record) => ({ pointer: `/records/${record.index}`, detail: record.detail })),
  });
}

/** Decompression of produced batches, and recompression to the topic's `compression.type`. */

/** Whether the topic's codec differs from the batch's. */
export function needsRecompression(batch: RecordBatch, settings: TopicSettings): boolean {
  return settings.codec !== null && settings.codec !== batch.codec;
}

/** Decompresses the records of a produced batch. */
export async function decompressProduced(batch: RecordBatch, compression: Compression): Promise<Uint8Array> {
  try {
    return await decompressRecords(batch, compression, LIMITS.decompressedBytesMax);
  } catch (thrown) {
    throw decompressionError(thrown);
  }
}

/** Like `decompressProduced`, but synchronous. Returns null if the batch is too large for that. */
export function decompressProducedSync(batch: RecordBatch, compression: Compression): Uint8Array | null {
  try {
    return decompressRecordsSync(batch, compression, LIMITS.syncDecompressBytesMax);
  } catch (thrown) {
    throw decompressionError(thrown);
  }
}

/** A batch that cannot be decompressed is an invalid record. Its checksum is valid, so a retry cannot help. */
function decompressionError(thrown: unknown): unknown {
  if (!(thrown instanceof SentinelError) || thrown.code !== "corrupt_batch") return thrown;
  return new SentinelError("invalid_record", `The batch cannot be decompressed: ${thrown.message}`, { cause: thrown });
}

/**
 * Converts the batch to the topic's codec. `plain` holds the decompressed records of a compressed batch. Fails with
 * `too_large` if the result exceeds `max.message.bytes`.
 */
export async function convertedBatch(
  batch: RecordBatch,
  plain: Uint8Array | null,
  settings: TopicSettings,
  compression: Compression,
): Promise<RecordBatch> {
  const { codec, codecLevel, batchBytesMax } = settings;
  if (codec === null || codec === batch.codec) return batch;
  const uncompressed = plain === null ? batch : decompressedBatch(batch, plain);
  const converted = codec === "none" ? uncompressed : await compressBatch(uncompressed, codec, compression, codecLevel);
  if (converted.sizeBytes <= batchBytesMax) return converted;
  throw new SentinelError(
    "too_large",
    `After conversion to compression.type=${codec === "none" ? "uncompressed" : codec}, the batch has ` +
      `${converted.sizeBytes} bytes; max.message.bytes is ${batchBytesMax}`,
  );
}
