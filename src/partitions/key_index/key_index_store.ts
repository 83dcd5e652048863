/** One partition's index in a key-value store: key → offset of the key's newest record, and how far it has come. */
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

/** Changes of one step. */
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

  /** A key that is deleted has no entry: the index grows with the keys that there are, not with those that there were. */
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

  /** Null when there is no index, or none that can be read. */
  async load(): Promise<KeyIndexState | null> {
    const bytes = await this.#store.get(this.#keys.keyIndexState);
    return bytes === null ? null : decodeKeyIndexState(bytes);
  }

  /** Where the newest record of a key is, as of the state; null for none. */
  async find(key: Uint8Array): Promise<Offset | null> {
    const value = await this.#store.get(this.#keys.keyIndexEntry(indexedKey(key)));
    return value === null ? null : offsetOf(value);
  }

  changes(): KeyIndexChanges {
    return new KeyIndexChanges(this.#keys);
  }

  /**
   * Entries and state in one atomic write: after a crash the index is that of its state's offset, whatever of the last
   * steps the store has kept.
   */
  async write({ batch }: KeyIndexChanges, state: KeyIndexState): Promise<void> {
    batch.put(this.#keys.keyIndexState, encodeKeyIndexState(state));
    await this.#store.write(batch);
  }

  /** The state is removed first. Entries that a crash leaves then have no state, and are cleared before use. */
  async clear(): Promise<void> {
    await this.#store.deleteRange(this.#keys.keyIndex);
  }

  /**
   * Removes entries below `startOffset` from `from` on: their records were trimmed. One bounded step; returns where the
   * next one begins, null at the end, and how many entries it kept.
   */
  async sweep(startOffset: Offset, from: Uint8Array | null): Promise<{ next: Uint8Array | null; kept: number }> {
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
    throw new SentinelError("storage_error", `An entry of the index of keys has ${value.length} bytes`);
  }
  return int64At(value, 0);
}

/**
 * How an index names a record's key. A store bounds its keys and Kafka does not, so a long key is named by its SHA-256:
 * whoever chooses keys cannot make two of them share a name, and a lookup holds the record's key against the wanted one
 * all the same.
 *
 *   0  form u8      0: the key itself follows; 1: its SHA-256
 *   1  key or hash
 */

const WHOLE = 0;
const HASHED = 1;

export function indexedKey(key: Uint8Array): Uint8Array {
  const isComplete = key.length <= LIMITS.keyIndexKeyBytesMax;
  const content = isComplete ? key : sha256(key);
  const named = new Uint8Array(1 + content.length);
  named[0] = isComplete ? WHOLE : HASHED;
  named.set(content, 1);
  return named;
}

/**
 * How far an index has come, as it lies in the store beside the entries, written with them in one step:
 *
 *   0   version u8           1
 *   1   appliedOffset i64    all committed records below it are in the index
 *   9   baseOffset i64       of the batch that holds the record before it; −1: none was applied
 *   17  crc u32              of that batch
 *
 * The batch is what proves that the index belongs to this log and not to one that lost its end and grew again: offsets
 * alone would agree.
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
const STATE_BYTES = 21;
const NO_BATCH: Offset = -1;

export function appliedBatch({ baseOffset, crc }: RecordBatch): AppliedBatch {
  return { baseOffset, crc };
}

export function encodeKeyIndexState({ appliedOffset, lastBatch }: KeyIndexState): Uint8Array {
  const bytes = new Uint8Array(STATE_BYTES);
  const view = new DataView(bytes.buffer);
  bytes[0] = VERSION;
  putInt64(bytes, 1, appliedOffset);
  putInt64(bytes, 9, lastBatch?.baseOffset ?? NO_BATCH);
  view.setUint32(17, lastBatch?.crc ?? 0);
  return bytes;
}

/** Null for anything else: then the index is built anew. */
export function decodeKeyIndexState(bytes: Uint8Array): KeyIndexState | null {
  if (bytes.length !== STATE_BYTES || bytes[0] !== VERSION) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, STATE_BYTES);
  const appliedOffset = int64At(bytes, 1);
  const baseOffset = int64At(bytes, 9);
  if (!Number.isSafeInteger(appliedOffset) || appliedOffset < 0) return null;
  if (!Number.isSafeInteger(baseOffset) || baseOffset < NO_BATCH) return null;
  return { appliedOffset, lastBatch: baseOffset === NO_BATCH ? null : { baseOffset, crc: view.getUint32(17) } };
}
