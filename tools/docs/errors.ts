/** The table of docs/errors.md. */
import { type ErrorCode, ERRORS, SentinelError } from "../../src/base/errors.ts";
import { statusOf } from "../../src/protocols/grpc/grpc_status.ts";
import { errorCodeOf } from "../../src/protocols/kafka/errors.ts";
import { KAFKA_ERRORS } from "../../src/protocols/kafka/wire/error_codes.ts";
import { code, prose, table } from "./markdown.ts";

const KAFKA_ERROR_NAMES = new Map<number, string>(Object.entries(KAFKA_ERRORS).map(([name, number]) => [number, name]));

export function errorCodes(): string {
  const rows = (Object.keys(ERRORS) as ErrorCode[]).sort().map((name) => {
    const { httpStatus, kafkaError, retryable, title } = ERRORS[name];
    return [
      code(name),
      String(httpStatus),
      // The Kafka protocol overrides some numbers of the error table, so ask it for the one that clients receive.
      kafkaError === null ? "" : code(KAFKA_ERROR_NAMES.get(errorCodeOf(name))!),
      code(statusOf(new SentinelError(name, title))),
      retryable ? "Yes" : "No",
      prose(title),
    ];
  });
  return table(["Code", "HTTP status", "Kafka error", "gRPC status", "Retriable", "Description"], rows);
}
