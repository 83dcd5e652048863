/**
 * Tracks the Raft control batches at the end of a log, so that the log can report where it ends for clients.
 *
 * Each election and each change of voters appends a control batch that uses one offset. Many Kafka applications read
 * until `offset == end - 1`, so the visible end offset excludes a trailing run of these batches. Every other offset counts
 * as data, including those that compaction has emptied. Compaction never removes a Raft control batch, so all replicas compute
 * the same visible end however far each has compacted, and nothing has to be stored or replicated for it.
 */
import type { Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { PartitionLog } from "./partition_log.ts";

/** Consecutive offsets `[from, to)` that hold only Raft control batches. */
interface Run {
  readonly from: Offset;
  to: Offset;
}

export class RaftBatchRuns {
  /** In offset order. Only runs that end at or above the last stable offset are needed. */
  #runs: Run[] = [];

  /**
   * Returns the client-visible end offset of a log that ends at `endOffset`, which is at least the last stable offset.
   */
  visibleEnd(endOffset: Offset): Offset {
    for (const { from, to } of this.#runs) if (from < endOffset && endOffset <= to) return from;
    return endOffset;
  }

  append(batch: RecordBatch): void {
    if (!batch.isRaftControl) return;
    const last = this.#runs.at(-1);
    if (last?.to === batch.baseOffset) last.to = batch.endOffset;
    else this.#runs.push({ from: batch.baseOffset, to: batch.endOffset });
  }

  /** Drops the runs that are followed by stable data. */
  commitTo(offset: Offset): void {
    while (this.#runs.length > 0 && this.#runs[0]!.to < offset) this.#runs.shift();
  }

  truncateFrom(offset: Offset): void {
    this.#runs = this.#runs.filter(({ from }) => from < offset);
    for (const run of this.#runs) run.to = Math.min(run.to, offset);
  }

  /** Rebuilds the runs of a log that has just been opened. A log that was never replicated needs no read. */
  async recover(log: PartitionLog): Promise<void> {
    const { epochs, startOffset, lastStableOffset, endOffset } = log;
    const candidates = epochs.raftBatchOffsets();
    let next = Math.max(startOffset, lastStableOffset);
    while (next > startOffset && candidates.has(next - 1)) next -= 1;
    for (const offset of [...candidates].sort((left, right) => left - right)) {
      if (offset < next || offset >= endOffset) continue;
      for (const batch of await log.read(offset, { maxBytes: LIMITS.raftBatchScanBytes, upTo: endOffset })) {
        this.append(batch);
        next = batch.endOffset;
        batch.refCount?.release();
      }
    }
  }
}

/**
 * Lowers a committed `offset` past the Raft control batches directly below it. Retention trims to the result, so that a
 * consumer that has read all the deleted records is still in range.
 */
export async function offsetBeforeRaftBatches(log: PartitionLog, offset: Offset): Promise<Offset> {
  const candidates = log.epochs.raftBatchOffsets();
  for (; offset > log.startOffset && candidates.has(offset - 1); offset -= 1) {
    const [batch] = await log.read(offset - 1, { maxBytes: 1, upTo: offset });
    const isRaftControl = batch?.isRaftControl === true;
    batch?.refCount?.release();
    if (!isRaftControl) break;
  }
  return offset;
}
