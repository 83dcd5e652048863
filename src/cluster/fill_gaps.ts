import type { Epoch, Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { gapBatch } from "../records/rebuild_batch.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { isTrimmedGap } from "../records/transaction_marker.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { KnownBatch } from "../storage/producer_states.ts";
import { buildVotersBatch } from "../storage/voters_batch.ts";

/**
 * Makes the batches read from offset `from` contiguous, so that a follower can append them. Offset ranges removed by
 * trimming or compaction are filled with empty batches. Each filler covers a single epoch, so log matching still works
 * inside a gap. The fillers also carry the voter sets and the producers' last batches that were in the gap.
 *
 * A trimmed range may have contained the marker of a transaction that is open on the follower, whose last stable offset
 * would then never advance. Fillers below the log start offset are therefore flagged, and abort every open transaction.
 * The real outcome is unknown, but the affected records have been deleted, and must stay hidden if the follower crashes
 * before its own trim is durable. Compaction removes no marker that a follower still needs.
 */
export function fillGaps(log: PartitionLog, from: Offset, batches: readonly RecordBatch[]): readonly RecordBatch[] {
  const first = batches[0];
  if (first?.baseOffset === from && isContiguous(batches)) return batches;
  const filled: RecordBatch[] = [];
  const known = log.producers.batchesWithin(from, batches.at(-1)?.endOffset ?? log.startOffset);
  let nextOffset = from;
  const fillTo = (to: Offset, maxTimestamp: number, trimmedTo = log.startOffset): void =>
    fill(log, { from: nextOffset, to, maxTimestamp, trimmedTo }, known, filled);
  for (const batch of batches) {
    if (batch.baseOffset > nextOffset) fillTo(batch.baseOffset, batch.maxTimestamp);
    // The follower's log can end in the middle of a range that is a single empty batch here.
    if (batch.baseOffset < nextOffset && batch.recordCount === 0) {
      fillTo(batch.endOffset, batch.maxTimestamp, isTrimmedGap(batch) ? batch.endOffset : log.startOffset);
    } else filled.push(batch);
    nextOffset = batch.endOffset;
  }
  if (first === undefined && nextOffset < log.startOffset) fillTo(log.startOffset, -1);
  return filled.slice(0, LIMITS.raftAppendBatchesMax);
}

function isContiguous(batches: readonly RecordBatch[]): boolean {
  return batches.every((batch, at) => at === 0 || batch.baseOffset === batches[at - 1]!.endOffset);
}

interface Gap {
  readonly from: Offset;
  readonly to: Offset;
  readonly maxTimestamp: number;
  /** The offsets below it were trimmed, not compacted. */
  readonly trimmedTo: Offset;
}

/**
 * Covers `[from, to)` with empty batches. They use the next batch's timestamp, so that segments roll at the right time.
 */
function fill(
  log: PartitionLog,
  { from, to, maxTimestamp, trimmedTo }: Gap,
  producers: readonly KnownBatch[],
  into: RecordBatch[],
): void {
  const known = producers.filter(({ baseOffset, lastOffset }) => baseOffset >= from && lastOffset < to);
  const voterSets = log.epochs.voterSets.filter(({ endOffset }) => endOffset > from && endOffset <= to);
  const ends = [
    ...log.epochs.starts.map(({ startOffset }) => startOffset),
    ...voterSets.flatMap(({ endOffset }) => [endOffset - 1, endOffset]),
    trimmedTo,
    to,
  ].sort((one, other) => one - other);
  let baseOffset = from;
  for (const producer of [...known, null]) {
    const untilOffset = producer?.baseOffset ?? to;
    while (baseOffset < untilOffset) {
      const endOffset = Math.min(untilOffset, ends.find((end) => end > baseOffset)!);
      const leaderEpoch = epochAt(log, baseOffset);
      const set = baseOffset === endOffset - 1 ? voterSets.find((each) => each.endOffset === endOffset) : undefined;
      const flag = endOffset <= trimmedTo ? "trimmed" : null;
      if (set === undefined) into.push(gapBatch({ baseOffset, endOffset, leaderEpoch }, maxTimestamp, flag));
      else {
        const batch = buildVotersBatch(set.voters, maxTimestamp, leaderEpoch);
        batch.stamp(baseOffset, leaderEpoch);
        into.push(batch);
      }
      baseOffset = endOffset;
    }
    if (producer === null) return;
    const endOffset = producer.lastOffset + 1;
    const range = { baseOffset, endOffset, leaderEpoch: epochAt(log, baseOffset) };
    into.push(gapBatch(range, producer.timestamp, producer));
    baseOffset = endOffset;
  }
}

/** A log that was not replicated keeps no epochs below its start offset. Those records had epoch 0. */
function epochAt(log: PartitionLog, offset: Offset): Epoch {
  return Math.max(0, log.epochAt(offset));
}
