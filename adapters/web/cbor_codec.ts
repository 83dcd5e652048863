/** Encodes records as CBOR with cbor-x. The broker has an independent implementation, so each one tests the other. */
import { Encoder } from "cbor-x";
import type { HeaderValue, RecordInput } from "../../src/client/http/client_interface.ts";
import { ReadRecord, type RecordCodec, type Schedule } from "../../src/client/http/record_codec.ts";
import { normalizeRecord } from "../../src/client/http/record_input.ts";

/**
 * Produces standard CBOR: plain maps instead of the library's record extension, and untagged byte strings. Decodes
 * 64-bit integers as numbers instead of BigInts, which is safe because offsets and timestamps are below 2^53. That
 * option is missing from the library's types.
 */
const OPTIONS = { useRecords: false, tagUint8Array: false, variableMapSize: true, int64AsNumber: true };
const cbor = new Encoder(OPTIONS);
/** The initial byte of an array with a 32-bit length (RFC 8949 §3). */
const LIST_32 = 0x9a;

interface CborStored {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key?: Uint8Array;
  readonly value: Uint8Array | null;
  readonly headers: readonly (readonly [string, Uint8Array | null])[];
}

/** The error that cbor-x throws if the input ends in the middle of an item. */
interface Incomplete {
  readonly incomplete?: boolean;
  readonly lastPosition: number;
  readonly values?: readonly unknown[];
}

export const cborCodec: RecordCodec = {
  bodyType: "application/cbor",
  pageType: "application/cbor",
  streamType: "application/cbor-seq",

  encodeRecord(record: RecordInput, schedule?: Schedule): Uint8Array {
    const { key, value, headers, timestamp, partition, dedupId } = normalizeRecord(record);
    const fields: Record<string, unknown> = { value, headers };
    if (key !== null) fields["key"] = key;
    // cbor-x would encode a number this large as a float.
    if (timestamp !== undefined) fields["timestamp"] = BigInt(timestamp);
    if (partition !== undefined) fields["partition"] = partition;
    if (dedupId !== undefined) fields["dedupId"] = dedupId;
    for (const [name, ms] of Object.entries(schedule ?? {})) fields[name] = BigInt(ms);
    // Copy the result, because cbor-x reuses its output buffer.
    return new Uint8Array(cbor.encode(fields));
  },

  joinRecords(encoded) {
    const body = new Uint8Array(5 + encoded.reduce((sum, { length }) => sum + length, 0));
    body[0] = LIST_32;
    new DataView(body.buffer).setUint32(1, encoded.length);
    let at = 5;
    for (const record of encoded) {
      body.set(record, at);
      at += record.length;
    }
    return body;
  },

  decode: (bytes) => cbor.decode(bytes),

  decodeItems(bytes) {
    if (bytes.length === 0) return { items: [], rest: bytes };
    try {
      return { items: cbor.decodeMultiple(bytes) as unknown[], rest: new Uint8Array() };
    } catch (thrown) {
      const { incomplete, lastPosition, values = [] } = thrown as Incomplete;
      if (incomplete !== true) throw thrown;
      return { items: values, rest: bytes.subarray(lastPosition) };
    }
  },

  storedRecord(item) {
    const { partition, offset, timestamp, key, value, headers } = item as CborStored;
    return new ReadRecord({
      partition,
      offset,
      timestamp,
      key: key === undefined ? null : textOf(key),
      value,
      headers: headers.map(([name, content]) => [name, content === null ? null : textOf(content)]),
    });
  },
};

function textOf(bytes: Uint8Array): HeaderValue {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return bytes;
  }
}
