/**
 * Stores the index of one `__streams` partition in a key-value store. After the partition's prefix, a key is one of:
 *
 *   1, name                     the stream's state, as JSON
 *   2, stream id, 0, position   an append, as CBOR: its messages, or `{offset, bytes}` if it is only in the log
 *   2, stream id, 1, producer   the producer's epoch and sequence, as JSON
 *   3, stream id                the stream was deleted, and its entries are still to be removed
 *
 * Each write includes the progress: the key index's encoding of it, then `unsealedDeleteMs` as i64.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { decodeUtf8Leniently, encodeUtf8 } from "../../bytes/utf8.ts";
import { decodeCbor, isCborError } from "../../cbor/decode_cbor.ts";
import { encodeCbor } from "../../cbor/encode_cbor.ts";
import {
  decodeKeyIndexState,
  encodeKeyIndexState,
  KEY_INDEX_STATE_BYTES,
  type KeyIndexState,
} from "../../partitions/key_index/key_index_store.ts";
import type { KeyRange, KeyValue, KeyValueStore } from "../../storage/key_value_store.ts";
import type { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { WriteBatch } from "../../storage/write_batch.ts";
import { applyEvent, RESERVED_NAME, sizeOf, type StoredEvent } from "./stream_records.ts";
import type { Messages, Producer, StreamState } from "./types.ts";

/** An append that is too large for the index. `offset` is that of its first record. */
export interface AppendLocation {
  readonly offset: Offset;
  readonly bytes: number;
}

const [STATE, DATA, GARBAGE] = ["\x01", "\x02", "\x03"];
const POSITION_SPACE = "\0".repeat(8);
const EMPTY = new Uint8Array(0);

/** Calls of `apply` must not overlap. After a failed write, discard the instance. */
export class StreamStore {
  readonly store: KeyValueStore;
  readonly #keys: PartitionKeys;
  /** The time of the latest tombstone, or 0 if a tombstone for `RESERVED_NAME` has followed it. */
  unsealedDeleteMs: TimestampMs = 0;
  #mayHaveGarbage = true;

  constructor(store: KeyValueStore, keys: PartitionKeys) {
    this.store = store;
    this.#keys = keys;
  }

