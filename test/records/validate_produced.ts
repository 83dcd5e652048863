import type { RecordBatch } from "../../src/records/record_batch.ts";
import {
  type BatchValidationError,
  type ProducedBatch,
  RecordValidator,
  validateBatchHeader,
  type ValidateBatchOptions,
} from "../../src/records/validate_batch.ts";

/** Validates a produced batch as the broker does. `plain` is the decompressed records of a compressed batch. */
export function validateProduced(
  batch: RecordBatch,
  options: ValidateBatchOptions,
  plain: Uint8Array | null = null,
): ProducedBatch | BatchValidationError {
  return validateBatchHeader(batch, options) ?? new RecordValidator(batch, plain, options).next(Infinity)!;
}
