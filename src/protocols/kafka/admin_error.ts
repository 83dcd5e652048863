import { SentinelError } from "../../base/errors.ts";
import { toApiError } from "./errors.ts";
import type { RequestContext } from "./handler.ts";
import { KAFKA_ERRORS } from "./wire/error_codes.ts";

/** The error fields for one item (topic, partition or resource) of an admin response. */
export interface AdminError {
  readonly errorCode: number;
  /** Null if there is no error, or if Kafka sends only the error code in this case. */
  readonly errorMessage: string | null;
}

export const NO_ADMIN_ERROR: AdminError = { errorCode: KAFKA_ERRORS.NONE, errorMessage: null };

/**
 * Converts an exception to an admin error the way Kafka reports it: only the first of several invalid configs is
 * described, and REQUEST_TIMED_OUT has no message.
 */
export function adminError(thrown: unknown, context: RequestContext): AdminError {
  const error = toApiError(thrown, context.onInternalError);
  if (thrown instanceof SentinelError && thrown.code === "invalid_config" && thrown.errors.length > 0) {
    return { ...error, errorMessage: thrown.errors[0]!.detail };
  }
  return error.errorCode === KAFKA_ERRORS.REQUEST_TIMED_OUT ? { ...error, errorMessage: null } : error;
}
