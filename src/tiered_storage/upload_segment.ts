import type { TimestampMs } from "../base/ids.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { Bucket } from "../platform/object_store.ts";
import { corruption } from "../storage/corruption.ts";
import { RaftBatchRuns } from "../storage/raft_batch_runs.ts";
import { scanSegment } from "../storage/segments/scan_segment.ts";
import { Segment } from "../storage/segments/segment.ts";
import type { SegmentStorage } from "../storage/segments/segment_storage.ts";
import type { UploadedSegment } from "./manifests.ts";

export interface UploadTarget {
  readonly bucket: Bucket;
  readonly folder: string;
  readonly name: string;
  readonly nowMs: TimestampMs;
}

/**
 * Copies a sealed segment and its indexes into the bucket, where they count once a manifest names them.
 *
 * Every batch is checked first: the other replicas will drop their copies, so this one must be whole. The indexes come
 * from that walk, since those on the disk are only caches. The file is opened anew, so that no trim waits for the bucket.
 */
export async function uploadSegment(
  { disk, directory, settings }: SegmentStorage,
  { baseOffset, endOffset, sizeBytes, logPath, compacted }: Segment,
  { bucket, folder, name, nowMs: uploadedMs }: UploadTarget,
): Promise<UploadedSegment> {
  const walked = new Segment(disk, directory, baseOffset);
  const contiguous = compacted === null;
  let lastBatchCrc = 0;
  const raftBatches = new RaftBatchRuns();
  const file = await disk.open(logPath, "read");
  try {
    const whole = { from: 0, to: sizeBytes, expectedOffset: baseOffset, epochMin: -1, contiguous };
    const end = await scanSegment(file, whole, (batch) => {
      walked.noteAppended(batch, settings.indexIntervalBytes);
      lastBatchCrc = batch.crc;
      raftBatches.append(batch);
      return null;
    });
    const fault = end.fault ?? (end.nextOffset === endOffset ? null : `it does not end at offset ${endOffset}`);
    if (fault !== null) throw corruption(logPath, end.position, fault);
    await bucket.put(`${folder}${name}.log`, file, sizeBytes);
  } finally {
    await file.close();
  }
  const { indexes, maxTimestamp, maxTimestampOffset } = walked;
  indexes.noteEnd({ timestamp: maxTimestamp, lastOffset: maxTimestampOffset });
  const put = async (kind: string, bytes: Uint8Array): Promise<number> => {
    await bucket.put(`${folder}${name}.${kind}`, sourceOf(bytes), bytes.length);
    return crc32c(bytes);
  };
  const visibleEndOffset = raftBatches.visibleEnd(endOffset);
  return {
    ...{ name, baseOffset, endOffset, sizeBytes, maxTimestamp, uploadedMs, ...(contiguous ? {} : { hasGaps: true }) },
    ...(visibleEndOffset < endOffset ? { visibleEndOffset } : {}),
    lastBatchCrc,
    indexCrcs: [await put("index", indexes.offsets.encode()), await put("timeindex", indexes.times.encode())],
  };
}

/** Bytes in memory, as `Bucket.put` takes them. */
export function sourceOf(bytes: Uint8Array): Parameters<Bucket["put"]>[1] {
  return {
    async readAt(position, into) {
      const piece = bytes.subarray(position, position + into.length);
      into.set(piece);
      return piece.length;
    },
  };
}
