/**
 * Stores one partition's deduplication index in a key-value store. Entries are grouped into buckets by the time of their
 * append, so that they expire by range deletion. A lookup probes each bucket of the id's kind, usually two.
 *
 * The key of an entry, after the partition's prefix (big-endian):
 *
 *   0   bucket u64       2 × the bucket's number, plus 1 for ids with the retry window
 *   8   id               12 bytes
 *   20  position u16
 *
 * Its value:
 *
 *   0   first i64        the base offset of the batch
 *   8   appendedMs i64
 *   16  count u16        the number of offsets in the batch
 *   18  isLast u8
 *
 * The state is written atomically with the entries: the progress in the key index's encoding, then each bucket as i64.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { int16At, int64At, putInt16, putInt64 } from "../../bytes/big_endian.ts";
import { DEDUP_ID_BYTES, type DedupHeader, hasRetryWindow } from "../../records/dedup_header.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { KeyValueStore, MaybePromise } from "../../storage/key_value_store.ts";
import type { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { WriteBatch } from "../../storage/write_batch.ts";
import {
  decodeKeyIndexState,
  encodeKeyIndexState,
  KEY_INDEX_STATE_BYTES,
  type KeyIndexState,
} from "../key_index/key_index_store.ts";

/** These durations are part of the on-disk format. */
const RETRY_BUCKET_MS = 900_000;
const BUCKET_MS = 86_400_000;
const KEY_SUFFIX_BYTES = 8 + DEDUP_ID_BYTES + 2;
const VALUE_BYTES = 19;

/** A batch that was stored with an id. */
export interface DedupEntry {
  readonly first: Offset;
  readonly count: number;
  readonly appendedMs: TimestampMs;
  readonly isLast: boolean;
}

/** Calls that write must not overlap. After a failed write, discard the instance. */
export class DedupStore {
  readonly store: KeyValueStore;
  readonly #keys: PartitionKeys;
  readonly #key: Uint8Array;
  readonly #value = new Uint8Array(VALUE_BYTES);
  #changes = new WriteBatch();
  /** The buckets that may have entries, newest first. The array is replaced, because lookups iterate over it. */
  #buckets: readonly number[] = [];
  #progress: KeyIndexState = { appliedOffset: 0, lastBatch: null };

  constructor(store: KeyValueStore, keys: PartitionKeys) {
    this.store = store;
    this.#keys = keys;
    this.#key = keys.dedupEntry(KEY_SUFFIX_BYTES);
  }

  /** Returns null if there is no index or its state cannot be decoded. */
  async load(): Promise<KeyIndexState | null> {
    const bytes = await this.store.get(this.#keys.dedupState);
    const progress = bytes && decodeKeyIndexState(bytes.subarray(0, KEY_INDEX_STATE_BYTES));
    if (bytes === null || progress === null) return null;
    const length = (bytes.length - KEY_INDEX_STATE_BYTES) >> 3;
    this.#buckets = Array.from({ length }, (_, at) => int64At(bytes, KEY_INDEX_STATE_BYTES + 8 * at));
    return this.#progress = progress;
  }

  /**
   * Returns the newest entry for this id and position, whether or not it has expired. For an unknown id, the store's
   * Bloom filters almost always rule it out synchronously, without a disk read.
   */
  find(id: Uint8Array, position: number, buckets = this.#buckets): MaybePromise<DedupEntry | null> {
    const kind = hasRetryWindow(id) ? 1 : 0;
    for (let at = 0; at < buckets.length; at++) {
      if (buckets[at]! % 2 !== kind) continue;
      const value = this.store.get(this.#keyOf(buckets[at]!, id, position));
      if (value instanceof Promise) {
        return value.then((read) => read === null ? this.find(id, position, buckets.slice(at + 1)) : entryOf(read));
      }
      if (value !== null) return entryOf(value);
    }
    return null;
  }

  /** Adds an entry to the next `write`. */
  add(batch: RecordBatch, { id, position, isLast }: DedupHeader): void {
    const appendedMs = batch.baseTimestamp;
    const bucket = hasRetryWindow(id)
      ? 2 * Math.floor(appendedMs / RETRY_BUCKET_MS) + 1
      : 2 * Math.floor(appendedMs / BUCKET_MS);
    if (!this.#buckets.includes(bucket)) this.#buckets = [...this.#buckets, bucket].sort((one, other) => other - one);
    putInt64(this.#value, 0, batch.baseOffset);
    putInt64(this.#value, 8, appendedMs);
    putInt16(this.#value, 16, batch.lastOffsetDelta + 1);
    this.#value[18] = isLast ? 1 : 0;
    this.#changes.put(this.#keyOf(bucket, id, position), this.#value);
  }

  /** Writes the added entries and the state atomically, without syncing. */
  async write(progress: KeyIndexState): Promise<void> {
    this.#progress = progress;
    const state = new Uint8Array(KEY_INDEX_STATE_BYTES + 8 * this.#buckets.length);
    state.set(encodeKeyIndexState(progress));
    for (const [at, bucket] of this.#buckets.entries()) putInt64(state, KEY_INDEX_STATE_BYTES + 8 * at, bucket);
    const changes = this.#changes.put(this.#keys.dedupState, state);
    await this.store.write(changes);
    // Thousands of idle partitions must not each keep the buffer of their largest write.
    if (changes.sizeBytes > LIMITS.dedupBufferBytesMax) this.#changes = new WriteBatch();
    else changes.clear();
  }

  /** Returns a bucket in which every entry has expired at `nowMs`, if there is one. */
  expiredBucket(topicWindowMs: number, nowMs: TimestampMs): number | undefined {
    return this.#buckets.findLast((bucket) =>
      bucket % 2 === 1
        ? (bucket + 1) / 2 * RETRY_BUCKET_MS + LIMITS.dedupRetryWindowMs <= nowMs
        : (bucket / 2 + 1) * BUCKET_MS + topicWindowMs <= nowMs
    );
  }

  /** Deletes a bucket's entries. Unlike the other methods that write, it may overlap them. Call `forget` afterwards. */
  async deleteEntries(bucket: number): Promise<void> {
    const range = this.#keys.dedupBucket(bucket);
    await this.store.discardRange(range);
    await this.store.deleteRange(range);
  }

  async forget(bucket: number): Promise<void> {
    this.#buckets = this.#buckets.filter((other) => other !== bucket);
    await this.write(this.#progress);
  }

  /** Removes the state first. Any entries that a crash leaves behind then have no state, and are cleared before use. */
  async clear(): Promise<void> {
    this.#buckets = [];
    await this.store.deleteRange(this.#keys.dedupIndex);
  }

  /** The result is valid until the next call. The store copies the keys that it keeps. */
  #keyOf(bucket: number, id: Uint8Array, position: number): Uint8Array {
    const key = this.#key;
    const at = key.length - KEY_SUFFIX_BYTES;
    putInt64(key, at, bucket);
    key.set(id, at + 8);
    putInt16(key, at + 8 + DEDUP_ID_BYTES, position);
    return key;
  }
}

function entryOf(value: Uint8Array): DedupEntry {
  if (value.length !== VALUE_BYTES) {
    const detail = `Corrupt deduplication index entry: it has ${value.length} bytes, expected ${VALUE_BYTES}`;
    throw new SentinelError("storage_error", detail);
  }
  const count = int16At(value, 16) & 0xffff;
  return { first: int64At(value, 0), appendedMs: int64At(value, 8), count, isLast: value[18] === 1 };
}
