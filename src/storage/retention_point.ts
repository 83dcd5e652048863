import type { Offset, TimestampMs } from "../base/ids.ts";
import type { RecordBatch } from "../records/record_batch.ts";

export interface RetentionSettings {
  /** `retention.ms`; −1: for ever. */
  readonly retentionMs: number;
  /** `retention.bytes`; −1: without bound. */
  readonly retentionBytes: number;
}

/** What retention must know of a segment, in whatever engine. */
export interface RetainedSegment {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly sizeBytes: number;
}

/** Where retention moves the log start, and what that frees. */
export interface RetentionPoint {
  readonly trimTo: Offset;
  readonly freedBytes: number;
}

/** What retention asks a log, in whatever engine. */
export interface RetainedLog<Kind extends RetainedSegment> {
  readonly settings: RetentionSettings;
  readonly segments: readonly Kind[];
  readonly startOffset: Offset;
  /** No segment that ends above it goes. */
  readonly upTo: Offset;
  /** A segment's largest timestamp, −1 where its batches say none; null when it is not known now. */
  newestOf(segment: Kind): Promise<TimestampMs | null>;
  /** The batch that holds the offset, or the next one. */
  batchAt(offset: Offset): Promise<RecordBatch | undefined>;
  /** What `retentionPoint` keeps from one call to the next: its segments, by their base offsets. */
  readonly met: Map<Offset, MetSegment>;
}

/** Since when retention has met a segment with this end. */
export interface MetSegment {
  readonly endOffset: Offset;
  readonly sinceMs: TimestampMs;
}

/**
 * Whole segments that are too much or too old, from the oldest on, and the active one last, as in Kafka. A segment
 * without records goes with the next one that goes: compaction may have left nothing in it but a header.
 */
export async function retentionPoint<Kind extends RetainedSegment>(
  log: RetainedLog<Kind>,
  nowMs: TimestampMs,
): Promise<RetentionPoint> {
  const { settings: { retentionMs, retentionBytes }, segments, startOffset } = log;
  noteSegments(log, nowMs);
  let totalBytes = segments.reduce((sum, segment) => sum + segment.sizeBytes, 0);
  let passedBytes = 0;
  let point: RetentionPoint = { trimTo: startOffset, freedBytes: 0 };
  for (const segment of segments) {
    if (segment.endOffset > log.upTo) break;
    totalBytes -= segment.sizeBytes;
    passedBytes += segment.sizeBytes;
    let goes = retentionBytes >= 0 && totalBytes >= retentionBytes;
    if (!goes) {
      let newest = retentionMs < 0 ? null : await log.newestOf(segment);
      if (newest === -1) newest = await assumedTime(log, segment);
      if (newest === null) break;
      goes = newest >= 0 && newest < nowMs - retentionMs;
      if (newest >= 0 && !goes) break;
    }
    if (goes) point = { trimTo: segment.endOffset, freedBytes: passedBytes };
  }
  return point;
}

function noteSegments<Kind extends RetainedSegment>({ met, segments }: RetainedLog<Kind>, nowMs: TimestampMs): void {
  const before = new Map(met);
  met.clear();
  for (const { baseOffset, endOffset } of segments) {
    const known = before.get(baseOffset);
    met.set(baseOffset, known?.endOffset === endOffset ? known : { endOffset, sinceMs: nowMs });
  }
}

/**
 * For a segment whose batches say no newest time. Some clients wrote none above records that have one, which earlier
 * versions stored: then the first record of the last batch tells. Records without any time count from when retention first
 * met the segment as it is. −1: there are no records.
 */
async function assumedTime<Kind extends RetainedSegment>(
  log: RetainedLog<Kind>,
  { baseOffset, endOffset, sizeBytes }: Kind,
): Promise<TimestampMs> {
  if (sizeBytes === 0) return -1;
  const firstOffset = Math.max(baseOffset, log.startOffset);
  let last = await log.batchAt(endOffset - 1);
  // The time of an election must not delay the deletion of the records before it.
  for (let offset = endOffset - 2; last?.isRaftControl && offset >= firstOffset; offset -= 1) {
    last = await log.batchAt(offset);
    if (last !== undefined && last.baseOffset > offset) {
      // The offset is in a compaction gap, so the batch before it cannot be found by reading backwards.
      return await hasVisibleRecords(log, firstOffset, offset) ? log.met.get(baseOffset)!.sinceMs : -1;
    }
  }
  if (last === undefined || !last.hasVisibleRecords) return -1;
  if (last.baseTimestamp >= 0) return last.baseTimestamp;
  return log.met.get(baseOffset)!.sinceMs;
}

/** Whether a batch that starts in `[from, to)` has records that clients can see. */
async function hasVisibleRecords(
  log: Pick<RetainedLog<RetainedSegment>, "batchAt">,
  from: Offset,
  to: Offset,
): Promise<boolean> {
  let batch = await log.batchAt(from);
  while (batch !== undefined && batch.baseOffset < to) {
    if (batch.hasVisibleRecords) return true;
    batch = await log.batchAt(batch.endOffset);
  }
  return false;
}
