/** Reads a partition as clients see it: without Raft control batches. See `storage/raft_batch_runs.ts`. */
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { type Replica, withDeadline } from "../../cluster/replica.ts";
import { gapBatch } from "../../records/rebuild_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { OmittedBytes } from "../../storage/committed_reader.ts";
import type { Isolation } from "../types.ts";

/** The isolation level of a series of reads, and the aborted bytes that they have omitted. */
export interface ReadScope extends OmittedBytes {
  readonly isolation: Isolation;
}

/** The offset at which reads of this isolation level end. */
export function readableEnd(replica: Replica, isolation: Isolation): Offset {
  return isolation === "committed" ? replica.visibleLastStableOffset : replica.visibleHighWatermark;
}

/**
 * Like `Replica.read` or `Replica.readCommitted`, but skips Raft control batches. Returns no batch at or above
 * `readableEnd`, and at least one below it, so a client never has to fetch again to get past Raft control batches.
 */
export function readVisible(
  replica: Replica,
  from: Offset,
  maxBytes: number,
  scope: ReadScope = { isolation: "uncommitted", omittedBytes: 0 },
): RecordBatch[] | Promise<RecordBatch[]> {
  const end = readableEnd(replica, scope.isolation);
  // A read at the high watermark returns nothing, but still fails if the replica is closed.
  const read = readIn(scope, replica, from < end ? from : Math.max(from, replica.highWatermark), maxBytes);
  if (Array.isArray(read) && !read.some(isHidden)) return read;
  return withDeadline(replica, skipHidden(scope, replica, end, read));
}

function readIn(scope: ReadScope, replica: Replica, from: Offset, maxBytes: number): ReturnType<Replica["read"]> {
  return scope.isolation === "committed" ? replica.readCommitted(from, maxBytes, scope) : replica.read(from, maxBytes);
}

async function skipHidden(
  scope: ReadScope,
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
    batches = await readIn(scope, replica, next, LIMITS.raftBatchScanBytes);
  }
  return [];
}

function isHidden(batch: RecordBatch): boolean {
  return batch.isRaftControl;
}
