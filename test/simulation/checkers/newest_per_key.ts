/**
 * Compaction (I28): for each key, a compacted topic keeps the newest acknowledged record or a later one, across
 * compactions, restarts and power losses. Checked after a partition has been read from start to end.
 */
import type { PartitionModel } from "../model.ts";
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

/** A sequential read of a partition from its log start offset. */
interface Pass {
  next: number;
  /** The newest offset seen for each key. */
  readonly newest: Map<string, number>;
}

const passes = new WeakMap<PartitionModel, Pass>();

export const newestPerKey: Checker = (observation, model) => {
  const { partition } = observation;
  if (!partition.topic.isCompacted) return;
  if (observation.kind === "read") {
    const pass = observation.requested === null
      ? { next: 0, newest: new Map<string, number>() }
      : passes.get(partition);
    if (pass === undefined || (observation.requested !== null && observation.requested !== pass.next)) return;
    for (const record of observation.records) {
      const key = model.sentRecordOf(record)?.key;
      if (typeof key === "string") pass.newest.set(key, record.offset);
    }
    pass.next = observation.next;
    passes.set(partition, pass);
  } else if (observation.kind === "final") {
    const pass = passes.get(partition);
    if (pass === undefined || pass.next < observation.end || partition.isCorrupt) return;
    checkPass(partition, pass, observation.logStart);
  }
};

function checkPass(partition: PartitionModel, { newest }: Pass, logStart: number): void {
  for (const offset of partition.acked) {
    const key = partition.known.get(offset)?.key;
    if (typeof key !== "string" || offset < logStart || partition.maybeLost.has(offset)) continue;
    const found = newest.get(key) ?? -1;
    if (found >= offset) continue;
    throw new Violation(
      "I28",
      `${partition.name}: key ${key} was acknowledged at offset ${offset}, but its newest stored offset is ${found}`,
    );
  }
}
