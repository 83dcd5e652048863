/**
 * Stores one partition's key index in a key-value store: the offset of each key's latest record, and the applied
 * offset.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { KeyValueStore } from "../../storage/key_value_store.ts";
import type { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { WriteBatch } from "../../storage/write_batch.ts";

const OFFSET_BYTES = 8;

/** The index changes of one atomic write. */
export class KeyIndexChanges {
  readonly batch = new WriteBatch();
  readonly #keys: PartitionKeys;
  readonly #value = new Uint8Array(OFFSET_BYTES);

  constructor(keys: PartitionKeys) {
    this.#keys = keys;
  }

  get count(): number {
    return this.batch.count;
  }

  /** A tombstone deletes the entry, so the index size depends only on the live keys. */
  add(key: Uint8Array, offset: Offset, isTombstone: boolean): void {
    const entry = this.#keys.keyIndexEntry(indexedKey(key));
    if (isTombstone) {
      this.batch.delete(entry);
      return;
    }
    putInt64(this.#value, 0, offset);
    this.batch.put(entry, this.#value);
  }
}

export class KeyIndexStore {
  readonly #store: KeyValueStore;
  readonly #keys: PartitionKeys;

  constructor(store: KeyValueStore, keys: PartitionKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /** Returns null if there is no index or its state cannot be decoded. */
  async load(): Promise<KeyIndexState | null> {
    const bytes = await this.#store.get(this.#keys.keyIndexState);
    return bytes === null ? null : decodeKeyIndexState(bytes);
  }

  /** Returns the offset of the key's latest record as of the applied offset, or null. */
  async find(key: Uint8Array): Promise<Offset | null> {
    const value = await this.#store.get(this.#keys.keyIndexEntry(indexedKey(key)));
    return value === null ? null : offsetOf(value);
  }

  changes(): KeyIndexChanges {
    return new KeyIndexChanges(this.#keys);
  }

  /**
   * Writes the entries and the state atomically. After a crash, the entries therefore match the stored applied offset,
   * however many of the last writes were lost.
   */
  async write({ batch }: KeyIndexChanges, state: KeyIndexState): Promise<void> {
    batch.put(this.#keys.keyIndexState, encodeKeyIndexState(state));
    await this.#store.write(batch);
  }

  /** Removes the state first. Any entries that a crash leaves behind then have no state, and are cleared before use. */
  async clear(): Promise<void> {
    await this.#store.deleteRange(this.#keys.keyIndex);
  }

  /**
   * Runs one bounded step of garbage collection: starting at key `from`, removes entries below `startOffset`, whose
   * records were trimmed. Returns the key at which the next step starts (null at the end) and the number of entries
   * retained.
   */
  async collectGarbage(
    startOffset: Offset,
    from: Uint8Array | null,
  ): Promise<{ next: Uint8Array | null; kept: number }> {
    const range = this.#keys.keyIndexEntries;
    const scan = this.#store.scan(from === null ? range : { ...range, from });
    const batch = new WriteBatch();
    let kept = 0;
    let next: Uint8Array | null = null;
    try {
      for (let seen = 0;; seen += 1) {
        const pair = await scan.next();
        if (pair === null) break;
        if (seen === LIMITS.keyIndexWriteKeysMax) {
          next = pair.key;
          break;
        }
        if (offsetOf(pair.value) < startOffset) batch.delete(pair.key);
        else kept += 1;
      }
    } finally {
      scan.close();
    }
    if (batch.count > 0) await this.#store.write(batch);
    return { next, kept };
  }
}

function offsetOf(value: Uint8Array): Offset {
  if (value.length !== OFFSET_BYTES) {
    throw new SentinelError(
      "storage_error",
      `Corrupt key index entry: it has ${value.length} bytes, expected ${OFFSET_BYTES}`,
    );
  }
  return int64At(value, 0);
}

/**
 * The encoding of a record key in the index. The store limits key sizes and Kafka does not, so a long key is replaced
 * by its SHA-256. Clients cannot construct collisions, and a lookup still compares the record's key with the requested
 * one.
 *
 *   0  format u8    0: the key itself follows; 1: its SHA-256
 *   1  key or hash
 */

const VERBATIM = 0;
const HASHED = 1;

export function indexedKey(key: Uint8Array): Uint8Array {
  const isVerbatim = key.length <= LIMITS.keyIndexKeyBytesMax;
  const content = isVerbatim ? key : sha256(key);
  const encoded = new Uint8Array(1 + content.length);
  encoded[0] = isVerbatim ? VERBATIM : HASHED;
  encoded.set(content, 1);
  return encoded;
}

/**
 * The index state, which is stored with the entries and written atomically with them:
 *
 *   0   version u8           1
 *   1   appliedOffset i64    all committed records below it are indexed
 *   9   baseOffset i64       of the last applied batch; -1 if there is none
 *   17  crc u32              of that batch
 *
 * The batch's checksum proves that the index belongs to this log. Offsets alone would also match a log that lost its
 * tail and then grew again.
 */

export interface AppliedBatch {
  readonly baseOffset: Offset;
  readonly crc: number;
}

export interface KeyIndexState {
  readonly appliedOffset: Offset;
  readonly lastBatch: AppliedBatch | null;
}

const VERSION = 1;
export const KEY_INDEX_STATE_BYTES = 21;
const NO_BATCH: Offset = -1;

export function appliedBatch({ baseOffset, crc }: RecordBatch): AppliedBatch {
  return { baseOffset, crc };
}

export function encodeKeyIndexState({ appliedOffset, lastBatch }: KeyIndexState): Uint8Array {
  const bytes = new Uint8Array(KEY_INDEX_STATE_BYTES);
  const view = new DataView(bytes.buffer);
  bytes[0] = VERSION;
  putInt64(bytes, 1, appliedOffset);
  putInt64(bytes, 9, lastBatch?.baseOffset ?? NO_BATCH);
  view.setUint32(17, lastBatch?.crc ?? 0);
  return bytes;
}

/** Returns null for an invalid state, which causes the index to be rebuilt. */
export function decodeKeyIndexState(bytes: Uint8Array): KeyIndexState | null {
  if (bytes.length !== KEY_INDEX_STATE_BYTES || bytes[0] !== VERSION) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, KEY_INDEX_STATE_BYTES);
  const appliedOffset = int64At(bytes, 1);
  const baseOffset = int64At(bytes, 9);
  if (!Number.isSafeInteger(appliedOffset) || appliedOffset < 0) return null;
  if (!Number.isSafeInteger(baseOffset) || baseOffset < NO_BATCH) return null;
  return { appliedOffset, lastBatch: baseOffset === NO_BATCH ? null : { baseOffset, crc: view.getUint32(17) } };
}
