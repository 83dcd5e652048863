/** Records in CBOR, by cbor-x. The broker has a codec of its own, so that each tests the other. */
import { Encoder } from "cbor-x";
import type { HeaderValue, RecordInput } from "../../src/client/http/client_interface.ts";
import { ReadRecord, type RecordCodec } from "../../src/client/http/record_codec.ts";
import { normalizeRecord } from "../../src/client/http/record_input.ts";

/**
 * Plain maps in place of the library's own records, byte strings without its tag. Integers above 2^32 are numbers and not
 * BigInts: offsets and timestamps are below 2^53. The types do not know that option.
 */
const OPTIONS = { useRecords: false, tagUint8Array: false, variableMapSize: true, int64AsNumber: true };
const cbor = new Encoder(OPTIONS);
/** The head of a list whose length has four bytes (RFC 8949 §3). */
const LIST_32 = 0x9a;

interface CborStored {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key?: Uint8Array;
  readonly value: Uint8Array | null;
  readonly headers: readonly (readonly [string, Uint8Array | null])[];
}

/** How the library fails when bytes end within an item. */
interface Incomplete {
  readonly incomplete?: boolean;
  readonly lastPosition: number;
  readonly values?: readonly unknown[];
}

export const cborCodec: RecordCodec = {
  bodyType: "application/cbor",
  pageType: "application/cbor",
  streamType: "application/cbor-seq",

  encodeRecord(record: RecordInput): Uint8Array {
    const { key, value, headers, timestamp, partition } = normalizeRecord(record);
    const form: Record<string, unknown> = { value, headers };
    if (key !== null) form["key"] = key;
    // As a number it would go out as a float.
    if (timestamp !== undefined) form["timestamp"] = BigInt(timestamp);
    if (partition !== undefined) form["partition"] = partition;
    // The library goes on writing into the buffer that it returns a part of.
    return new Uint8Array(cbor.encode(form));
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

  storedRecord(form) {
    const { partition, offset, timestamp, key, value, headers } = form as CborStored;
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
