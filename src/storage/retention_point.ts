import type { Offset, TimestampMs } from "../base/ids.ts";
import type { RecordBatch } from "../records/record_batch.ts";

export interface RetentionSettings {
  /** `retention.ms`, or -1 for no limit. */
  readonly retentionMs: number;
  /** `retention.bytes`, or -1 for no limit. */
  readonly retentionBytes: number;
}

/** The engine-independent view of a segment for retention. */
export interface RetainedSegment {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly sizeBytes: number;
}

/** The new log start offset and the number of bytes that trimming to it frees. */
export interface RetentionPoint {
  readonly trimTo: Offset;
  readonly freedBytes: number;
}

/** The engine-independent view of a log for retention. */
export interface RetainedLog<Kind extends RetainedSegment> {
  readonly settings: RetentionSettings;
  readonly segments: readonly Kind[];
  readonly startOffset: Offset;
  /** Segments that end above this offset are never deleted. */
  readonly upTo: Offset;
  /** Segments that end above this offset are deleted only by the size limit, because a queue still needs them. */
  readonly retainedFrom?: Offset;
  /** Returns the segment's max timestamp, -1 if its batches have none, or null if it is currently unknown. */
  maxTimestampOf(segment: Kind): Promise<TimestampMs | null>;
  /** Returns the batch that contains the offset, or the next batch. */
  batchAt(offset: Offset): Promise<RecordBatch | undefined>;
  /** State that `retentionPoint` keeps between calls: the segments that it has seen, by base offset. */
  readonly seen: Map<Offset, SeenSegment>;
}

/** The time at which retention first saw a segment with this end offset, or 0 if the time was unknown. */
export interface SeenSegment {
  readonly endOffset: Offset;
  readonly sinceMs: TimestampMs;
}

/**
 * Finds the segments that exceed the size or time limit, oldest first and the active segment last, as in Kafka. A
 * segment without records (compaction may have left only a batch header) is deleted together with the next expired
 * segment.
 */
export async function retentionPoint<Kind extends RetainedSegment>(
  log: RetainedLog<Kind>,
  nowMs: TimestampMs,
): Promise<RetentionPoint> {
  const { settings: { retentionMs, retentionBytes }, segments, startOffset } = log;
  trackSegments(log, nowMs);
  let totalBytes = segments.reduce((sum, segment) => sum + segment.sizeBytes, 0);
  let passedBytes = 0;
  let point: RetentionPoint = { trimTo: startOffset, freedBytes: 0 };
  for (const segment of segments) {
    if (segment.endOffset > log.upTo) break;
    totalBytes -= segment.sizeBytes;
    passedBytes += segment.sizeBytes;
    let isExpired = retentionBytes >= 0 && totalBytes >= retentionBytes;
    if (!isExpired) {
      if (segment.endOffset > (log.retainedFrom ?? Infinity)) break;
      let newest = retentionMs < 0 ? null : await log.maxTimestampOf(segment);
      if (newest === -1) newest = await estimateTimestamp(log, segment);
      if (newest === null) break;
      isExpired = newest >= 0 && newest < nowMs - retentionMs;
      if (newest >= 0 && !isExpired) break;
    }
    if (isExpired) point = { trimTo: segment.endOffset, freedBytes: passedBytes };
  }
  return point;
}

function trackSegments<Kind extends RetainedSegment>({ seen, segments }: RetainedLog<Kind>, nowMs: TimestampMs): void {
  const before = new Map(seen);
  seen.clear();
  for (const { baseOffset, endOffset } of segments) {
    const known = before.get(baseOffset);
    seen.set(baseOffset, known?.endOffset === endOffset && known.sinceMs > 0 ? known : { endOffset, sinceMs: nowMs });
  }
}

/**
 * Estimates the time of a segment whose batches have no max timestamp. Some clients omit it even though their records
 * have timestamps, and earlier versions stored such batches. In that case the first record of the last batch is used.
 * Records without any timestamp age from when retention first saw the segment with its current end offset. Returns -1
 * if there are no records.
 */
async function estimateTimestamp<Kind extends RetainedSegment>(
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
      return await hasVisibleRecords(log, firstOffset, offset) ? log.seen.get(baseOffset)!.sinceMs : -1;
    }
  }
  if (last === undefined || !last.hasVisibleRecords) return -1;
  if (last.baseTimestamp >= 0) return last.baseTimestamp;
  return log.seen.get(baseOffset)!.sinceMs;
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
