/** Extracts records from one partition's fetch result, decoding only as many batches as the page needs. */
import { SentinelError } from "../base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import type { FetchedPartition } from "../partitions/types.ts";
import { decompressRecords } from "../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../records/read_records.ts";
import type { StoredRecord } from "../records/record.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { HttpAppContext } from "./http_app_context.ts";

/** A record and its partition. */
export interface PageRecord {
  readonly partition: PartitionId;
  readonly record: StoredRecord;
}

/** The remaining capacity of a page. */
export interface PageBudget {
  recordsLeft: number;
  bytesLeft: number;
  /** The first record of a page is returned regardless of its size, so that a reader can always make progress. */
  isFirst: boolean;
}

export class FetchedRecords {
  readonly partition: PartitionId;
  /** The offset of the next record to read. */
  position: Offset;
  readonly #app: HttpAppContext;
  readonly #part: FetchedPartition;
  readonly #to: Offset;
  #batchIndex = 0;
  /** The decompressed records of the batch at `#batchIndex`, if it is compressed. */
  #decompressed: Uint8Array | null = null;

  constructor(part: FetchedPartition, app: HttpAppContext, to: Offset | undefined) {
    this.#app = app;
    this.#part = part;
    this.#to = to ?? Infinity;
    this.partition = part.partition;
    this.position = part.offset;
  }

  get hasBatches(): boolean {
    return this.#part.batches.length > 0;
  }

  /** Appends up to `countMax` records to `into`, within the remaining capacity of the page. */
  async readInto(countMax: number, budget: PageBudget, into: PageRecord[]): Promise<void> {
    let left = countMax;
    while (this.#batchIndex < this.#part.batches.length && left > 0 && budget.recordsLeft > 0 && budget.bytesLeft > 0) {
      if (this.position >= this.#to) return;
      const batch = this.#part.batches[this.#batchIndex]!;
      if (batch.endOffset > this.position) {
        const requested = Math.min(left, budget.recordsLeft);
        const records = await this.#records(batch, requested);
        const appended = this.#appendTo(records, budget, into);
        left -= appended;
        if (appended < records.length || records.length === requested) {
          if (this.position < batch.endOffset) return;
        } else {
          // Also skip offsets that yield no record: control records and gaps left by compaction.
          this.position = Math.min(batch.endOffset, Math.max(this.position, this.#to));
        }
      }
      this.#batchIndex += 1;
      this.#decompressed = null;
    }
  }

  /** Decodes the records from `position` onward. Returns none for a control batch. */
  async #records(batch: RecordBatch, recordsMax: number): Promise<readonly StoredRecord[]> {
    if (batch.isControl) return [];
    if (batch.codec !== "none") {
      this.#decompressed ??= await decompressRecords(
        batch,
        this.#app.compression,
        this.#app.limits.decompressedBytesMax,
      );
    }
    const options = { from: this.position, recordsMax };
    const records = readRecords(
      batch,
      this.#decompressed === null ? options : { ...options, plain: this.#decompressed },
    );
    if (!isRecordsDecodeError(records)) return records;
    throw new SentinelError(
      "corrupt_batch",
      `${partitionName(this.#part.topic, this.partition)}, batch at offset ${batch.baseOffset}: ${records.error}`,
    );
  }

  /** Returns the number of `records` that fit into the page. */
  #appendTo(records: readonly StoredRecord[], budget: PageBudget, into: PageRecord[]): number {
    for (let index = 0; index < records.length; index++) {
      const record = records[index]!;
      if (record.offset >= this.#to) {
        this.position = this.#to;
        return index;
      }
      const bytes = contentBytes(record);
      if (!budget.isFirst && bytes > budget.bytesLeft) {
        budget.bytesLeft = 0;
        return index;
      }
      budget.isFirst = false;
      budget.bytesLeft -= bytes;
      budget.recordsLeft -= 1;
      into.push({ partition: this.partition, record });
      this.position = record.offset + 1;
    }
    return records.length;
  }
}

/** The total size of the key, value and headers. */
export function contentBytes(record: StoredRecord): number {
  let bytes = (record.key?.length ?? 0) + (record.value?.length ?? 0);
  for (const header of record.headers) bytes += header.key.length + (header.value?.length ?? 0);
  return bytes;
}
