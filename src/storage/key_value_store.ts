/**
 * An ordered key-value store (keys compare as unsigned bytes), implemented by the LSM store and the in-memory store.
 * The conformance suite `test/conformance/key_value_store.ts` runs against both.
 *
 * A result that is available immediately is returned without a promise, because an `await` costs more than the lookup.
 * The store copies the bytes that it is given, and the caller owns the bytes that it returns.
 */
import type { SentinelError } from "../base/errors.ts";
import type { WriteBatch } from "./write_batch.ts";

/** A result that is returned either synchronously or as a promise. */
export type MaybePromise<Value> = Value | Promise<Value>;

export interface KeyValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** The keys in [from, to). An omitted bound leaves that side of the range open. */
export interface KeyRange {
  readonly from?: Uint8Array;
  readonly to?: Uint8Array;
}

/** A point-in-time view of the store. The versions that it can read are retained until it is released. */
export interface StoreSnapshot {
  /** The sequence number of the last write that is visible in the snapshot. */
  readonly sequence: number;
  /** Idempotent. */
  release(): void;
}

export interface ScanOptions extends KeyRange {
  /** Scans in descending key order. Default: ascending. */
  readonly reverse?: boolean;
  /** The snapshot to read. Default: the current state. */
  readonly snapshot?: StoreSnapshot;
}

/** Iterates over a key range at one point in time, without blocking writers. Calls to `next` must not overlap. */
export interface Scan {
  /** Returns the next entry, or null at the end. Fails with `storage_error` if a file is corrupt. */
  next(): MaybePromise<KeyValue | null>;
  /** Must be called to release the files and versions that the scan references. Idempotent. */
  close(): void;
}

export interface StoreStats {
  /** The accounted size of the active memtable and its number of keys, including tombstones. */
  readonly memtableBytes: number;
  readonly memtableEntries: number;
  /** Memtables that are waiting to be flushed. */
  readonly immutableMemtables: number;
  readonly tables: number;
  /** The table count and size of each level. */
  readonly levels: readonly { readonly tables: number; readonly bytes: number }[];
  readonly blockCacheBytes: number;
  readonly blockCacheHits: number;
  readonly blockCacheMisses: number;
  /** Table blocks that gets and scans have read from disk. */
  readonly blocksRead: number;
  /**
   * Tables that gets have probed because their key range contains the key. Of those probes, `filterRejections` were
   * ruled out by the Bloom filter, and `filterFalsePositives` read a block that did not contain the key.
   */
  readonly tablesProbed: number;
  readonly filterRejections: number;
  readonly filterFalsePositives: number;
  readonly snapshots: number;
  /** The sequence number of the last write. */
  readonly sequence: number;
}

export interface KeyValueStore {
  /** The error that makes the store reject writes until a restart, or null. */
  readonly failure: SentinelError | null;

  /**
   * Returns the latest value, or the value in `snapshot`, or null if there is none. Corruption fails with
   * `storage_error` and never returns a wrong value.
   */
  get(key: Uint8Array, snapshot?: StoreSnapshot): MaybePromise<Uint8Array | null>;
  scan(options?: ScanOptions): Scan;

  /**
   * Completes when the write has reached the store's durability level. Fails with `too_large` if it exceeds a limit in
   * `base/limits.ts`, and with `storage_error` if it could not be stored, in which case none of it is applied.
   */
  put(key: Uint8Array, value: Uint8Array): MaybePromise<void>;
  /** Does nothing if the key does not exist. */
  delete(key: Uint8Array): MaybePromise<void>;
  /** Applies the batch atomically and in order. The batch can be cleared and reused after the write completes. */
  write(batch: WriteBatch): MaybePromise<void>;
  /**
   * Deletes every key in the range that was written before the call, in ascending order and in steps of bounded size.
   * Each step is atomic, so a crash leaves a prefix of the range deleted. Returns the number of deleted keys.
   */
  deleteRange(range: KeyRange): MaybePromise<number>;

  /**
   * Drops the tables that are entirely within the range, without reading them and regardless of snapshots. Use it only
   * for a range that is no longer read and will be deleted: older values can reappear, also after a crash, until
   * `deleteRange` has removed the rest. Running scans continue. Returns the approximate number of bytes dropped.
   */
  discardRange(range: KeyRange): MaybePromise<number>;

  snapshot(): StoreSnapshot;
  /** Completes when all writes made before the call are durable. */
  sync(): MaybePromise<void>;
  /** Records how much is synced, so that recovery reports corruption there instead of truncating it. */
  checkpoint?(): Promise<void>;
  stats(): StoreStats;
  /**
   * Makes all writes durable, unless the store has failed. Idempotent. Later reads and writes fail with
   * `storage_error`.
   */
  close(): Promise<void>;
}
