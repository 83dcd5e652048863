import type { Offset, TimestampMs } from "../base/ids.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { LogSettings } from "./partition_log.ts";

/**
 * The largest offset relative to a segment's base. Index entries are relative, and Kafka reads them as signed int32.
 */
export const RELATIVE_OFFSET_MAX = 0x7fff_ffff;

/** The properties of the active segment that determine a roll. */
export interface RollingSegment {
  readonly baseOffset: Offset;
  readonly sizeBytes: number;
  /** The max timestamp of the first batch, or -1 if there is none. */
  readonly firstTimestamp: TimestampMs;
  readonly indexes?: { readonly isFull: boolean };
}

/** The batches that precede a batch in the same write. */
export interface WrittenBefore {
  readonly bytes: number;
  /** The max timestamp of the first of these batches. */
  readonly firstTimestamp: TimestampMs;
}

const NOTHING: WrittenBefore = { bytes: 0, firstTimestamp: -1 };

/**
 * Whether `batch` must start a new segment (Kafka's LogSegment.shouldRoll), because the active segment would exceed its
 * size, time or offset range, or its index is full. An empty segment accepts any batch.
 */
export function shouldRoll(
  batch: RecordBatch,
  active: RollingSegment,
  settings: LogSettings,
  before: WrittenBefore = NOTHING,
): boolean {
  const sizeBytes = active.sizeBytes + before.bytes;
  const firstTimestamp = active.sizeBytes === 0 ? before.firstTimestamp : active.firstTimestamp;
  if (sizeBytes === 0) return false;
  return sizeBytes + batch.sizeBytes > settings.segmentBytes || active.indexes?.isFull === true ||
    batch.lastOffset - active.baseOffset > RELATIVE_OFFSET_MAX ||
    (firstTimestamp >= 0 && batch.maxTimestamp - firstTimestamp > settings.segmentMs);
}
