/** Filters one batch for compaction (Kafka's Cleaner.cleanInto with MemoryRecords.filterTo). */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { hasLiveDedupId } from "../../records/dedup_header.ts";
import { emptyBatch, rebuiltBatch, RecordCopier } from "../../records/rebuild_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { RecordCursor } from "../../records/record_cursor.ts";
import type { CompactionThrottle } from "./log_compactor.ts";
import type { OffsetMap } from "./offset_map.ts";

export interface BatchFilter {
  readonly keys: OffsetMap;
  /** Records at or above this offset are not in the offset map and are always retained. */
  readonly mapEnd: Offset;
  readonly nowMs: TimestampMs;
  /** Tombstones above this offset are retained regardless of their delete horizon. */
  readonly tombstonesBelow: Offset;
  /** The delete horizon for batches whose tombstones are compacted for the first time. */
  readonly deleteHorizonMs: TimestampMs;
  /** `dedup.window.ms`. Default: 0. */
  readonly dedupWindowMs?: number | undefined;
  readonly compression: Compression;
  readonly throttle: CompactionThrottle;
}

export interface FilteredBatch {
  /** The original batch, a rebuilt batch, or null if the batch is dropped. */
  readonly batch: RecordBatch | null;
  readonly removedRecords: number;
}

/** The records of a batch. `plain` holds the decompressed bytes, or is null if there is nothing to decompress. */
export interface DecompressedRecords {
  readonly plain: Uint8Array | null;
}

/**
 * Returns null if the batch cannot be decompressed. Its CRC is valid, so a producer sent these bytes to an older
 * version that stored compressed batches without validating them. Compaction retains such a batch unchanged.
 */
export async function tryDecompress(batch: RecordBatch, compression: Compression): Promise<DecompressedRecords | null> {
  if (batch.codec === "none" || batch.recordCount === 0) return { plain: null };
  try {
    return { plain: await decompressRecords(batch, compression, LIMITS.decompressedBytesMax) };
  } catch (thrown) {
    if (!(thrown instanceof SentinelError)) throw thrown;
    return null;
  }
}

/** The error that aborts a pass. Compaction must read every record to know which ones are superseded. */
export function unreadableBatchError(batch: RecordBatch, detail: string): SentinelError {
  return new SentinelError("storage_error", `Cannot read the batch at offset ${batch.baseOffset}: ${detail}`);
}

/**
 * Removes the superseded records from a batch. If `retainIfEmpty` is set and no record remains, the header is retained
 * as an empty batch. So is a header with an unexpired deduplication id, because indexes are rebuilt from the log. Such a
 * batch gets no delete horizon yet, which would overwrite the time of its append.
 */
export async function filterBatch(
  batch: RecordBatch,
  retainIfEmpty: boolean,
  filter: BatchFilter,
): Promise<FilteredBatch> {
  if (batch.isControl || batch.baseOffset >= filter.mapEnd) return { batch, removedRecords: 0 };
  const decompressed = await tryDecompress(batch, filter.compression);
  const kept = decompressed === null ? null : await chooseRecords(batch, decompressed.plain, filter);
  if (decompressed === null || kept === null) return { batch, removedRecords: 0 };
  const { plain } = decompressed;
  const removedRecords = batch.recordCount - kept.count;
  const keepsId = hasLiveDedupId(batch, filter.dedupWindowMs ?? 0, filter.nowMs);
  if (kept.count === 0 && keepsId) {
    return { batch: removedRecords === 0 ? batch : emptyBatch(batch, true), removedRecords };
  }
  if (kept.count === 0) return { batch: retainIfEmpty ? withoutRecords(batch) : null, removedRecords };
  const setsHorizon = kept.hasTombstone && !keepsId && batch.deleteHorizonMs === null &&
    batch.lastOffset < filter.mapEnd;
  if (removedRecords === 0 && !setsHorizon) return { batch, removedRecords };
  const rebuilt = await rebuild(batch, plain, kept, setsHorizon, filter);
  if (rebuilt.sizeBytes <= Math.max(LIMITS.batchBytesMax, batch.sizeBytes)) return { batch: rebuilt, removedRecords };
  // Only a new base timestamp can make a batch grow. Postpone the delete horizon until the batch has fewer records.
  return { batch: await rebuild(batch, plain, kept, false, filter), removedRecords };
}

