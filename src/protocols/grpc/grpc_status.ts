/** gRPC status codes, and the mapping from broker errors to them. */
import type { ErrorCode, SentinelError } from "../../base/errors.ts";
import { encodeUtf8 } from "../../bytes/utf8.ts";
import type { HeaderField } from "./http2/hpack.ts";

export const STATUS = {
  OK: 0,
  CANCELLED: 1,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
} as const;

export type StatusName = keyof typeof STATUS;

/** Overrides for errors whose HTTP status would map to the wrong gRPC status. */
const BY_CODE: Partial<Record<ErrorCode, StatusName>> = {
  unknown_partition: "INVALID_ARGUMENT",
  unsupported_version: "UNIMPLEMENTED",
  storage_error: "INTERNAL",
};
const BY_HTTP_STATUS: Readonly<Record<number, StatusName>> = {
  400: "INVALID_ARGUMENT",
  401: "UNAUTHENTICATED",
  403: "PERMISSION_DENIED",
  404: "NOT_FOUND",
  409: "ABORTED",
  412: "FAILED_PRECONDITION",
  413: "RESOURCE_EXHAUSTED",
  416: "OUT_OF_RANGE",
  422: "INVALID_ARGUMENT",
  429: "UNAVAILABLE",
  500: "INTERNAL",
  503: "UNAVAILABLE",
  504: "DEADLINE_EXCEEDED",
};
/**
 * Error messages may quote client input. Clients accept 8 KiB of trailers, and one character can encode to nine bytes.
 */
const MESSAGE_CHARS_MAX = 800;

export function statusOf(error: SentinelError): StatusName {
  return BY_CODE[error.code] ?? BY_HTTP_STATUS[error.definition.httpStatus] ?? "INTERNAL";
}

/** Returns the trailers that end a call. */
export function statusFields(status: StatusName, message: string): HeaderField[] {
  const fields: HeaderField[] = [["grpc-status", String(STATUS[status])]];
  if (message !== "") fields.push(["grpc-message", percentEncoded(message.slice(0, MESSAGE_CHARS_MAX))]);
  return fields;
}

/** Percent-encodes a `grpc-message` value. Printable ASCII other than `%` is left as is. */
function percentEncoded(text: string): string {
  let encoded = "";
  for (const byte of encodeUtf8(text.toWellFormed()) ?? []) {
    encoded += byte >= 0x20 && byte < 0x7f && byte !== 0x25
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return encoded;
}

const TIMEOUT = /^(\d{1,8})([HMSmun])$/;
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

/** Parses a `grpc-timeout` value into milliseconds. Returns null if it is invalid. */
export function readTimeoutMs(text: string): number | null {
  const found = TIMEOUT.exec(text);
  return found === null ? null : Number(found[1]) * UNIT_MS[found[2]!]!;
}
