/** The record form (record_form.ts) in JSON: what `JSON.parse` gives, and what `JSON.stringify` takes. */
import { assert } from "../base/assert.ts";
import type { FieldError } from "../base/errors.ts";
import type { Offset, PartitionId, TimestampMs } from "../base/ids.ts";
import { decodeBase64, encodeBase64 } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { hasLoneSurrogate } from "./raw_json.ts";
import type { StoredRecord } from "./record.ts";
import { type DecodedRecord, fieldFault, formMembers, formRecord, isFieldFault, textBytes } from "./record_fields.ts";

/** A header's value on its way out. */
export type JsonHeaderValue = string | null | { readonly b64: string };

/** A record on its way out. A key that the record does not have is left out; a null value is a tombstone. */
export interface JsonRecord {
  partition?: PartitionId;
  offset: Offset;
  timestamp: TimestampMs;
  key?: string;
  /** In place of `key` where the bytes are not UTF-8. */
  keyB64?: string;
  value?: string | null;
  /** In place of `value` where the bytes are not UTF-8. */
  valueB64?: string;
  headers: readonly (readonly [name: string, value: JsonHeaderValue])[];
}

/**
 * The record in a parsed JSON value at `pointer` of its body, or its first fault.
 *
 * A value that is an object, a list, a number or a boolean is stored as its JSON text: `valueText` gives it, as it was
 * sent, without the white space between tokens (json_texts.ts).
 */
export function recordFromJson(
  value: unknown,
  pointer: string,
  valueText: () => Uint8Array | null,
): DecodedRecord | FieldError {
  const members = formMembers(value);
  if (members === null) return fieldFault(pointer, "A record is an object");
  const key = readKey(members, pointer);
  if (isFieldFault(key)) return key;
  const valueBytes = readValue(members, pointer, valueText);
  if (isFieldFault(valueBytes)) return valueBytes;
  return formRecord(members, pointer, { key, value: valueBytes, headerValue: headerFromJson });
}

/** The form of a stored record; `partition` only where the answer is about several. */
export function recordToJson(record: StoredRecord, partition?: PartitionId): JsonRecord {
  const { offset, timestamp, key, value } = record;
  const form: JsonRecord = partition === undefined
    ? { offset, timestamp, headers: [] }
    : { partition, offset, timestamp, headers: [] };
  if (key !== null) {
    const text = decodeUtf8(key);
    if (text === null) form.keyB64 = encodeBase64(key);
    else form.key = text;
  }
  const text = value === null ? null : decodeUtf8(value);
  if (value !== null && text === null) form.valueB64 = encodeBase64(value);
  else form.value = text;
  if (record.headers.length > 0) {
    form.headers = record.headers.map((header) => [header.key, headerToJson(header.value)] as const);
  }
  return form;
}

function readKey(members: Readonly<Record<string, unknown>>, pointer: string): Uint8Array | null | FieldError {
  const { key, keyB64 } = members;
  if (keyB64 !== undefined) {
    if (key !== undefined) return fieldFault(pointer, "Both key and keyB64");
    return bytesFromBase64(keyB64, `${pointer}/keyB64`);
  }
  if (key === undefined || key === null) return null;
  if (typeof key !== "string") {
    return fieldFault(`${pointer}/key`, "A key is a text or null; for other bytes use keyB64");
  }
  return textBytes(key, `${pointer}/key`);
}

function readValue(
  members: Readonly<Record<string, unknown>>,
  pointer: string,
  valueText: () => Uint8Array | null,
): Uint8Array | null | FieldError {
  const { value, valueB64 } = members;
  if (valueB64 !== undefined) {
    if (value !== undefined) return fieldFault(pointer, "Both value and valueB64");
    return bytesFromBase64(valueB64, `${pointer}/valueB64`);
  }
  if (value === undefined) return fieldFault(pointer, "Neither value nor valueB64; a null value is a tombstone");
  if (value === null) return null;
  if (typeof value === "string") return textBytes(value, `${pointer}/value`);
  const text = valueText();
  assert(text !== null, "A value that was parsed has a text");
  if (!hasLoneSurrogate(text)) return text;
  // Of equal names the parser keeps one, and the surrogate may be in another: then the value as a whole is named.
  const place = loneSurrogatePointer(value) ?? "";
  return fieldFault(`${pointer}/value${place}`, "A text in it has a lone surrogate, which UTF-8 cannot say");
}

function bytesFromBase64(text: unknown, pointer: string): Uint8Array | FieldError {
  if (typeof text !== "string") return fieldFault(pointer, "Base64 is a text");
  return decodeBase64(text) ?? fieldFault(pointer, "The text is not base64");
}

function headerFromJson(value: unknown, pointer: string): Uint8Array | null | FieldError {
  if (value === null) return null;
  if (typeof value === "string") return textBytes(value, pointer);
  const b64 = formMembers(value)?.["b64"];
  if (b64 === undefined) return fieldFault(pointer, 'A header\'s value is a text, {"b64": …} or null');
  return bytesFromBase64(b64, `${pointer}/b64`);
}

function headerToJson(value: Uint8Array | null): JsonHeaderValue {
  if (value === null) return null;
  return decodeUtf8(value) ?? { b64: encodeBase64(value) };
}

/** Where the parsed `value` has a lone surrogate, as a pointer relative to it; null when it has none. */
function loneSurrogatePointer(value: unknown): string | null {
  if (typeof value === "string") return value.isWellFormed() ? null : "";
  if (typeof value !== "object" || value === null) return null;
  for (const [name, member] of Object.entries(value)) {
    if (!name.isWellFormed()) return "";
    const pointer = loneSurrogatePointer(member);
    if (pointer !== null) return `/${escapePointer(name)}${pointer}`;
  }
  return null;
}

/** A member's name inside a JSON pointer (RFC 6901 §3). */
function escapePointer(name: string): string {
  return name.replaceAll("~", "~0").replaceAll("/", "~1");
}
