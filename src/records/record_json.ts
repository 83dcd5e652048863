/** The record encoding (record_encoding.ts) in JSON, as returned by `JSON.parse` and accepted by `JSON.stringify`. */
import { assert } from "../base/assert.ts";
import type { FieldError } from "../base/errors.ts";
import type { Offset, PartitionId, TimestampMs } from "../base/ids.ts";
import { decodeBase64, encodeBase64 } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { hasLoneSurrogate } from "./raw_json.ts";
import type { StoredRecord } from "./record.ts";
import {
  asObject,
  assembleRecord,
  type DecodedRecord,
  escapePointer,
  fieldError,
  isFieldError,
  RECORD_FIELDS,
  textBytes,
} from "./record_fields.ts";

const JSON_FIELDS: ReadonlySet<string> = new Set([...RECORD_FIELDS, "keyB64", "valueB64"]);

/** A header value in a response. */
export type JsonHeaderValue = string | null | { readonly b64: string };

/** A record in a response. A missing key is omitted, and a null value is a tombstone. */
export interface JsonRecord {
  partition?: PartitionId;
  offset: Offset;
  timestamp: TimestampMs;
  key?: string;
  /** Replaces `key` if the bytes are not valid UTF-8. */
  keyB64?: string;
  value?: string | null;
  /** Replaces `value` if the bytes are not valid UTF-8. */
  valueB64?: string;
  headers: readonly (readonly [name: string, value: JsonHeaderValue])[];
}

/**
 * Converts the parsed JSON value at `pointer` in the body to a record, or returns the first error.
 *
 * A record value that is an object, array, number or boolean is stored as JSON. `valueText` returns that JSON as it was
 * sent, without the whitespace between tokens (raw_json.ts).
 */
export function recordFromJson(
  value: unknown,
  pointer: string,
  valueText: () => Uint8Array | null,
  isHttp = false,
): DecodedRecord | FieldError {
  const fields = asObject(value);
  if (fields === null) return fieldError(pointer, "A record must be an object");
  const key = readKey(fields, pointer);
  if (isFieldError(key)) return key;
  const valueBytes = readValue(fields, pointer, valueText);
  if (isFieldError(valueBytes)) return valueBytes;
  return assembleRecord(fields, pointer, {
    key,
    value: valueBytes,
    headerValue: headerFromJson,
    names: JSON_FIELDS,
    isHttp,
  });
}

/** Converts a stored record for a response. Pass `partition` only if the response covers several partitions. */
export function recordToJson(record: StoredRecord, partition?: PartitionId): JsonRecord {
  const { offset, timestamp, key, value } = record;
  const encoded: JsonRecord = partition === undefined
    ? { offset, timestamp, headers: [] }
    : { partition, offset, timestamp, headers: [] };
  if (key !== null) {
    const text = decodeUtf8(key);
    if (text === null) encoded.keyB64 = encodeBase64(key);
    else encoded.key = text;
  }
  const text = value === null ? null : decodeUtf8(value);
  if (value !== null && text === null) encoded.valueB64 = encodeBase64(value);
  else encoded.value = text;
  if (record.headers.length > 0) {
    encoded.headers = record.headers.map((header) => [header.key, headerToJson(header.value)] as const);
  }
  return encoded;
}

function readKey(fields: Readonly<Record<string, unknown>>, pointer: string): Uint8Array | null | FieldError {
  const { key, keyB64 } = fields;
  if (keyB64 !== undefined) {
    if (key !== undefined) return fieldError(pointer, "Specify either key or keyB64, not both");
    return bytesFromBase64(keyB64, `${pointer}/keyB64`);
  }
  if (key === undefined || key === null) return null;
  if (typeof key !== "string") {
    return fieldError(`${pointer}/key`, "The key must be a string or null; use keyB64 for binary data");
  }
  return textBytes(key, `${pointer}/key`);
}

function readValue(
  fields: Readonly<Record<string, unknown>>,
  pointer: string,
  valueText: () => Uint8Array | null,
): Uint8Array | null | FieldError {
  const { value, valueB64 } = fields;
  if (valueB64 !== undefined) {
    if (value !== undefined) return fieldError(pointer, "Specify either value or valueB64, not both");
    return bytesFromBase64(valueB64, `${pointer}/valueB64`);
  }
  if (value === undefined) return fieldError(pointer, "Missing value or valueB64; use a null value for a tombstone");
  if (value === null) return null;
  if (typeof value === "string") return textBytes(value, `${pointer}/value`);
  const text = valueText();
  assert(text !== null, "The raw JSON of a parsed value is missing");
  if (!hasLoneSurrogate(text)) return text;
  // The surrogate may be under a duplicate key that the parser dropped. The error then points to the entire value.
  const subpointer = loneSurrogatePointer(value) ?? "";
  return fieldError(
    `${pointer}/value${subpointer}`,
    "A string in the value contains a lone surrogate, which UTF-8 cannot encode",
  );
}

function bytesFromBase64(text: unknown, pointer: string): Uint8Array | FieldError {
  if (typeof text !== "string") return fieldError(pointer, "Expected a base64 string");
  return decodeBase64(text) ?? fieldError(pointer, "Invalid base64");
}

function headerFromJson(value: unknown, pointer: string): Uint8Array | null | FieldError {
  if (value === null) return null;
  if (typeof value === "string") return textBytes(value, pointer);
  const b64 = asObject(value)?.["b64"];
  if (b64 === undefined) return fieldError(pointer, 'A header value must be a string, {"b64": …} or null');
  return bytesFromBase64(b64, `${pointer}/b64`);
}

function headerToJson(value: Uint8Array | null): JsonHeaderValue {
  if (value === null) return null;
  return decodeUtf8(value) ?? { b64: encodeBase64(value) };
}

/** Returns a pointer, relative to `value`, to its first lone surrogate, or null if there is none. */
function loneSurrogatePointer(value: unknown): string | null {
  if (typeof value === "string") return value.isWellFormed() ? null : "";
  if (typeof value !== "object" || value === null) return null;
  for (const [name, child] of Object.entries(value)) {
    if (!name.isWellFormed()) return "";
    const pointer = loneSurrogatePointer(child);
    if (pointer !== null) return `/${escapePointer(name)}${pointer}`;
  }
  return null;
}