  /** Returns null if there is no index or its progress cannot be decoded. */
  async load(): Promise<KeyIndexState | null> {
    const bytes = await this.store.get(this.#keys.streamProgress);
    if (bytes?.length !== KEY_INDEX_STATE_BYTES + 8) return null;
    this.unsealedDeleteMs = int64At(bytes, KEY_INDEX_STATE_BYTES);
    return decodeKeyIndexState(bytes.subarray(0, KEY_INDEX_STATE_BYTES));
  }

  /** Removes the progress first, so entries that a crash leaves behind are cleared again before use. */
  async clear(): Promise<void> {
    this.unsealedDeleteMs = 0;
    await this.store.deleteRange(this.#keys.streamIndex);
  }

  async state(name: string): Promise<StreamState | null> {
    return parsed(await this.store.get(this.#key(STATE + name)));
  }

  async producer(streamId: string, producerId: string): Promise<Producer | null> {
    return parsed(await this.store.get(this.#producerKey(streamId, producerId)));
  }

  /** Returns null if the stream has been deleted. */
  async append(streamId: string, position: number): Promise<Messages | AppendLocation | null> {
    const bytes = await this.store.get(this.#appendKey(streamId, position));
    if (bytes === null) return null;
    const decoded = decodeCbor(bytes, { depthMax: 2 });
    if (isCborError(decoded)) throw new SentinelError("storage_error", `Corrupt stream index entry: ${decoded.error}`);
    return decoded.value as unknown as Messages | AppendLocation;
  }

  async forEachState(visit: (name: string, state: StreamState) => void): Promise<void> {
    await this.#scan(STATE, Infinity, (name, value) => visit(name, parsed(value)!));
  }

  /** Writes the effects of the events and the progress atomically, without syncing. Returns the changed streams. */
  async apply(events: readonly StoredEvent[], progress: KeyIndexState): Promise<Iterable<string>> {
    const changes = new WriteBatch();
    const states = new Map<string, StreamState | null>();
    let { unsealedDeleteMs } = this;
    let hasGarbage = false;
    for (const { name, record, event } of events) {
      const before = states.has(name) ? states.get(name)! : await this.state(name);
      const after = applyEvent(before, event);
      states.set(name, after);
      if (event.kind === "delete") unsealedDeleteMs = name === RESERVED_NAME ? 0 : record.timestamp;
      if (before === null) continue;
      if (after?.id !== before.id) {
        changes.put(this.#key(GARBAGE + before.id), EMPTY);
        hasGarbage = true;
      }
      if (event.kind !== "append") continue;
      const { messages, producer } = event;
      if (producer !== undefined) changes.put(this.#producerKey(before.id, producer.id), json(producer));
      if (messages.length === 0) continue;
      const bytes = sizeOf(messages);
      const entry = bytes <= STREAM_LIMITS.inlineBytesMax ? [...messages] : { offset: record.offset, bytes };
      changes.put(this.#appendKey(before.id, before.end), encodeCbor(entry));
    }
    for (const [name, state] of states) {
      if (state === null) changes.delete(this.#key(STATE + name));
      else changes.put(this.#key(STATE + name), json(state));
    }
    const encoded = concatBytes([encodeKeyIndexState(progress), new Uint8Array(8)]);
    putInt64(encoded, KEY_INDEX_STATE_BYTES, unsealedDeleteMs);
    await this.store.write(changes.put(this.#keys.streamProgress, encoded));
    this.unsealedDeleteMs = unsealedDeleteMs;
    this.#mayHaveGarbage ||= hasGarbage;
    return states.keys();
  }

  /** Removes the entries of deleted streams while `shouldContinue` is true. It may overlap `apply`. */
  async collectGarbage(shouldContinue: () => boolean): Promise<void> {
    if (!this.#mayHaveGarbage) return;
    this.#mayHaveGarbage = false;
    const ids: string[] = [];
    let isComplete = false;
    try {
      await this.#scan(GARBAGE, STREAM_LIMITS.sweepStreamsMax, (id) => ids.push(id));
      for (const id of ids) {
        if (!shouldContinue()) return;
        await this.store.deleteRange(this.#range(DATA + id));
        await this.store.delete(this.#key(GARBAGE + id));
      }
      isComplete = ids.length < STREAM_LIMITS.sweepStreamsMax;
    } finally {
      this.#mayHaveGarbage ||= !isComplete;
    }
  }

  async #scan(prefix: string, countMax: number, visit: (suffix: string, value: Uint8Array) => void): Promise<void> {
    const range = this.#range(prefix);
    const scan = this.store.scan(range);
    try {
      let pair: KeyValue | null;
      for (let count = 0; count < countMax && (pair = await scan.next()) !== null; count++) {
        visit(decodeUtf8Leniently(pair.key.subarray(range.from.length)), pair.value);
      }
    } finally {
      scan.close();
    }
  }

  /** The byte 0xff does not occur in UTF-8. */
  #range(prefix: string): Required<KeyRange> {
    const from = this.#key(prefix);
    return { from, to: concatBytes([from, Uint8Array.of(0xff)]) };
  }

  #appendKey(streamId: string, position: number): Uint8Array {
    const key = this.#key(`${DATA}${streamId}\0${POSITION_SPACE}`);
    putInt64(key, key.length - 8, position);
    return key;
  }

  #producerKey(streamId: string, producerId: string): Uint8Array {
    return this.#key(`${DATA}${streamId}\x01${producerId}`);
  }

  #key(suffix: string): Uint8Array {
    return this.#keys.streamEntry(encodeUtf8(suffix)!);
  }
}

function json(value: object): Uint8Array {
  return encodeUtf8(JSON.stringify(value))!;
}

function parsed<Value>(bytes: Uint8Array | null): Value | null {
  return bytes === null ? null : JSON.parse(decodeUtf8Leniently(bytes));
}
