import { equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { type ErrorCode, ERRORS, PlatformError, SentinelError } from "../../../src/base/errors.ts";
import { apiErrorOf, toApiError } from "../../../src/protocols/kafka/errors.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";

test("apiErrorOf maps every error code to a known Kafka error other than NONE", () => {
  const numbers: ReadonlySet<number> = new Set(Object.values(KAFKA_ERRORS));
  for (const code of Object.keys(ERRORS) as ErrorCode[]) {
    const { errorCode } = apiErrorOf(new SentinelError(code, "detail"));
    ok(numbers.has(errorCode) && errorCode !== 0, `${code}: ${errorCode}`);
  }
});

test("apiErrorOf maps overloaded and shutting_down to errors that producers retry", () => {
  equal(apiErrorOf(new SentinelError("overloaded", "full")).errorCode, KAFKA_ERRORS.NOT_ENOUGH_REPLICAS);
  equal(apiErrorOf(new SentinelError("shutting_down", "stop")).errorCode, KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER);
});

test("toApiError truncates long messages, and reports internal errors without leaking their message", () => {
  const { errorMessage } = apiErrorOf(new SentinelError("invalid_record", "\u{1f600}".repeat(40_000)));
  ok(new TextEncoder().encode(errorMessage).length < 32_767);
  const reported: unknown[] = [];
  const response = toApiError(new TypeError("secret"), (error) => reported.push(error.cause));
  equal(response.errorCode, -1);
  ok(!response.errorMessage.includes("secret"));
  ok(reported[0] instanceof TypeError);
  equal(
    toApiError(new PlatformError("io", "read", "file"), () => reported.push(0)).errorCode,
    KAFKA_ERRORS.KAFKA_STORAGE_ERROR,
  );
  equal(reported.length, 1);
});