/** Returns an empty batch with the same header, or the batch itself if it is already empty. */
export function withoutRecords(batch: RecordBatch): RecordBatch {
  return batch.recordCount === 0 ? batch : emptyBatch(batch);
}

interface KeptRecords {
  count: number;
  /** The encoded size of the retained records in the source batch. */
  bytes: number;
  maxTimestamp: TimestampMs;
  hasTombstone: boolean;
  /** One bit per record of the batch, set if the record is retained. */
  readonly bits: Uint8Array;
}

/** Selects the records to retain. Returns null if the decompressed records do not match the batch header. */
async function chooseRecords(
  batch: RecordBatch,
  plain: Uint8Array | null,
  filter: BatchFilter,
): Promise<KeptRecords | null> {
  const { keys, mapEnd, nowMs, throttle } = filter;
  const horizonMs = batch.deleteHorizonMs;
  const tombstonesExpired = horizonMs !== null && nowMs >= horizonMs && batch.endOffset <= filter.tombstonesBelow;
  const cursor = new RecordCursor(batch, plain);
  // Do not trust the header's record count for the allocation: a record takes at least seven bytes.
  const bits = new Uint8Array(Math.min(batch.recordCount, cursor.bytes.length) / 8 + 1);
  const kept: KeptRecords = { count: 0, bytes: 0, maxTimestamp: -1, hasTombstone: false, bits };
  for (let index = 0; cursor.next(); index += 1) {
    const { offset, keyStart, keyBytes } = cursor;
    const isKept = offset >= mapEnd || (keyBytes >= 0 && !(cursor.isTombstone && tombstonesExpired) &&
      !keys.isSuperseded(cursor.bytes, keyStart, keyStart + keyBytes, offset));
    if (isKept) {
      bits[index >> 3]! |= 1 << (index & 7);
      kept.count += 1;
      kept.bytes += cursor.end - cursor.start;
      kept.maxTimestamp = Math.max(kept.maxTimestamp, cursor.timestamp);
      kept.hasTombstone ||= cursor.isTombstone;
    }
    const pause = throttle.spend(cursor.end - cursor.start);
    if (pause !== null) await pause;
  }
  if (cursor.error === null) return kept;
  if (plain !== null) return null;
  throw unreadableBatchError(batch, cursor.error);
}

async function rebuild(
  batch: RecordBatch,
  plain: Uint8Array | null,
  kept: KeptRecords,
  setsHorizon: boolean,
  filter: BatchFilter,
): Promise<RecordBatch> {
  const { deleteHorizonMs } = filter;
  const copier = new RecordCopier(kept.bytes, kept.count, setsHorizon ? deleteHorizonMs : null);
  const cursor = new RecordCursor(batch, plain);
  for (let index = 0; cursor.next(); index += 1) {
    if ((kept.bits[index >> 3]! & (1 << (index & 7))) !== 0) copier.copy(cursor);
    const pause = filter.throttle.spend(cursor.end - cursor.start);
    if (pause !== null) await pause;
  }
  const { codec } = batch;
  const payload = codec === "none" || codec === null
    ? copier.bytes
    : await filter.compression.compress(codec, copier.bytes);
  return rebuiltBatch(batch, {
    payload,
    recordCount: kept.count,
    maxTimestamp: batch.hasLogAppendTime ? batch.maxTimestamp : kept.maxTimestamp,
    ...(setsHorizon ? { deleteHorizonMs } : {}),
  });
}
