/**
 * The key layout of a partition's log in a key-value store. Each topic id and partition has its own key range, so one
 * store can hold all partitions of a node, and a recreated topic never sees the data of a deleted one.
 *
 * Layout of a key (big-endian, so that keys sort by offset and timestamp):
 *
 *   topicId 16 bytes, partition u32, kind u8, then
 *     producers       the snapshot's offset u64; absent in the old format, which had a single snapshot
 *     batch           lastOffset u64
 *     segment         baseOffset u64
 *     time            the segment's baseOffset u64, timestamp u64
 *     keyIndexEntry   the key index's encoding of the record key
 *     dedupEntry      see `partitions/dedup/dedup_store.ts`
 *     streamEntry     see `coordinator/streams/stream_store.ts`
 *
 * Batches are keyed by last offset, so the batch that contains an offset is the first one at or after that offset.
 */
import type { Offset, PartitionId, TimestampMs } from "../../base/ids.ts";
import { int64At, putInt64 } from "../../bytes/big_endian.ts";
import type { KeyRange } from "../key_value_store.ts";

/** These values are part of the on-disk format. */
const KINDS = {
  state: 1,
  producers: 2,
  batch: 3,
  segment: 4,
  time: 5,
  keyIndexState: 64,
  keyIndexEntry: 65,
  dedupState: 66,
  dedupEntry: 67,
  streamProgress: 68,
  streamEntry: 69,
} as const;
export const TOPIC_ID_BYTES = 16;
const KIND_AT = TOPIC_ID_BYTES + 4;
const PREFIX_BYTES = KIND_AT + 1;

export class PartitionKeys {
  readonly #prefix: Uint8Array;

  /** `topicId` is the 16-byte topic id. */
  constructor(topicId: Uint8Array, partition: PartitionId) {
    this.#prefix = new Uint8Array(PREFIX_BYTES);
    this.#prefix.set(topicId.subarray(0, TOPIC_ID_BYTES));
    new DataView(this.#prefix.buffer).setUint32(TOPIC_ID_BYTES, partition);
  }

  get state(): Uint8Array {
    return this.#key(KINDS.state);
  }

  /** The key of the producer snapshot that covers the batches below `offset`. */
  producers(offset: Offset): Uint8Array {
    return this.#key(KINDS.producers, offset);
  }

  get allProducers(): KeyRange {
    return { from: this.#key(KINDS.producers), to: this.#key(KINDS.producers + 1) };
  }

  batch(lastOffset: Offset): Uint8Array {
    return this.#key(KINDS.batch, lastOffset);
  }

  /** The range of batches whose last offset is in [from, to). Unbounded if `to` is omitted. */
  batches(from: Offset, to?: Offset): KeyRange {
    return { from: this.batch(from), to: to === undefined ? this.#key(KINDS.batch + 1) : this.batch(to) };
  }

  segment(baseOffset: Offset): Uint8Array {
    return this.#key(KINDS.segment, baseOffset);
  }

  /** The range of segments whose base offset is in [from, to). Unbounded if `to` is omitted. */
  segments(from: Offset, to?: Offset): KeyRange {
    return { from: this.segment(from), to: to === undefined ? this.#key(KINDS.segment + 1) : this.segment(to) };
  }

  time(segmentBaseOffset: Offset, timestamp: TimestampMs): Uint8Array {
    return this.#key(KINDS.time, segmentBaseOffset, timestamp);
  }

  /**
   * The range of time index entries of the segments whose base offset is in [from, to). Unbounded if `to` is omitted.
   */
  times(from: Offset, to?: Offset): KeyRange {
    return { from: this.time(from, 0), to: to === undefined ? this.#key(KINDS.time + 1) : this.time(to, 0) };
  }

  /** The key for the key index's progress. It sorts before the entries, so that a range delete removes it first. */
  get keyIndexState(): Uint8Array {
    return this.#key(KINDS.keyIndexState);
  }

  /** `name` is the key index's encoding of the record key. */
  keyIndexEntry(name: Uint8Array): Uint8Array {
    const key = new Uint8Array(PREFIX_BYTES + name.length);
    key.set(this.#key(KINDS.keyIndexEntry));
    key.set(name, PREFIX_BYTES);
    return key;
  }

  get keyIndexEntries(): KeyRange {
    return { from: this.#key(KINDS.keyIndexEntry), to: this.#key(KINDS.keyIndexEntry + 1) };
  }

  /** The range of the entire key index: its state and its entries. */
  get keyIndex(): KeyRange {
    return { from: this.#key(KINDS.keyIndexState), to: this.#key(KINDS.keyIndexEntry + 1) };
  }

  /** The key for the deduplication index's state. Like `keyIndexState`, it sorts before the entries. */
  get dedupState(): Uint8Array {
    return this.#key(KINDS.dedupState);
  }

  /** Returns a key whose last `suffixBytes` the caller fills in, starting with the bucket. */
  dedupEntry(suffixBytes: number): Uint8Array {
    const key = new Uint8Array(PREFIX_BYTES + suffixBytes);
    key.set(this.#key(KINDS.dedupEntry));
    return key;
  }

  dedupBucket(bucket: number): KeyRange {
    return { from: this.#key(KINDS.dedupEntry, bucket), to: this.#key(KINDS.dedupEntry, bucket + 1) };
  }

  /** The range of the entire deduplication index: its state and its entries. */
  get dedupIndex(): KeyRange {
    return { from: this.#key(KINDS.dedupState), to: this.#key(KINDS.dedupEntry + 1) };
  }

  /** The key for the stream index's progress. Like `keyIndexState`, it sorts before the entries. */
  get streamProgress(): Uint8Array {
    return this.#key(KINDS.streamProgress);
  }

  streamEntry(suffix: Uint8Array): Uint8Array {
    const key = new Uint8Array(PREFIX_BYTES + suffix.length);
    key.set(this.#prefix);
    key[KIND_AT] = KINDS.streamEntry;
    key.set(suffix, PREFIX_BYTES);
    return key;
  }

  /** The range of the entire stream index: its progress and its entries. */
  get streamIndex(): KeyRange {
    return { from: this.#key(KINDS.streamProgress), to: this.#key(KINDS.streamEntry + 1) };
  }

  /** The range of all keys of the partition. */
  get all(): KeyRange {
    return { from: this.#key(0), to: this.#key(255) };
  }

  /** Decodes the numbers that follow the kind byte of a key. */
  static numbersOf(key: Uint8Array): number[] {
    const count = Math.floor((key.length - PREFIX_BYTES) / 8);
    return Array.from({ length: count }, (_, at) => int64At(key, PREFIX_BYTES + 8 * at));
  }

  #key(kind: number, ...numbers: readonly number[]): Uint8Array {
    const key = new Uint8Array(PREFIX_BYTES + 8 * numbers.length);
    key.set(this.#prefix);
    key[KIND_AT] = kind;
    for (const [at, number] of numbers.entries()) putInt64(key, PREFIX_BYTES + 8 * at, number);
    return key;
  }
}
