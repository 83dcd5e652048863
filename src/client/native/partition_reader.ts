import type { Offset, PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { FetchedRecords, NativeClient } from "./native_client.ts";
import type { StoredRecord } from "../../records/record.ts";

/** Large enough to amortize the request overhead, and small enough to hold two replies in memory. */
const FETCH_BYTES = 4 * 1024 * 1024;
const FETCH_WAIT_MS = 25_000;

export interface PartitionReaderOptions {
  readonly topic: string;
  readonly partition: PartitionId;
  /** The first offset to read. */
  readonly next: Offset;
  /** The end offset, exclusive. Infinity follows the partition indefinitely. */
  readonly end: Offset;
  /** How long one fetch waits for records if `end` is Infinity. Defaults to 25 seconds. */
  readonly waitMs?: number;
}

/** Reads a range of one partition. Prefetches the next records while the caller processes the current ones. */
export class PartitionReader {
  readonly #client: NativeClient;
  readonly #options: PartitionReaderOptions;
  #next: Offset;
  /** Pins the reader to one incarnation of the topic, because offsets are meaningless in a recreated topic. */
  #topicId: string | undefined = undefined;
  #prefetch: Promise<FetchedRecords> | null = null;

  constructor(client: NativeClient, options: PartitionReaderOptions) {
    this.#client = client;
    this.#options = options;
    this.#next = options.next;
  }

  get partition(): PartitionId {
    return this.#options.partition;
  }

  /** The offset of the next record that `read` returns. */
  get next(): Offset {
    return this.#next;
  }

  /** Returns up to `recordsMax` records, an empty array if the wait timed out, or null at the end offset. */
  async read(recordsMax: number): Promise<readonly StoredRecord[] | null> {
    const { end } = this.#options;
    // If the start offset is beyond the end, fetch it once so that the broker reports the error.
    if (this.#next >= end && !(this.#next > end && this.#next === this.#options.next)) return null;
    const { records, next, topicId } = await (this.#prefetch ?? this.#fetch(recordsMax));
    this.#topicId = topicId;
    this.#prefetch = null;
    // Stop if the broker returns no records and does not advance, because the read would otherwise loop forever.
    const isStuck = records.length === 0 && next <= this.#next && end !== Infinity;
    this.#next = isStuck ? end : Math.min(next, end);
    if (this.#next < end && recordsMax > records.length) {
      this.#prefetch = this.#fetch(recordsMax - records.length);
      // Avoid an unhandled rejection. The next `read`, if there is one, reports the failure.
      this.#prefetch.catch(() => {});
    }
    return end === Infinity ? records : records.filter((record) => record.offset < end);
  }

  #fetch(recordsMax: number): Promise<FetchedRecords> {
    const { topic, partition, end, waitMs = FETCH_WAIT_MS } = this.#options;
    return this.#client.fetch({
      topic,
      ...(this.#topicId === undefined ? {} : { topicId: this.#topicId }),
      partition,
      offset: this.#next,
      maxBytes: FETCH_BYTES,
      maxRecords: Math.min(recordsMax, LIMITS.fetchRecordsMax),
      waitMs: end === Infinity ? waitMs : 0,
    });
  }
}
