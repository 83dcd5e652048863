/**
 * One key lookup. It waits until the index has reached `targetOf` the replica at the time of the request, looks up the
 * offset of the key's latest record, and reads that record from the log. The log is authoritative: the record must be
 * at that offset and have that key.
 */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type Offset, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import type { StoredRecord } from "../../records/record.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { Semaphore } from "../../base/async.ts";
import type { IndexWait, PartitionIndex } from "./partition_index.ts";

export interface KeyLookupOptions {
  readonly index: PartitionIndex;
  readonly key: Uint8Array;
  readonly waitMs: number;
  readonly clock: Clock;
  readonly compression: Compression;
  /** Limits the concurrent log reads of all lookups. */
  readonly reads: Semaphore;
}

/** The key's latest record as of `highWatermark`, or null. */
export interface FoundRecord {
  readonly record: StoredRecord | null;
  readonly highWatermark: Offset;
}

/**
 * The last stable offset, or the end of the acknowledged non-transactional records behind an open transaction, which a
 * lookup must not silently miss. It does not wait for transactions that were committed behind an open one: Flink opens
 * the next transaction before it commits the previous one, so most lookups would time out.
 */
function targetOf({ lastStableOffset, visibleLastStableOffset, nonTransactionalEnd = 0 }: Replica): Offset {
  return nonTransactionalEnd > lastStableOffset ? nonTransactionalEnd : visibleLastStableOffset;
}

export class KeyLookupTask {
  readonly #options: KeyLookupOptions;
  readonly #name: string;
  /** The result must reflect every record below this offset. */
  #target: Offset;
  #wait: IndexWait | null = null;
  #cancelReason: SentinelError | null = null;

  constructor(options: KeyLookupOptions) {
    this.#options = options;
    const { replica } = options.index;
    this.#name = partitionName(replica.topic, replica.partition);
    this.#target = targetOf(replica);
  }

  get isWaiting(): boolean {
    return this.#options.index.appliedOffset < this.#target;
  }

  /** Cancels the current or next wait. The lookup fails with `error`, which defaults to `key_index_behind`. */
  cancel(error: SentinelError = this.#indexBehindError()): void {
    this.#cancelReason ??= error;
    this.#wait?.cancel(this.#cancelReason);
  }

  async run(): Promise<FoundRecord> {
    const { clock, waitMs } = this.#options;
    if (waitMs <= 0) {
      if (this.isWaiting) this.cancel();
      return await this.#find();
    }
    const cancelTimer = clock.after(waitMs, () => this.cancel());
    try {
      return await this.#find();
    } finally {
      cancelTimer();
    }
  }

  async #find(): Promise<FoundRecord> {
    const { index, key } = this.#options;
    let missing: Offset | null = null;
    for (let attempt = 0; attempt < LIMITS.keyLookupAttemptsMax; attempt += 1) {
      await this.#untilReached();
      const { generation } = index;
      const offset = await index.find(key);
      if (generation !== index.generation) continue;
      const isTrimmed = offset !== null && offset < index.replica.startOffset;
      // If the record is missing from the log and the index has caught up without finding a newer one, it was
      // superseded by a tombstone that compaction has since removed.
      if (offset === null || isTrimmed || offset === missing) return { record: null, highWatermark: this.#target };
      const record = await this.#options.reads.run(() => this.#read(offset));
      if (record !== null) return { record, highWatermark: this.#target };
      if (generation !== index.generation) continue;
      // Compaction removes a record only if a newer one exists below the current last stable offset.
      missing = offset;
      this.#target = targetOf(index.replica);
    }
    throw this.#indexBehindError();
  }

  async #untilReached(): Promise<void> {
    const { index } = this.#options;
    const wait = index.waitFor(this.#target);
    if (wait === null) return;
    if (this.#cancelReason !== null) wait.cancel(this.#cancelReason);
    this.#wait = wait;
    try {
      await wait.reached;
    } finally {
      this.#wait = null;
    }
  }

  /** Reads the key's record at `offset`. Returns null if that record was removed or has a different key. */
  async #read(offset: Offset): Promise<StoredRecord | null> {
    const { index, key, compression } = this.#options;
    const { replica } = index;
    let record: StoredRecord | undefined;
    try {
      const [batch] = await replica.read(offset, 1);
      if (batch === undefined || batch.baseOffset > offset || batch.isControl) return null;
      const plain = batch.codec === "none"
        ? undefined
        : await decompressRecords(batch, compression, LIMITS.decompressedBytesMax);
      const options = { from: offset, recordsMax: 1 };
      const records = readRecords(batch, plain === undefined ? options : { ...options, plain });
      if (isRecordsDecodeError(records)) throw new SentinelError("storage_error", records.error);
      record = records[0];
    } catch (thrown) {
      if (offset < replica.startOffset) return null;
      throw this.#readError(offset, asSentinelError(thrown));
    }
    if (record === undefined || record.offset !== offset) return null;
    if (record.key !== null && record.value !== null && compareBytes(record.key, key) === 0) return record;
    index.rebuild();
    return null;
  }

  #readError(offset: Offset, error: SentinelError): SentinelError {
    if (error.code === "shutting_down" || error.code === "unknown_topic") return error;
    const detail = `The record at offset ${offset} of ${this.#name} cannot be read: ${error.message}`;
    return new SentinelError("storage_error", detail, { cause: error });
  }

  #indexBehindError(): SentinelError {
    const { index } = this.#options;
    const { partition } = index.replica;
    const appliedOffset = Math.max(0, index.appliedOffset);
    const cause = index.replica.lastStableOffset < this.#target ? ", and is waiting for an open transaction" : "";
    return new SentinelError(
      "key_index_behind",
      `The key index of ${this.#name} has reached offset ${appliedOffset} of ${this.#target}${cause}. Retry shortly`,
      { details: { partition, appliedOffset, highWatermark: this.#target } },
    );
  }
}
