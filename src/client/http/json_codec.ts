/** Encodes records as JSON: strings as strings, and binary data as base64. See docs/http-api.md. */
import { decodeBase64, encodeBase64 } from "../../bytes/base64.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { isBytes } from "../../bytes/is_bytes.ts";
import type { HeaderValue, RecordInput } from "./client_interface.ts";
import { ReadRecord, type RecordCodec, type Schedule } from "./record_codec.ts";
import { normalizeRecord } from "./record_input.ts";

const LINE_FEED = 0x0a;
const [OPEN, COMMA, CLOSE] = ["[", ",", "]"].map((text) => new TextEncoder().encode(text)) as [
  Uint8Array,
  Uint8Array,
  Uint8Array,
];

interface JsonStored {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key?: string;
  readonly keyB64?: string;
  readonly value?: string | null;
  readonly valueB64?: string;
  readonly headers: readonly (readonly [string, string | null | { readonly b64: string }])[];
}

export const jsonCodec: RecordCodec = {
  bodyType: "application/json",
  pageType: "application/json",
  streamType: "application/x-ndjson",

  encodeRecord(record: RecordInput, schedule?: Schedule): Uint8Array {
    return new TextEncoder().encode(JSON.stringify(recordJson(record, schedule)));
  },

  joinRecords(encoded) {
    const parts = encoded.flatMap((record, at) => [at === 0 ? OPEN : COMMA, record]);
    return concatBytes([...parts, CLOSE]) as Uint8Array<ArrayBuffer>;
  },

  decode: parse,

  decodeItems(bytes) {
    const end = bytes.lastIndexOf(LINE_FEED) + 1;
    const lines = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes.subarray(0, end)).split("\n");
    return { items: lines.filter((line) => line !== "").map((line) => JSON.parse(line)), rest: bytes.subarray(end) };
  },

  storedRecord(item) {
    const { partition, offset, timestamp, key, keyB64, value, valueB64, headers } = item as JsonStored;
    return new ReadRecord({
      partition,
      offset,
      timestamp,
      key: keyB64 === undefined ? key ?? null : decodeBase64(keyB64),
      value: valueB64 === undefined ? value ?? null : decodeBase64(valueB64),
      headers: headers.map(([name, content]) => [
        name,
        typeof content === "object" && content !== null ? decodeBase64(content.b64) : content,
      ]),
    });
  },
};

export function recordJson(record: RecordInput, schedule?: Schedule): object {
  const { key, value, headers, timestamp, partition, dedupId } = normalizeRecord(record);
  return {
    ...(isBytes(key) ? { keyB64: encodeBase64(key) } : { key: key ?? undefined }),
    ...(isBytes(value) ? { valueB64: encodeBase64(value) } : { value }),
    headers: headers.map(([name, content]) => [name, headerToJson(content)]),
    timestamp,
    partition,
    dedupId,
    ...schedule,
  };
}

function parse(bytes: Uint8Array): unknown {
  return JSON.parse(new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes));
}

function headerToJson(content: HeaderValue): string | null | { readonly b64: string } {
  return isBytes(content) ? { b64: encodeBase64(content) } : content;
}
