/** Reads a partition as clients see it: without Raft control batches. See `storage/raft_batch_runs.ts`. */
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { type Replica, withDeadline } from "../../cluster/replica.ts";
import { gapBatch } from "../../records/rebuild_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";

/**
 * Like `Replica.read`, but skips Raft control batches. Returns no batch at or above the visible high watermark, and at
 * least one below it, so a client never has to fetch again to get past Raft control batches.
 */
export function readVisible(replica: Replica, from: Offset, maxBytes: number): RecordBatch[] | Promise<RecordBatch[]> {
  const end = replica.visibleHighWatermark;
  // A read at the high watermark returns nothing, but still fails if the replica is closed.
  const read = replica.read(from < end ? from : Math.max(from, replica.highWatermark), maxBytes);
  if (Array.isArray(read) && !read.some(isHidden)) return read;
  return withDeadline(replica, skipHidden(replica, end, read));
}

async function skipHidden(
  replica: Replica,
  end: Offset,
  read: RecordBatch[] | Promise<RecordBatch[]>,
): Promise<RecordBatch[]> {
  let batches = await read;
  // The later reads ignore the caller's byte limit, so only their first visible batch is returned.
  for (let countMax = Infinity; batches.length > 0; countMax = 1) {
    const next = batches.at(-1)!.endOffset;
    const visible: RecordBatch[] = [];
    for (const batch of batches) {
      if (isHidden(batch) || visible.length >= countMax) batch.refCount?.release();
      else visible.push(batch);
    }
    if (visible.length > 0) return visible;
    // Compaction has removed the last records. As in Kafka, an empty batch moves the consumer to the end offset.
    if (next >= end) {
      return [gapBatch({ baseOffset: end - 1, endOffset: end, leaderEpoch: replica.epochAt(end - 1) }, -1)];
    }
    batches = await replica.read(next, LIMITS.raftBatchScanBytes);
  }
  return [];
}

function isHidden(batch: RecordBatch): boolean {
  return batch.isRaftControl;
}
