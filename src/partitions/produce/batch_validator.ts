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

/** Checks a batch that came from a producer against its topic's settings, and writes the times that count into it. */
export class BatchValidator {
  readonly #batch: RecordBatch;
  readonly #rules: ValidateBatchOptions;

  /** `partitionName`: where it goes. */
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

  /** Fails for what can be seen without opening the batch. */
  checkHeader(): void {
    const refusal = validateBatchHeader(this.#batch, this.#rules);
    if (refusal !== null) throw refused(refusal);
  }

  /** Fails unless all records may be appended. `plain`: those of a compressed batch, opened; null for another. */
  checkRecords(plain: Uint8Array | null): void {
    this.#accept(new RecordValidator(this.#batch, plain, this.#rules).next(Infinity)!);
  }

  /** As `checkRecords`, for records that may be millions: others get the event loop in between. */
  async checkManyRecords(plain: Uint8Array, clock: Clock): Promise<void> {
    const check = new RecordValidator(this.#batch, plain, this.#rules);
    let answer = check.next(LIMITS.validationSliceRecordsMax);
    while (answer === null) {
      await new Promise<void>((resolve) => void clock.after(0, resolve));
      answer = check.next(LIMITS.validationSliceRecordsMax);
    }
    this.#accept(answer);
  }

  /** The header's newest time is what retention and searches by time go by: it is the records', whatever the client wrote. */
  #accept(answer: ProducedBatch | BatchValidationError): void {
    if (isBatchValidationError(answer)) throw refused(answer);
    const { timestampType, nowMs } = this.#rules;
    const batch = this.#batch;
    if (timestampType === "LogAppendTime") batch.stampMaxTimestamp(nowMs, true);
    else if (batch.maxTimestamp !== answer.maxTimestamp) batch.stampMaxTimestamp(answer.maxTimestamp, false);
  }
}

function refused({ code, detail, records }: BatchValidationError): SentinelError {
  return new SentinelError(code, detail, {
    errors: records.map((record) => ({ pointer: `/records/${record.index}`, detail: record.detail })),
  });
}

/** How a topic wants its batches stored (`compression.type`), and how those that producers have compressed are opened. */

/** Whether a batch is stored in another form than it has. */
export function needsRecompression(batch: RecordBatch, settings: TopicSettings): boolean {
  return settings.codec !== null && settings.codec !== batch.codec;
}

/** The records of a batch that a producer has compressed. */
export async function decompressProduced(batch: RecordBatch, compression: Compression): Promise<Uint8Array> {
  try {
    return await decompressRecords(batch, compression, LIMITS.decompressedBytesMax);
  } catch (thrown) {
    throw notOpened(thrown);
  }
}

/** As `decompressProduced`, at once; null where the batch is too large for that. */
export function openSmallProduced(batch: RecordBatch, compression: Compression): Uint8Array | null {
  try {
    return decompressRecordsSync(batch, compression, LIMITS.syncDecompressBytesMax);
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
