import type { Epoch, Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { gapBatch } from "../records/rebuild_batch.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { KnownBatch } from "../storage/producer_states.ts";
import { buildVotersBatch } from "../storage/voters_batch.ts";

/**
 * What was read of a log from `from` on, as a follower can append it: each batch begins where the one before it ends. Offsets
 * that a trim or compaction has emptied become batches without records. Each has one epoch, so that logs can be compared
 * there too, and the follower learns the voters and the producers' last batches that lay in the gap.
 */
export function fillGaps(log: PartitionLog, from: Offset, batches: readonly RecordBatch[]): readonly RecordBatch[] {
  const first = batches[0];
  if (first?.baseOffset === from && isContiguous(batches)) return batches;
  const filled: RecordBatch[] = [];
  const known = log.producers.batchesWithin(from, batches.at(-1)?.endOffset ?? log.startOffset);
  let due = from;
  const fillTo = (to: Offset, maxTimestamp: number): void => fill(log, { from: due, to, maxTimestamp }, known, filled);
  for (const batch of batches) {
    if (batch.baseOffset > due) fillTo(batch.baseOffset, batch.maxTimestamp);
    // Another replica's batches may have ended inside of what is one empty batch here.
    if (batch.baseOffset < due && batch.recordCount === 0) fillTo(batch.endOffset, batch.maxTimestamp);
    else filled.push(batch);
    due = batch.endOffset;
  }
  if (first === undefined && due < log.startOffset) fillTo(log.startOffset, -1);
  return filled.slice(0, LIMITS.raftAppendBatchesMax);
}

function isContiguous(batches: readonly RecordBatch[]): boolean {
  return batches.every((batch, at) => at === 0 || batch.baseOffset === batches[at - 1]!.endOffset);
}

interface Gap {
  readonly from: Offset;
  readonly to: Offset;
  readonly maxTimestamp: number;
}

/** Puts batches without records over `[from, to)`. Their time is that of what follows, so that segments roll when they should. */
function fill(
  log: PartitionLog,
  { from, to, maxTimestamp }: Gap,
  producers: readonly KnownBatch[],
  into: RecordBatch[],
): void {
  const known = producers.filter(({ baseOffset, lastOffset }) => baseOffset >= from && lastOffset < to);
  const voterSets = log.epochs.voterSets.filter(({ endOffset }) => endOffset > from && endOffset <= to);
  const ends = [
    ...log.epochs.starts.map(({ startOffset }) => startOffset),
    ...voterSets.flatMap(({ endOffset }) => [endOffset - 1, endOffset]),
    to,
  ].sort((one, other) => one - other);
  let baseOffset = from;
  for (const producer of [...known, null]) {
    const untilOffset = producer?.baseOffset ?? to;
    while (baseOffset < untilOffset) {
      const endOffset = Math.min(untilOffset, ends.find((end) => end > baseOffset)!);
      const leaderEpoch = epochAt(log, baseOffset);
      const set = baseOffset === endOffset - 1 ? voterSets.find((each) => each.endOffset === endOffset) : undefined;
      if (set === undefined) into.push(gapBatch({ baseOffset, endOffset, leaderEpoch }, maxTimestamp));
      else {
        const batch = buildVotersBatch(set.voters, maxTimestamp, leaderEpoch);
        batch.stamp(baseOffset, leaderEpoch);
        into.push(batch);
      }
      baseOffset = endOffset;
    }
    if (producer === null) return;
    const endOffset = producer.lastOffset + 1;
    const place = { baseOffset, endOffset, leaderEpoch: epochAt(log, baseOffset) };
    into.push(gapBatch(place, producer.timestamp, producer));
    baseOffset = endOffset;
  }
}

/** A log that stood alone knows no epoch below its start: it was the first one. */
function epochAt(log: PartitionLog, offset: Offset): Epoch {
  return Math.max(0, log.epochAt(offset));
}
