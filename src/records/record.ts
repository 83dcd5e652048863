import type { Offset, TimestampMs } from "../base/ids.ts";

/** A record header. As in Kafka, order and duplicates are preserved, and a value may be null. */
export interface RecordHeader {
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** A record to produce. A null value is a tombstone. */
export interface RecordInput {
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  /** Defaults to the time at which the batch is built. */
  readonly timestamp?: TimestampMs;
}

/** When a delayed record is due: after a number of milliseconds, or at a Unix time in milliseconds. */
export type Schedule = { readonly delayMs: number } | { readonly deliverAt: TimestampMs };

/** A consumed record. Its byte arrays are views into the batch that it was read from. */
export interface StoredRecord {
  readonly offset: Offset;
  readonly timestamp: TimestampMs;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}
