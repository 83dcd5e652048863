/**
 * Parsing shared by the JSON and CBOR record encodings (record_encoding.ts): headers, timestamp, partition and errors.
 */
import type { FieldError } from "../base/errors.ts";
import type { PartitionId, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { isBytes } from "../bytes/is_bytes.ts";
import { encodeUtf8, utf8Bytes } from "../bytes/utf8.ts";
import type { RecordHeader, RecordInput, Schedule } from "./record.ts";

/** A record decoded from a request body, with its explicit partition if it has one. */
export interface DecodedRecord {
  readonly record: RecordInput;
  readonly partition?: PartitionId;
  readonly dedupId?: string;
  readonly schedule?: Schedule;
}

/** `offset` and `topic` have no effect. They are accepted so that a consumed record can be produced again unchanged. */
export const RECORD_FIELDS: ReadonlySet<string> = new Set([
  "key",
  "value",
  "headers",
  "timestamp",
  "partition",
  "offset",
  "topic",
]);

/** The fields that only the HTTP API supports. */
const HTTP_FIELDS: ReadonlySet<string> = new Set(["dedupId", "delayMs", "deliverAt"]);

/** Kafka's partition numbers are int32. */
const PARTITION_MAX = 2_147_483_647;

/** Returns `value` if it is an object other than an array or a byte string, and null otherwise. */
export function asObject(value: unknown): Readonly<Record<string, unknown>> | null {
  const isObject = typeof value === "object" && value !== null && !Array.isArray(value) &&
    !isBytes(value);
  return isObject ? value as Readonly<Record<string, unknown>> : null;
}

/** Whether parsing a field returned an error instead of a value. */
export function isFieldError(read: object | string | null): read is FieldError {
  return typeof read === "object" && read !== null && "pointer" in read;
}

/** Creates an error for the field at `pointer` (RFC 6901). */
export function fieldError(pointer: string, detail: string): FieldError {
  return { pointer, detail };
}

/** Encodes a string as UTF-8, or returns an error if it has a lone surrogate. */
export function textBytes(text: string, pointer: string): Uint8Array | FieldError {
  return encodeUtf8(text) ?? fieldError(pointer, "The string contains a lone surrogate, which UTF-8 cannot encode");
}

/** Parses the fields that are the same in JSON and CBOR, and assembles the record. */
export function assembleRecord(
  fields: Readonly<Record<string, unknown>>,
  pointer: string,
  parts: {
    readonly key: Uint8Array | null;
    readonly value: Uint8Array | null;
    readonly headerValue: (value: unknown, pointer: string) => Uint8Array | null | FieldError;
    /** The field names of this encoding. */
    readonly names: ReadonlySet<string>;
    readonly isHttp: boolean;
  },
): DecodedRecord | FieldError {
  for (const name in fields) {
    if (parts.names.has(name) || (parts.isHttp && HTTP_FIELDS.has(name))) continue;
    const known = [...parts.names, ...parts.isHttp ? HTTP_FIELDS : []].join(", ");
    const shown = name.slice(0, 100).toWellFormed();
    return fieldError(
      `${pointer}/${escapePointer(shown)}`,
      `Unknown field ${JSON.stringify(shown)}. A record can have: ${known}`,
    );
  }
  const headers = readHeaders(fields["headers"], `${pointer}/headers`, parts.headerValue);
  if (isFieldError(headers)) return headers;
  const timestamp = fields["timestamp"];
  if (timestamp !== undefined && !isIntegerUpTo(timestamp, Number.MAX_SAFE_INTEGER)) {
    return fieldError(
      `${pointer}/timestamp`,
      "The timestamp must be an integer from 0 to 2^53 - 1, in milliseconds since 1970",
    );
  }
  const partition = fields["partition"];
  if (partition !== undefined && !isIntegerUpTo(partition, PARTITION_MAX)) {
    return fieldError(`${pointer}/partition`, `The partition must be an integer from 0 to ${PARTITION_MAX}`);
  }
  const { key, value } = parts;
  const record: RecordInput = timestamp === undefined
    ? { key, value, headers }
    : { key, value, headers, timestamp: timestamp satisfies TimestampMs };
  let decoded: DecodedRecord = partition === undefined ? { record } : { record, partition };
  if (fields["delayMs"] !== undefined || fields["deliverAt"] !== undefined) {
    const schedule = readSchedule(fields, pointer);
    if (isFieldError(schedule)) return schedule;
    decoded = { ...decoded, schedule };
  }
  const dedupId = fields["dedupId"];
  if (dedupId === undefined) return decoded;
  return isDedupId(dedupId) ? { ...decoded, dedupId } : fieldError(`${pointer}/dedupId`, DEDUP_ID_RULE);
}

function readSchedule(fields: Readonly<Record<string, unknown>>, pointer: string): Schedule | FieldError {
  const { delayMs, deliverAt, timestamp } = fields;
  const [name, value] = delayMs === undefined ? ["deliverAt", deliverAt] : ["delayMs", delayMs];
  if (delayMs !== undefined && deliverAt !== undefined) {
    return fieldError(pointer, "Specify either delayMs or deliverAt, not both");
  }
  if (timestamp !== undefined) {
    return fieldError(`${pointer}/timestamp`, "A delayed record gets its timestamp when it is published. Omit it");
  }
  if (!isIntegerUpTo(value, Number.MAX_SAFE_INTEGER)) {
    return fieldError(`${pointer}/${name}`, `${name} must be a non-negative integer, in milliseconds`);
  }
  return delayMs === undefined ? { deliverAt: value } : { delayMs: value };
}

export const DEDUP_ID_RULE = `dedupId must be a string of 1 to ${LIMITS.dedupIdBytesMax} bytes in UTF-8`;

export function isDedupId(value: unknown): value is string {
  return typeof value === "string" && value !== "" && value.isWellFormed() &&
    utf8Bytes(value) <= LIMITS.dedupIdBytesMax;
}

/** Escapes a field name for a JSON pointer (RFC 6901 §3). */
export function escapePointer(name: string): string {
  return name.replaceAll("~", "~0").replaceAll("/", "~1");
}

const NO_HEADERS: readonly RecordHeader[] = [];

function readHeaders(
  value: unknown,
  pointer: string,
  headerValue: (value: unknown, pointer: string) => Uint8Array | null | FieldError,
): readonly RecordHeader[] | FieldError {
  if (value === undefined) return NO_HEADERS;
  if (!Array.isArray(value)) return fieldError(pointer, "Headers must be a list of [name, value] pairs");
  if (value.length > LIMITS.recordHeadersMax) {
    return fieldError(pointer, `${value.length} headers exceed the limit of ${LIMITS.recordHeadersMax}`);
  }
  const headers: RecordHeader[] = [];
  for (let index = 0; index < value.length; index++) {
    const pair: unknown = value[index];
    if (!Array.isArray(pair) || pair.length !== 2) {
      return fieldError(`${pointer}/${index}`, "A header must be a [name, value] pair");
    }
    const name: unknown = pair[0];
    if (typeof name !== "string") return fieldError(`${pointer}/${index}/0`, "A header name must be a string");
    if (!name.isWellFormed()) return fieldError(`${pointer}/${index}/0`, "The header name contains a lone surrogate");
    const bytes = headerValue(pair[1], `${pointer}/${index}/1`);
    if (isFieldError(bytes)) return bytes;
    headers.push({ key: name, value: bytes });
  }
  return headers;
}

function isIntegerUpTo(value: unknown, max: number): value is number {
  return Number.isSafeInteger(value) && typeof value === "number" && value >= 0 && value <= max;
}
