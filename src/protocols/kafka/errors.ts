import { asSentinelError, clientMessage, type ErrorCode, ERRORS, type SentinelError } from "../../base/errors.ts";
import { KAFKA_ERRORS } from "./wire/error_codes.ts";

/** Error messages may quote client input, and Kafka strings are limited to 32,767 bytes. */
const MESSAGE_CHARS_MAX = 1_024;

/** The error fields of a response. */
export interface ApiError {
  readonly errorCode: number;
  /** Human-readable and never empty. */
  readonly errorMessage: string;
}

/**
 * Overrides for errors whose Kafka code in the error table would make Kafka clients react incorrectly. The table maps
 * `overloaded` to THROTTLING_QUOTA_EXCEEDED, which only quota-aware admin clients retry, and `shutting_down` to
 * BROKER_NOT_AVAILABLE, which clients treat as fatal.
 */
const KAFKA_CODE_OVERRIDES: Partial<Readonly<Record<ErrorCode, number>>> = {
  overloaded: KAFKA_ERRORS.NOT_ENOUGH_REPLICAS,
  shutting_down: KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER,
  unauthenticated: KAFKA_ERRORS.ILLEGAL_SASL_STATE,
};

/** Maps a broker error to a Kafka error code and message. */
export function apiErrorOf(error: SentinelError): ApiError {
  const errorCode = KAFKA_CODE_OVERRIDES[error.code] ?? error.definition.kafkaError ??
    KAFKA_ERRORS.UNKNOWN_SERVER_ERROR;
  return { errorCode, errorMessage: clientMessage(error).slice(0, MESSAGE_CHARS_MAX).toWellFormed() };
}

/** Like `apiErrorOf`, but accepts any thrown value. Internal errors are bugs and are reported to `onInternalError`. */
export function toApiError(thrown: unknown, onInternalError?: (error: SentinelError) => void): ApiError {
  const error = asSentinelError(thrown);
  if (error.code === "internal") onInternalError?.(error);
  return apiErrorOf(error);
}

/** Returns the Kafka error code for an error that was returned rather than thrown. Null maps to NONE. */
export function errorCodeOf(code: ErrorCode | null): number {
  return code === null
    ? KAFKA_ERRORS.NONE
    : KAFKA_CODE_OVERRIDES[code] ?? ERRORS[code].kafkaError ?? KAFKA_ERRORS.UNKNOWN_SERVER_ERROR;
}

/**
 * Returns the Kafka error code for a failed request to a transaction coordinator. `knowsFenced` is whether the request's
 * version has PRODUCER_FENCED (KIP-588), and `knowsAbortable` whether it has TRANSACTION_ABORTABLE (KIP-890).
 */
export function transactionErrorCode(errorCode: number, knowsFenced: boolean, knowsAbortable: boolean): number {
  switch (errorCode) {
    case KAFKA_ERRORS.PRODUCER_FENCED:
      return knowsFenced ? errorCode : KAFKA_ERRORS.INVALID_PRODUCER_EPOCH;
    case KAFKA_ERRORS.TRANSACTION_ABORTABLE:
      return knowsAbortable ? errorCode : KAFKA_ERRORS.INVALID_TXN_STATE;
    // These stand for an overloaded or stopping broker, and some clients treat them as fatal here.
    case KAFKA_ERRORS.NOT_ENOUGH_REPLICAS:
    case KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER:
      return KAFKA_ERRORS.COORDINATOR_NOT_AVAILABLE;
    default:
      return errorCode;
  }
}

/** Returns the values that occur more than once. */
export function repeated<Value>(values: Iterable<Value>): Set<Value> {
  const seen = new Set<Value>();
  const duplicates = new Set<Value>();
  for (const value of values) (seen.has(value) ? duplicates : seen).add(value);
  return duplicates;
}

/**
 * Drops the items whose key occurs again, so that repeating an item cannot multiply the response. As in Kafka's maps, a
 * key keeps its first position and its last item.
 */
export function withoutRepeats<Item>(items: readonly Item[], keyOf: (item: Item) => unknown): readonly Item[] {
  if (items.length < 2) return items;
  const byKey = new Map<unknown, Item>();
  for (const item of items) byKey.set(keyOf(item), item);
  return byKey.size === items.length ? items : [...byKey.values()];
}
