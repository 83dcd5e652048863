/** What compaction keeps of one batch (Kafka's Cleaner.cleanInto with MemoryRecords.filterTo). */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { emptyBatch, rebuiltBatch, RecordCopier } from "../../records/rebuild_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { RecordCursor } from "../../records/record_cursor.ts";
import type { CompactionThrottle } from "./log_compactor.ts";
import type { OffsetMap } from "./offset_map.ts";

export interface BatchFilter {
  readonly keys: OffsetMap;
  /** Records from here on were not put into the map: they stay. */
  readonly mapEnd: Offset;
  readonly nowMs: TimestampMs;
  /** Those above it stay whatever their time. */
  readonly tombstonesBelow: Offset;
  /** For tombstones that are met for the first time. */
  readonly deleteHorizonMs: TimestampMs;
  readonly compression: Compression;
  readonly pace: CompactionThrottle;
}

export interface FilteredBatch {
  /** The batch itself, another one, or null: nothing of it stays. */
  readonly batch: RecordBatch | null;
  readonly removedRecords: number;
}

/** The records of a batch: opened as `plain` bytes, or null when they lie in the batch so. */
export interface OpenedRecords {
  readonly plain: Uint8Array | null;
}

/**
 * Null where the block cannot be opened. Its checksum agrees, so that this is what a producer sent, to a version that
 * stored compressed batches unseen: compaction keeps such a batch as it is.
 */
export async function openRecords(batch: RecordBatch, compression: Compression): Promise<OpenedRecords | null> {
  if (batch.codec === "none" || batch.recordCount === 0) return { plain: null };
  try {
    return { plain: await decompressRecords(batch, compression, LIMITS.decompressedBytesMax) };
  } catch (thrown) {
    if (!(thrown instanceof SentinelError)) throw thrown;
    return null;
  }
}

/** Why compaction cannot go on: it must see every record to know what is superseded. */
export function unreadable(batch: RecordBatch, detail: string): SentinelError {
  return new SentinelError("storage_error", `The batch at offset ${batch.baseOffset} cannot be read: ${detail}`);
}

/** Everything of a batch that is not superseded. `survives`: when nothing is left, its header stays all the same. */
export async function filterBatch(batch: RecordBatch, survives: boolean, filter: BatchFilter): Promise<FilteredBatch> {
  if (batch.isControl || batch.baseOffset >= filter.mapEnd) return { batch, removedRecords: 0 };
  const opened = await openRecords(batch, filter.compression);
  const kept = opened === null ? null : await chooseRecords(batch, opened.plain, filter);
  if (opened === null || kept === null) return { batch, removedRecords: 0 };
  const { plain } = opened;
  const removedRecords = batch.recordCount - kept.count;
  if (kept.count === 0) return { batch: survives ? withoutRecords(batch) : null, removedRecords };
  const setsHorizon = kept.hasTombstone && batch.deleteHorizonMs === null && batch.lastOffset < filter.mapEnd;
  if (removedRecords === 0 && !setsHorizon) return { batch, removedRecords };
  const rebuilt = await rebuild(batch, plain, kept, setsHorizon, filter);
  if (rebuilt.sizeBytes <= Math.max(LIMITS.batchBytesMax, batch.sizeBytes)) return { batch: rebuilt, removedRecords };
  // Only another base timestamp makes a batch larger; its tombstones wait until there is less in it.
  return { batch: await rebuild(batch, plain, kept, false, filter), removedRecords };
}

/** Aborted, or a header alone already. */
export function withoutRecords(batch: RecordBatch): RecordBatch {
  return batch.recordCount === 0 ? batch : emptyBatch(batch);
}

interface KeptRecords {
  count: number;
  /** As they lie in the batch. */
  bytes: number;
  maxTimestamp: TimestampMs;
  hasTombstone: boolean;
  /** A bit for each record of the batch. */
  readonly bits: Uint8Array;
}

/** Null where the opened block holds other records than the batch says. */
async function chooseRecords(
  batch: RecordBatch,
  plain: Uint8Array | null,
  filter: BatchFilter,
): Promise<KeptRecords | null> {
  const { keys, mapEnd, nowMs, pace } = filter;
  const horizonMs = batch.deleteHorizonMs;
  const tombstonesGo = horizonMs !== null && nowMs >= horizonMs && batch.endOffset <= filter.tombstonesBelow;
  const cursor = new RecordCursor(batch, plain);
  // A header may claim any number of records; no more than one in each seven bytes are there.
  const bits = new Uint8Array(Math.min(batch.recordCount, cursor.bytes.length) / 8 + 1);
  const kept: KeptRecords = { count: 0, bytes: 0, maxTimestamp: -1, hasTombstone: false, bits };
  for (let index = 0; cursor.next(); index += 1) {
    const { offset, keyStart, keyBytes } = cursor;
    const isKept = offset >= mapEnd || (keyBytes >= 0 && !(cursor.isTombstone && tombstonesGo) &&
      !keys.isSuperseded(cursor.bytes, keyStart, keyStart + keyBytes, offset));
    if (isKept) {
      bits[index >> 3]! |= 1 << (index & 7);
      kept.count += 1;
      kept.bytes += cursor.end - cursor.start;
      kept.maxTimestamp = Math.max(kept.maxTimestamp, cursor.timestamp);
      kept.hasTombstone ||= cursor.isTombstone;
    }
    const pause = pace.spend(cursor.end - cursor.start);
    if (pause !== null) await pause;
  }
  if (cursor.fault === null) return kept;
  if (plain !== null) return null;
  throw unreadable(batch, cursor.fault);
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
    const pause = filter.pace.spend(cursor.end - cursor.start);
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
