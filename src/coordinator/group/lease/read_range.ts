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
  /** Exclusive. */
  readonly to: Offset;
  /** Defaults to all records. */
  readonly isWanted?: (offset: Offset) => boolean;
  readonly recordsMax: number;
  readonly bytesMax: number;
  /** Return the first record even if it exceeds the limits. */
  readonly minOneRecord: boolean;
}

export async function readRange(log: ReadableLog, compression: Compression, limits: RangeLimits): Promise<RecordRange> {
  const { to, isWanted = () => true, recordsMax, bytesMax, minOneRecord } = limits;
  const records: StoredRecord[] = [];
  let bytes = 0;
  let nextOffset = Math.max(limits.from, log.startOffset);
  while (nextOffset < to) {
    const batches = await log.read(nextOffset, Math.max(1, bytesMax - bytes));
    // Compaction has removed the rest of the range.
    if (batches.length === 0) return { records, end: to };
    for (const batch of batches) {
      for (const record of await recordsOf(log, compression, batch, nextOffset, to)) {
        if (!isWanted(record.offset)) continue;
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

function contentBytes({ key, value, headers }: StoredRecord): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0);
  return bytes;
}
