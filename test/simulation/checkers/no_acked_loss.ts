/** No acknowledged loss (I18, I43): an acknowledged record stays at its offset until retention or a trim removes it. */
import type { PartitionModel } from "../model.ts";
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

export const noAckedLoss: Checker = (observation) => {
  const { partition } = observation;
  if (observation.kind === "acknowledged") {
    for (let at = 0; at < observation.records.length; at++) partition.acked.add(observation.first + at);
    return;
  }
  if (observation.kind === "read") {
    // `newestPerKey` checks compacted topics.
    if (partition.topic.isCompacted) return;
    checkRange(
      partition,
      observation.requested ?? observation.next,
      observation.next,
      new Set(observation.records.map((record) => record.offset)),
    );
    return;
  }
  if (observation.kind !== "final" || partition.isCorrupt) return;
  for (const offset of partition.acked) {
    if (offset < observation.logStart || offset < observation.end || partition.maybeLost.has(offset)) continue;
    throw new Violation(
      "I18",
      `${partition.name}: offset ${offset} was acknowledged, but the log ends at ${observation.end}`,
    );
  }
};

function checkRange(partition: PartitionModel, from: number, next: number, offsets: ReadonlySet<number>): void {
  for (let offset = from; offset < next; offset++) {
    if (partition.acked.has(offset) && !offsets.has(offset)) {
      throw new Violation("I18", `${partition.name}: offset ${offset} was acknowledged, but a read skipped it`);
    }
  }
}
