/** How records travel: JSON in the main entry, CBOR in the second one. Everything else is JSON in both. */
import type { RecordHeaders, RecordInput, StoredRecord } from "./client_interface.ts";

export interface RecordCodec {
  /** Media types of a produce request's body, of a page, and of a stream. */
  readonly bodyType: string;
  readonly pageType: string;
  readonly streamType: string;
  /** One record of a body. Throws `invalid_record` if it cannot be stored faithfully. */
  encodeRecord(record: RecordInput): Uint8Array;
  /** The body of a request with these records. */
  joinRecords(encoded: readonly Uint8Array[]): Uint8Array<ArrayBuffer>;
  /** A whole document. Throws when it is none. */
  decode(bytes: Uint8Array): unknown;
  /** The whole items at the beginning of a piece of a stream, and the bytes behind them. Throws when they are none. */
  decodeItems(bytes: Uint8Array): { readonly items: readonly unknown[]; readonly rest: Uint8Array };
  /** A record out of a page, a stream or a lookup. */
  storedRecord(form: unknown): StoredRecord;
}

export type StoredParts = Omit<StoredRecord, "text" | "json" | "bytes">;

/** A class, so that `console.log` shows a record's data and not its methods. */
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
    this.headers = parts.headers;
  }

  text(): string {
    const { value } = this;
    return typeof value === "string" ? value : new TextDecoder("utf-8", { ignoreBOM: true }).decode(this.bytes());
  }

  json<Value = unknown>(): Value {
    return JSON.parse(this.text());
  }

  bytes(): Uint8Array {
    const { value } = this;
    return typeof value === "string" ? new TextEncoder().encode(value) : value ?? new Uint8Array();
  }
}
