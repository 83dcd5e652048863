import type { RecordBatch } from "../../src/records/record_batch.ts";
import {
  type BatchValidationError,
  type ProducedBatch,
  RecordValidator,
  validateBatchHeader,
  type ValidateBatchOptions,
} from "../../src/records/validate_batch.ts";

/** What a broker answers for a batch that a producer sent. `plain`: the opened records of a compressed one. */
export function validateProduced(
  batch: RecordBatch,
  options: ValidateBatchOptions,
  plain: Uint8Array | null = null,
): ProducedBatch | BatchValidationError {
  return validateBatchHeader(batch, options) ?? new RecordValidator(batch, plain, options).next(Infinity)!;
}
