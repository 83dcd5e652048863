/**
 * Integrity checks of a sealed segment: it must end where the next one starts, and only compaction may have left gaps
 * in it.
 */
import { LIMITS } from "../../base/limits.ts";
import type { Disk } from "../../platform/disk.ts";
import { CompactedSummary } from "./compaction_checkpoint.ts";
import type { CompactedSegment } from "./compaction_checkpoint.ts";
import { corruption } from "../corruption.ts";
import { OFFSET_INDEX_ENTRY_BYTES } from "./offset_index.ts";
import { scanSegment } from "./scan_segment.ts";
import type { ScanEnd } from "./scan_segment.ts";
import type { Segment } from "./segment.ts";

/** Rejects unless a sealed segment ends at the next segment's base offset. Scans from the last indexed batch. */
export async function checkSegmentEnd(disk: Disk, segment: Segment): Promise<void> {
  if (segment.compacted !== null) return checkCompactedSize(segment, segment.compacted);
  await segment.openForReading();
  try {
    const from = await lastIndexedPosition(disk, segment);
    let end = await scanEnd(segment, from);
    if (from > 0 && (end.error !== null || end.nextOffset !== segment.endOffset)) end = await scanEnd(segment, 0);
    if (end.error !== null) throw corruption(segment.logPath, end.position, end.error);
    if (end.nextOffset !== segment.endOffset) {
      throw corruption(
        segment.logPath,
        end.position,
        `the segment ends at offset ${end.nextOffset}, but the next segment starts at ${segment.endOffset}`,
      );
    }
  } finally {
    await segment.closeFile();
  }
}

/** Rejects unless the open file of a compacted segment contains exactly what compaction wrote. */
export async function checkCompacted(segment: Segment): Promise<void> {
  const { file, sizeBytes, baseOffset, compacted } = segment;
  const summary = new CompactedSummary();
  const options = { from: 0, to: sizeBytes, expectedOffset: baseOffset, epochMin: -1, contiguous: false };
  const end = await scanSegment(file, { ...options, chunkBytes: LIMITS.compactionSliceBytes }, (batch) => {
    summary.add(batch);
    return null;
  });
  const matchesCheckpoint = compacted !== null && summary.matches(compacted);
  const error = end.error ?? (matchesCheckpoint ? null : "the batches do not match the compaction checkpoint");
  if (error !== null) throw corruption(segment.logPath, end.position, error);
}

function checkCompactedSize(segment: Segment, { endOffset, sizeBytes }: CompactedSegment): void {
  if (segment.sizeBytes !== sizeBytes) {
    throw corruption(segment.logPath, segment.sizeBytes, `the compaction checkpoint expects ${sizeBytes} bytes`);
  }
  if (segment.endOffset !== endOffset) {
    const detail =
      `the compacted segment ends at offset ${endOffset}, but the next segment starts at ${segment.endOffset}`;
    throw corruption(segment.logPath, sizeBytes, detail);
  }
}

function scanEnd(segment: Segment, from: number): Promise<ScanEnd> {
  const expectedOffset = from === 0 ? segment.baseOffset : null;
  const options = { from, to: segment.sizeBytes, expectedOffset, epochMin: -1, contiguous: true };
  return scanSegment(segment.file, options, () => null);
}

/** Returns the position of the last index entry, or 0 if there is no usable entry. */
async function lastIndexedPosition(disk: Disk, segment: Segment): Promise<number> {
  const path = segment.indexes.path("index");
  const sizeBytes = (await disk.status(path))?.sizeBytes ?? 0;
  if (sizeBytes < OFFSET_INDEX_ENTRY_BYTES || sizeBytes % OFFSET_INDEX_ENTRY_BYTES !== 0) return 0;
  const file = await disk.open(path, "read");
  try {
    const entry = new Uint8Array(OFFSET_INDEX_ENTRY_BYTES);
    await file.readAt(sizeBytes - OFFSET_INDEX_ENTRY_BYTES, entry);
    const position = new DataView(entry.buffer).getUint32(4);
    return position < segment.sizeBytes ? position : 0;
  } finally {
    await file.close();
  }
}
