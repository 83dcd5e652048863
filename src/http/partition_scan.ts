/**
 * Scans one partition backward for a search. A log can only be read forward, so the scan reads one window of offsets at
 * a time. It adapts the window to a few hundred kilobytes, regardless of the record size.
 */
import { SentinelError } from "../base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import { decompressRecords } from "../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../records/read_records.ts";
import type { StoredRecord } from "../records/record.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import type { RecordFilter } from "./record_filter.ts";

export interface ScanRange {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: PartitionId;
  /** The first offset to scan, inclusive. */
  readonly from: Offset;
  /** The end offset, exclusive. */
  readonly to: Offset;
  /** The initial window size in offsets. Later windows adapt to the number of bytes read. */
  readonly windowOffsets: number;
}

/** A record that matched the filter. It is a copy, so it does not keep its batch in memory. */
export interface FoundRecord {
  readonly partition: PartitionId;
  /** The value may be truncated. */
  readonly record: StoredRecord;
  /** The size of the value before truncation, or 0 for a tombstone. */
  readonly valueBytes: number;
  /**
   * The sort key for merging partitions. It is based on record and batch timestamps, adjusted so that it never
   * decreases as the offset increases within a partition.
   */
  readonly orderMs: number;
}

const WINDOW_OFFSETS_MAX = 1_000_000;

export class PartitionScan {
  readonly partition: PartitionId;
  readonly #app: HttpAppContext;
  readonly #range: ScanRange;
  readonly #filter: RecordFilter;
  readonly #windowBytes: number;
  #from: Offset;
  #position: Offset;
  #windowOffsets: number;
  #newestMs = Infinity;
  #problem: SentinelError | null = null;
  /** Totals read so far. */
  readBytes = 0;
  readRecords = 0;

  constructor(app: HttpAppContext, range: ScanRange, filter: RecordFilter, windowBytes: number) {
    this.partition = range.partition;
    this.#app = app;
    this.#range = range;
    this.#filter = filter;
    this.#windowBytes = windowBytes;
    this.#from = range.from;
    this.#position = Math.max(range.from, range.to);
    this.#windowOffsets = Math.max(1, range.windowOffsets);
  }

  /** All records at or after this offset have been scanned. */
  get position(): Offset {
    return this.#position;
  }

  get isDone(): boolean {
    return this.#position <= this.#from || this.#problem !== null;
  }

  /** An upper bound on the `orderMs` of all records that have not been scanned yet. */
  get newestMs(): number {
    return this.#newestMs;
  }

  /** The error that stopped the scan, or null. */
  get problem(): SentinelError | null {
    return this.#problem;
  }

  /** Scans the next window and returns its matches in offset order. */
  async readWindow(): Promise<readonly FoundRecord[]> {
    while (!this.isDone) {
      const found = await this.#read(Math.max(this.#from, this.#position - this.#windowOffsets));
      if (found !== null) return found;
    }
    return [];
  }

  /**
   * Returns null without advancing if the window was too large, starts before the log start offset, or cannot be read.
   */
  async #read(start: Offset): Promise<readonly FoundRecord[] | null> {
    const window = new Window(this.#newestMs);
    let begin = start;
    let at = start;
    while (at < this.#position) {
      const part = await this.#fetch(at);
      if (part === null) return null;
      const [first] = part;
      if (first === undefined) break;
      // Extend the window to the start of the first batch, so that the next window does not read that batch again.
      if (at === start) begin = Math.max(this.#from, Math.min(start, first.baseOffset));
      for (const batch of part) {
        if (batch.baseOffset >= this.#position) break;
        window.onBatch(batch);
        await this.#search(batch, begin, window);
        if (this.#problem !== null) return window.found;
      }
      at = part.at(-1)!.endOffset;
      if (at < this.#position && window.bytes > 4 * this.#windowBytes && this.#windowOffsets > 1) {
        this.#windowOffsets = Math.max(1, Math.floor(this.#windowOffsets / 8));
        return null;
      }
    }
    this.#position = begin;
    this.#newestMs = window.oldestMs;
    if (window.bytes < this.#windowBytes / 2) {
      this.#windowOffsets = Math.min(WINDOW_OFFSETS_MAX, this.#windowOffsets * 4);
    }
    return window.found;
  }

  /** Returns null if the log start offset has moved past `offset` or the read fails. */
  async #fetch(offset: Offset): Promise<readonly RecordBatch[] | null> {
    const { topic, topicId, partition } = this.#range;
    const maxBytes = this.#windowBytes;
    const { result } = this.#app.broker.fetch({
      partitions: [{ topic, topicId, partition, offset, maxBytes }],
      minBytes: 1,
      waitMs: 0,
      maxBytes,
      memory: this.#app.memory,
      isPeek: true,
    });
    const [{ batches, error }] = await result as [Awaited<typeof result>[number]];
    if (error === undefined) {
      for (const batch of batches) {
        this.readBytes += batch.sizeBytes;
        if (!batch.isControl) this.readRecords += batch.recordCount;
      }
      return batches;
    }
    const { earliest } = error.details;
    const isTrimmed = error.code === "offset_out_of_range" && typeof earliest === "number" && earliest > offset;
    if (isTrimmed) this.#from = earliest;
    else this.#problem = error;
    return null;
  }

  async #search(batch: RecordBatch, from: Offset, window: Window): Promise<void> {
    if (batch.isControl) return;
    try {
      const { compression, limits } = this.#app;
      const isPlain = batch.codec === "none";
      const plain = await decompressRecords(batch, compression, limits.decompressedBytesMax);
      if (!this.#filter.mayMatch(plain)) return;
      const records = readRecords(batch, isPlain ? { from } : { from, plain });
      if (isRecordsDecodeError(records)) throw new SentinelError("corrupt_batch", records.error);
      for (const record of records) {
        if (record.offset >= this.#position) return;
        window.onRecord(record);
        if (this.#filter.matches(record)) {
          window.found.push(this.#filter.toResult(this.partition, record, window.orderMs));
        }
      }
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      const place = `${partitionName(this.#range.topic, this.partition)}, batch at offset ${batch.baseOffset}`;
      this.#problem = new SentinelError(thrown.code, `${place}: ${thrown.message}`, { cause: thrown });
    }
  }
}

/** Accumulates the matches and timestamps of one window, batch by batch. */
class Window {
  readonly found: FoundRecord[] = [];
  /** The oldest `orderMs` of the next newer window, which caps `orderMs` in this one. */
  readonly #limitMs: number;
  #runningMs = -Infinity;
  #oldestMs: number | null = null;
  bytes = 0;

  constructor(limitMs: number) {
    this.#limitMs = limitMs;
  }

  onBatch(batch: RecordBatch): void {
    this.bytes += batch.sizeBytes;
    this.#runningMs = Math.max(this.#runningMs, batch.maxTimestamp);
    this.#oldestMs ??= this.orderMs;
  }

  onRecord(record: StoredRecord): void {
    this.#runningMs = Math.max(this.#runningMs, record.timestamp);
  }

  /** The sort key of the most recently visited record. */
  get orderMs(): number {
    return Math.min(this.#runningMs, this.#limitMs);
  }

  /** An upper bound on the `orderMs` of all records before this window. */
  get oldestMs(): number {
    return this.#oldestMs ?? this.#limitMs;
  }
}
