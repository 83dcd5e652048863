/** The wire format of records: JSON in the main entry point, CBOR in `/cbor`. Admin requests use JSON in both. */
import type { HeaderValue, RecordHeaders, RecordInput, StoredRecord } from "./client_interface.ts";

/** When the broker publishes a record. Without either field, it appends the record at once. */
export interface Schedule {
  readonly delayMs?: number;
  readonly deliverAt?: number;
}

export type HeaderPairs = readonly (readonly [name: string, value: HeaderValue])[];

export interface RecordCodec {
  /** The media types of a produce request, a page and a stream. */
  readonly bodyType: string;
  readonly pageType: string;
  readonly streamType: string;
  /** Encodes one record. Throws `invalid_record` if it cannot be stored without loss. */
  encodeRecord(record: RecordInput, schedule?: Schedule): Uint8Array;
  /** Combines encoded records into a request body. */
  joinRecords(encoded: readonly Uint8Array[]): Uint8Array<ArrayBuffer>;
  /** Decodes one complete document. Throws if it is malformed. */
  decode(bytes: Uint8Array): unknown;
  /**
   * Decodes the complete items at the start of a stream chunk, and returns the remaining bytes. Throws if malformed.
   */
  decodeItems(bytes: Uint8Array): { readonly items: readonly unknown[]; readonly rest: Uint8Array };
  /** Converts a decoded record of a page, stream or key lookup. */
  storedRecord(item: unknown): StoredRecord;
}

export type StoredParts = Omit<StoredRecord, "headers" | "text" | "json" | "bytes"> & { readonly headers: HeaderPairs };

/** Not enumerable, so that headers print, compare and serialize as a plain array. */
const GET_HEADER: PropertyDescriptor = {
  value(this: HeaderPairs, name: string): HeaderValue | undefined {
    return this.findLast((header) => header[0] === name)?.[1];
  },
};
const NO_HEADERS = Object.freeze(withGet([]));

function withGet(pairs: HeaderPairs): RecordHeaders {
  return Object.defineProperty(pairs, "get", GET_HEADER) as RecordHeaders;
}

/** A class instead of an object literal, so that `console.log` shows a record's data without its methods. */
export class ReadRecord implements StoredRecord {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: string | Uint8Array | null;
  readonly value: string | Uint8Array | null;
  readonly headers: RecordHeaders;

  constructor(parts: StoredParts) {
    this.partition = parts.partition;
    this.offset = parts.offset;
    this.timestamp = parts.timestamp;
    this.key = parts.key;
    this.value = parts.value;
    this.headers = parts.headers.length === 0 ? NO_HEADERS : withGet(parts.headers);
  }

  text(): string {
    const { value } = this;
    return typeof value === "string" ? value : new TextDecoder("utf-8", { ignoreBOM: true }).decode(this.bytes());
  }

  json<Value = unknown>(): Value {
    return JSON.parse(this.value === null ? "null" : this.text());
  }

  bytes(): Uint8Array<ArrayBuffer> {
    const value = this.value as string | Uint8Array<ArrayBuffer> | null;
    return typeof value === "string" ? new TextEncoder().encode(value) : value ?? new Uint8Array();
  }
}
