import { ByteReader } from "../bytes/byte_reader.ts";

/** The leading fields of a record and the position of its key. One object is reused for all records. */
export interface RecordPrefix {
  /** Position after the record. */
  end: number;
  timestampDelta: number;
  offsetDelta: number;
  /** −1 if the key is null. */
  keyBytes: number;
  /** The position of the key, even if it is null. */
  keyStart: number;
  /** Whether the value is null. Valid only after the entire record has been read. */
  isTombstone: boolean;
}

export function createRecordPrefix(): RecordPrefix {
  return { end: 0, timestampDelta: 0, offsetDelta: 0, keyBytes: -1, keyStart: 0, isTombstone: false };
}

/**
 * Reads a record up to and including its key length. Errors are recorded in `reader.error`. The record layout is:
 *
 *   varint length, int8 attributes, varlong timestampDelta, varint offsetDelta, varint keyLength (−1 null) key,
 *   varint valueLength (−1 null) value, varint headerCount, each: varint nameLength name, varint valueLength (−1) value
 */
export function readRecordPrefix(reader: ByteReader, prefix: RecordPrefix): void {
  const length = reader.varint();
  if (length < 0 || length > reader.end - reader.at) reader.fail(`Invalid record length ${length}`);
  prefix.end = reader.at + length;
  reader.skip(1);
  prefix.timestampDelta = reader.varlong();
  prefix.offsetDelta = reader.varint();
  prefix.keyBytes = reader.varint();
  prefix.keyStart = reader.at;
}

/** Skips the key, value and headers, and checks that the record ends at its declared length. */
export function skipRecordBody(reader: ByteReader, prefix: RecordPrefix): void {
  skipNullable(reader, prefix.keyBytes);
  const valueBytes = reader.varint();
  prefix.isTombstone = valueBytes === -1;
  skipNullable(reader, valueBytes);
  // A header is at least two bytes.
  const headerCount = reader.checkCount(reader.varint(), 2);
  for (let header = 0; header < headerCount && reader.error === null; header++) {
    reader.skip(reader.varint());
    skipNullable(reader, reader.varint());
  }
  endRecord(reader, prefix);
}

/** Checks that the reader is at the declared end of the record. */
export function endRecord(reader: ByteReader, prefix: RecordPrefix): void {
  if (reader.error === null && reader.at !== prefix.end) {
    reader.fail(`Record length mismatch (expected end ${prefix.end})`);
  }
}

function skipNullable(reader: ByteReader, length: number): void {
  if (length !== -1) reader.skip(length);
}

/** A sentinel value that no packed short varint can have. */
const NO_VARINT = 0;

/**
 * Fast path for `readRecordPrefix` plus `skipRecordBody`, for the common record with no headers and no varint longer
 * than three bytes. It keeps its state in locals instead of reader fields, so 1,000 records of 100 bytes need 15 µs
 * instead of 46 µs on Bun and Deno. Returns false for any other record, including one that is malformed or extends past
 * `end`. The caller must then use the slow path.
 */
export function walkPlainRecord(bytes: Uint8Array, start: number, end: number, prefix: RecordPrefix): boolean {
  const length = shortVarint(bytes, start);
  const attributesAt = start + (length & 3);
  const recordEnd = attributesAt + signedOf(length);
  // A record body is at least six bytes.
  if (length === NO_VARINT || recordEnd > end || recordEnd < attributesAt + 6) return false;
  const timestampDelta = shortVarint(bytes, attributesAt + 1);
  const offsetDeltaAt = attributesAt + 1 + (timestampDelta & 3);
  const offsetDelta = shortVarint(bytes, offsetDeltaAt);
  const keyAt = offsetDeltaAt + (offsetDelta & 3);
  const key = shortVarint(bytes, keyAt);
  if (timestampDelta === NO_VARINT || offsetDelta === NO_VARINT || key === NO_VARINT) return false;
  const keyBytes = signedOf(key);
  const keyStart = keyAt + (key & 3);
  const valueAt = keyStart + (keyBytes === -1 ? 0 : keyBytes);
  if (keyBytes < -1 || valueAt >= recordEnd) return false;
  const value = shortVarint(bytes, valueAt);
  const valueBytes = signedOf(value);
  const headersAt = valueAt + (value & 3) + (valueBytes === -1 ? 0 : valueBytes);
  if (value === NO_VARINT || valueBytes < -1 || headersAt !== recordEnd - 1 || bytes[headersAt] !== 0) return false;
  prefix.end = recordEnd;
  prefix.timestampDelta = signedOf(timestampDelta);
  prefix.offsetDelta = signedOf(offsetDelta);
  prefix.keyBytes = keyBytes;
  prefix.keyStart = keyStart;
  prefix.isTombstone = valueBytes === -1;
  return true;
}

/** Returns the varint at `at` packed as `(value << 2) | length`, with a length of 1 to 3 bytes, or `NO_VARINT`. */
function shortVarint(bytes: Uint8Array, at: number): number {
  const first = bytes[at]!;
  if (first < 128) return (first << 2) | 1;
  const second = bytes[at + 1]!;
  if (second < 128) return (second << 9) | ((first & 127) << 2) | 2;
  const third = bytes[at + 2]!;
  return third < 128 ? (third << 16) | ((second & 127) << 9) | ((first & 127) << 2) | 3 : NO_VARINT;
}

/** Extracts and zig-zag decodes the value of a packed short varint. */
function signedOf(varint: number): number {
  return (varint >>> 3) ^ -((varint >>> 2) & 1);
}
