/** The record encoding (record_encoding.ts) in CBOR, as returned by `decodeCbor` and accepted by `encodeCbor`. */
import type { FieldError } from "../base/errors.ts";
import type { Offset, PartitionId, TimestampMs } from "../base/ids.ts";
import { isBytes } from "../bytes/is_bytes.ts";
import type { StoredRecord } from "./record.ts";
import {
  asObject,
  assembleRecord,
  type DecodedRecord,
  fieldError,
  isFieldError,
  RECORD_FIELDS,
  textBytes,
} from "./record_fields.ts";

/** A record in a response. Declared as a type alias, because an interface is not assignable to an index signature. */
export type CborRecord = {
  partition?: PartitionId;
  offset: Offset;
  timestamp: TimestampMs;
  /** Omitted if the record has no key. */
  key?: Uint8Array;
  /** Null for a tombstone. */
  value: Uint8Array | null;
  headers: readonly (readonly [name: string, value: Uint8Array | null])[];
};

/**
 * Converts the decoded CBOR value at `pointer` in the body to a record, or returns the first error. Byte strings are
 * not copied.
 */
export function recordFromCbor(value: unknown, pointer: string, isHttp = false): DecodedRecord | FieldError {
  const fields = asObject(value);
  if (fields === null) return fieldError(pointer, "A record must be a map");
  const key = fields["key"] === undefined ? null : bytesFromCbor(fields["key"], `${pointer}/key`);
  if (isFieldError(key)) return key;
  if (fields["value"] === undefined) return fieldError(pointer, "A record must have a value; use null for a tombstone");
  const valueBytes = bytesFromCbor(fields["value"], `${pointer}/value`);
  if (isFieldError(valueBytes)) return valueBytes;
  return assembleRecord(fields, pointer, {
    key,
    value: valueBytes,
    headerValue: bytesFromCbor,
    names: RECORD_FIELDS,
    isHttp,
  });
}

/** Converts a stored record for a response. Pass `partition` only if the response covers several partitions. */
export function recordToCbor(record: StoredRecord, partition?: PartitionId): CborRecord {
  const { offset, timestamp, key, value } = record;
  const headers = record.headers.map((header) => [header.key, header.value] as const);
  const encoded: CborRecord = partition === undefined
    ? { offset, timestamp, value, headers }
    : { partition, offset, timestamp, value, headers };
  if (key !== null) encoded.key = key;
  return encoded;
}

function bytesFromCbor(value: unknown, pointer: string): Uint8Array | null | FieldError {
  if (value === null || isBytes(value)) return value;
  if (typeof value === "string") return textBytes(value, pointer);
  return fieldError(pointer, "Expected a byte string, a text string or null");
}
