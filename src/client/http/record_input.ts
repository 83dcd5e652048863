/**
 * Validates a caller's record and converts it to strings and bytes, so that both codecs store the same data. Input
 * that cannot be stored faithfully is rejected with `invalid_record` before anything is sent.
 */
import { ClientError } from "./client_error.ts";
import type { HeaderValue, RecordInput } from "./client_interface.ts";
import type { HeaderPairs } from "./record_codec.ts";
import { stringifyStrictly, typeTag } from "./strict_json.ts";

export interface NormalizedRecord {
  readonly key: string | Uint8Array | null;
  readonly value: string | Uint8Array | null;
  readonly headers: HeaderPairs;
  readonly timestamp: number | undefined;
  readonly partition: number | undefined;
  readonly dedupId: string | undefined;
}

/** `offset` is allowed and ignored, so that a record that was read can be produced again. */
const FIELDS = ["key", "value", "headers", "timestamp", "partition", "dedupId", "offset"];

export function normalizeRecord(record: RecordInput): NormalizedRecord {
  if (typeof record !== "object" || record === null) {
    throw invalid("object", `expected an object such as { value }, got ${typeTag(record)}`);
  }
  const unknown = Object.keys(record).find((name) => !FIELDS.includes(name));
  if (unknown !== undefined) {
    const remedy = /^(?:delayMs|deliverAt)$/.test(unknown) ? "Pass it to queue(topic).enqueue" : "Put data in `value`";
    throw invalid(`field "${unknown}"`, `records have no such field. ${remedy}`);
  }
  const { key, value, headers, timestamp, partition, dedupId } = record;
  if (dedupId !== undefined && typeof dedupId !== "string") {
    throw invalid("dedupId", `expected a string, got ${typeTag(dedupId)}`);
  }
  return {
    key: key === undefined || key === null ? null : normalizeKey(key),
    value: normalizeValue(value),
    headers: normalizeHeaders(headers ?? []),
    timestamp: optionalInteger(timestamp, "timestamp"),
    partition: optionalInteger(partition, "partition"),
    dedupId: dedupId && wellFormed(dedupId, "dedupId"),
  };
}

export function normalizeKey(key: unknown): string | Uint8Array {
  return stringOrBytes(key, "key");
}

function normalizeValue(value: unknown): string | Uint8Array | null {
  if (value === undefined) throw invalid("value", "it is undefined. Pass null to delete the key");
  if (value === null) return null;
  if (typeof value === "string" || isBinary(value)) return stringOrBytes(value, "value");
  const json = jsonText(value);
  if (json === "null") throw invalid("value", "its toJSON returned null. Pass null itself to delete the key");
  return json;
}

/** Serializes a record's value as JSON. Throws `invalid_record` if that would lose data. */
export function jsonText(value: unknown): string {
  try {
    return stringifyStrictly(value);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw invalid("value", `${reason}. Await it, or convert it to plain JSON data first`, cause);
  }
}

function normalizeHeaders(headers: unknown): HeaderPairs {
  const isIterable = typeof headers === "object" && headers !== null && Symbol.iterator in headers;
  if (!isIterable && typeTag(headers) !== "Object") {
    throw invalid("headers", `expected an object or [name, value] pairs, got ${typeTag(headers)}`);
  }
  const pairs = isIterable ? [...headers as Iterable<unknown>] : Object.entries(headers as object);
  return pairs.map((pair): [string, HeaderValue] => {
    if (!Array.isArray(pair) || pair.length !== 2 || typeof pair[0] !== "string") {
      throw invalid("headers", "each header must be a [name, value] pair whose name is a string");
    }
    const [name, value] = pair;
    return [wellFormed(name, "header name"), value === null ? null : stringOrBytes(value, `header "${name}"`)];
  });
}

function isBinary(value: unknown): value is ArrayBufferLike | ArrayBufferView {
  return ArrayBuffer.isView(value) || /^(?:Shared)?ArrayBuffer$/.test(typeTag(value));
}

function stringOrBytes(value: unknown, field: string): string | Uint8Array {
  if (typeof value === "string") return wellFormed(value, field);
  if (!isBinary(value)) throw invalid(field, `expected a string or bytes, got ${typeTag(value)}`);
  try {
    return ArrayBuffer.isView(value)
      ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
      : new Uint8Array(value);
  } catch (cause) {
    throw invalid(field, "its ArrayBuffer is detached. Copy the bytes before you transfer the buffer", cause);
  }
}

function wellFormed(text: string, field: string): string {
  if (text.isWellFormed()) return text;
  throw invalid(field, "the string has a lone surrogate, which UTF-8 cannot encode. Call toWellFormed() on it first");
}

function optionalInteger(value: unknown, field: string): number | undefined {
  if (value === undefined || (typeof value === "number" && Number.isSafeInteger(value) && value >= 0)) return value;
  throw invalid(field, `expected a non-negative integer, got ${typeof value === "number" ? value : typeTag(value)}`);
}

function invalid(field: string, reason: string, cause?: unknown): ClientError {
  return new ClientError("invalid_record", `Invalid record ${field}: ${reason}`, { cause });
}
