/**
 * Reads one partition from its end towards its start, for a search. Logs are read forwards, so that it takes a window of
 * offsets at a time: some hundred kilobytes, whatever the size of the records.
 */
import { SentinelError } from "../base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import { decompressRecords } from "../records/compressed_batch.ts";
import { isRecordsFault, readRecords } from "../records/read_records.ts";
import type { StoredRecord } from "../records/record.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import type { RecordFilter } from "./record_filter.ts";

export interface ScanRange {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: PartitionId;
  /** The lowest offset that is looked at. */
  readonly from: Offset;
  /** The offset after the highest one. */
  readonly to: Offset;
  /** Offsets that are read at first; what they turn out to hold decides on the next ones. */
  readonly windowOffsets: number;
}

/** A record that the filter let through. Nothing of it lies in the batch, which so can go. */
export interface FoundRecord {
  readonly partition: PartitionId;
  /** Its value may be cut. */
  readonly record: StoredRecord;
  /** Of the whole value; 0 for a tombstone. */
  readonly valueBytes: number;
  /**
   * By which records of several partitions are put in order: the record's time, or the one of a newer record of its
   * partition where that is older. So it never rises from a record to the one before it.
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
  /** What was read until now. */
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

  /** Everything from here on was read. */
  get position(): Offset {
    return this.#position;
  }

  get isDone(): boolean {
    return this.#position <= this.#from || this.#problem !== null;
  }

  /** No record that is still to be read comes before this time in the order. */
  get newestMs(): number {
    return this.#newestMs;
  }

  /** Why it cannot go on, or null. */
  get problem(): SentinelError | null {
    return this.#problem;
  }

  /** Reads the next window; what was found in it, in the order of the offsets. */
  async readWindow(): Promise<readonly FoundRecord[]> {
    while (!this.isDone) {
      const found = await this.#read(Math.max(this.#from, this.#position - this.#windowOffsets));
      if (found !== null) return found;
    }
    return [];
  }

  /** Null: nothing was settled, since the window was too large or begins in a part of the log that is gone. */
  async #read(start: Offset): Promise<readonly FoundRecord[] | null> {
    const window = new Window(this.#newestMs);
    let begin = start;
    let at = start;
    while (at < this.#position) {
      const part = await this.#fetch(at);
      if (part === null) return null;
      const [first] = part;
      if (first === undefined) break;
      // The whole first batch, so that the next window does not read it again.
      if (at === start) begin = Math.max(this.#from, Math.min(start, first.baseOffset));
      for (const batch of part) {
        if (batch.baseOffset >= this.#position) break;
        window.noteBatch(batch);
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

  /** Null: the log begins later by now, or cannot be read. */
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
        this.readRecords += batch.recordCount;
      }
      return batches;
    }
    const { earliest } = error.facts;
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
      if (!this.#filter.mayBeIn(plain)) return;
      const records = readRecords(batch, isPlain ? { from } : { from, plain });
      if (isRecordsFault(records)) throw new SentinelError("corrupt_batch", records.fault);
      for (const record of records) {
        if (record.offset >= this.#position) return;
        window.noteRecord(record);
        if (this.#filter.matches(record)) window.found.push(this.#filter.show(this.partition, record, window.orderMs));
      }
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      const place = `${partitionName(this.#range.topic, this.partition)}, batch at offset ${batch.baseOffset}`;
      this.#problem = new SentinelError(thrown.code, `${place}: ${thrown.message}`, { cause: thrown });
    }
  }
}

/** What one window has shown, batch by batch. */
class Window {
  readonly found: FoundRecord[] = [];
  /** Of the window behind it: nothing here counts as newer. */
  readonly #limitMs: number;
  #runningMs = -Infinity;
  #oldestMs: number | null = null;
  bytes = 0;

  constructor(limitMs: number) {
    this.#limitMs = limitMs;
  }

  noteBatch(batch: RecordBatch): void {
    this.bytes += batch.sizeBytes;
    this.#runningMs = Math.max(this.#runningMs, batch.maxTimestamp);
    this.#oldestMs ??= this.orderMs;
  }

  noteRecord(record: StoredRecord): void {
    this.#runningMs = Math.max(this.#runningMs, record.timestamp);
  }

  /** Of the record that was noted last. */
  get orderMs(): number {
    return Math.min(this.#runningMs, this.#limitMs);
  }

  /** Of everything before the window. */
  get oldestMs(): number {
    return this.#oldestMs ?? this.#limitMs;
  }
}
