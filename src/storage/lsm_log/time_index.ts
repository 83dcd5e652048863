/**
 * The time index of one partition in a store. An entry states that no batch of its segment up to and including
 * `lastOffset` has a larger timestamp. Each entry is therefore valid independently of the others, and stays valid when
 * compaction removes records.
 *
 * Within a segment, both timestamps and offsets increase. Layout of a value (big-endian): lastOffset i64.
 */
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { SentinelError } from "../../base/errors.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import type { KeyValueStore } from "../key_value_store.ts";
import { PartitionKeys } from "./partition_keys.ts";

const ENTRY_BYTES = 8;

export interface TimeIndexEntry {
  readonly timestamp: TimestampMs;
  readonly lastOffset: Offset;
}

export class LsmTimeIndex {
  readonly #store: KeyValueStore;
  readonly #keys: PartitionKeys;
  readonly #name: string;

  constructor(store: KeyValueStore, keys: PartitionKeys, name: string) {
    this.#store = store;
    this.#keys = keys;
    this.#name = name;
  }

  /**
   * Returns an offset below which all batches of the segment are older than `timestamp`, or null if no entry applies.
   */
  async offsetBefore(segmentBaseOffset: Offset, timestamp: TimestampMs): Promise<Offset | null> {
    const entry = await this.#lastOf(segmentBaseOffset, timestamp, () => true);
    return entry === null ? null : entry.lastOffset + 1;
  }

  /** Returns the segment's last entry that covers only offsets below `offset`. */
  lastBelow(segmentBaseOffset: Offset, offset: Offset): Promise<TimeIndexEntry | null> {
    return this.#lastOf(segmentBaseOffset, Number.MAX_SAFE_INTEGER, ({ lastOffset }) => lastOffset < offset);
  }

  /** Deletes the entries at or above `offset`, in this segment and all later ones. Returns the last remaining entry. */
  async truncateFrom(segmentBaseOffset: Offset, offset: Offset): Promise<TimeIndexEntry | null> {
    const last = await this.lastBelow(segmentBaseOffset, offset);
    const { to } = this.#keys.times(segmentBaseOffset);
    const from = this.#keys.time(segmentBaseOffset, last === null ? 0 : last.timestamp + 1);
    await this.#store.deleteRange({ from, to: to! });
    return last;
  }

  /** Returns the segment's last matching entry that is older than `timestamp`. */
  async #lastOf(
    segmentBaseOffset: Offset,
    timestamp: TimestampMs,
    matches: (entry: TimeIndexEntry) => boolean,
  ): Promise<TimeIndexEntry | null> {
    if (!(timestamp > 0)) return null;
    const before = Math.min(Number.MAX_SAFE_INTEGER, Math.ceil(timestamp));
    const { from } = this.#keys.times(segmentBaseOffset);
    const scan = this.#store.scan({ from: from!, to: this.#keys.time(segmentBaseOffset, before), reverse: true });
    try {
      while (true) {
        const result = scan.next();
        const pair = result instanceof Promise ? await result : result;
        if (pair === null) return null;
        const entry = this.#decode(pair.key, pair.value);
        if (matches(entry)) return entry;
      }
    } finally {
      scan.close();
    }
  }

  #decode(key: Uint8Array, value: Uint8Array): TimeIndexEntry {
    const [, timestamp] = PartitionKeys.numbersOf(key);
    const lastOffset = decodeTimeEntry(value);
    if (timestamp === undefined || lastOffset === null) {
      throw new SentinelError("storage_error", `The time index of ${this.#name} in the LSM store is corrupt`);
    }
    return { timestamp, lastOffset };
  }
}

export function encodeTimeEntry(lastOffset: Offset): Uint8Array {
  const bytes = new Uint8Array(ENTRY_BYTES);
  putInt64(bytes, 0, lastOffset);
  return bytes;
}

/** Returns null if the bytes are not a valid entry. */
export function decodeTimeEntry(bytes: Uint8Array): Offset | null {
  if (bytes.length !== ENTRY_BYTES) return null;
  const lastOffset = int64At(bytes, 0);
  return lastOffset >= 0 && Number.isSafeInteger(lastOffset) ? lastOffset : null;
}
