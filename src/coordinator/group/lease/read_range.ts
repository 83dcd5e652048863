/** Reads a range of records from one partition, for leasing to workers. */
import { SentinelError } from "../../../base/errors.ts";
import { type Offset, partitionName } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Compression } from "../../../platform/compression.ts";
import { decompressRecords } from "../../../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../../records/read_records.ts";
import type { StoredRecord } from "../../../records/record.ts";
import type { RecordBatch } from "../../../records/record_batch.ts";
import type { ReadableLog } from "../../runtime/partition_client.ts";

export interface RecordRange {
  readonly records: readonly StoredRecord[];
  /** The range contains no other matching records below this offset. */
  readonly end: Offset;
}

export interface RangeLimits {
  readonly from: Offset;
  /** Exclusive, and at most the last stable offset, because records that cannot be read count as removed. */
  readonly to: Offset;
  /** Defaults to all records. */
  readonly isWanted?: (record: StoredRecord) => boolean;
  readonly recordsMax: number;
  readonly bytesMax: number;
  /** Return the first record even if it exceeds the limits. */
  readonly minOneRecord: boolean;
}

const FIRST_READ_BYTES = 64 * 1024;

/** Returns a view of the log that serves a read from the batches of the previous one if they contain its offset. */
export function withReadCache(log: ReadableLog): ReadableLog {
  let cached: readonly RecordBatch[] = [];
  const { topic, partition, visibleHighWatermark, visibleLastStableOffset, failure } = log;
  return {
    ...{ topic, partition, visibleHighWatermark, visibleLastStableOffset, failure },
    get startOffset() {
      return log.startOffset;
    },
    readCommitted: async (from, maxBytes) => {
      const at = cached.findIndex(({ baseOffset, endOffset }) => baseOffset <= from && from < endOffset);
      return at >= 0 ? cached.slice(at) : cached = await log.readCommitted(from, maxBytes);
    },
  };
}

export async function readRange(log: ReadableLog, compression: Compression, limits: RangeLimits): Promise<RecordRange> {
  const { to, isWanted = () => true, recordsMax, bytesMax, minOneRecord } = limits;
  const records: StoredRecord[] = [];
  let bytes = 0;
  let nextOffset = Math.max(limits.from, log.startOffset);
  // Most polls want a few small records, so the reads start small.
  for (let readBytes = FIRST_READ_BYTES; nextOffset < to; readBytes *= 4) {
    const batches = await log.readCommitted(nextOffset, Math.max(1, Math.min(readBytes, bytesMax - bytes)));
    // Compaction has removed the rest of the range.
    if (batches.length === 0) return { records, end: to };
    for (const batch of batches) {
      for (const record of await recordsOf(log, compression, batch, nextOffset, to)) {
        if (!isWanted(record)) continue;
        const size = contentBytes(record);
        const isFull = records.length >= recordsMax || bytes + size > bytesMax;
        if (isFull && !(records.length === 0 && minOneRecord)) return { records, end: record.offset };
        records.push(record);
        bytes += size;
      }
      nextOffset = Math.max(nextOffset, batch.endOffset);
      if (nextOffset >= to) break;
    }
  }
  return { records, end: Math.max(to, limits.from) };
}

async function recordsOf(
  log: ReadableLog,
  compression: Compression,
  batch: RecordBatch,
  from: Offset,
  to: Offset,
): Promise<StoredRecord[]> {
  if (batch.isControl || batch.baseOffset >= to) return [];
  const options = { from, recordsMax: to - from };
  const records = readRecords(
    batch,
    batch.codec === "none"
      ? options
      : { ...options, plain: await decompressRecords(batch, compression, LIMITS.decompressedBytesMax) },
  );
  if (!isRecordsDecodeError(records)) return records.filter(({ offset }) => offset < to);
  const where = partitionName(log.topic, log.partition);
  throw new SentinelError("corrupt_batch", `${where}, batch at offset ${batch.baseOffset}: ${records.error}`);
}

export function contentBytes({ key, value, headers }: StoredRecord): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0);
  return bytes;
}
