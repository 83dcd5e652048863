/**
 * Consecutive reads (I20, I25, I28): a fetch returns the records from the requested offset on, with no gaps, no
 * duplicates and nothing beyond the high watermark.
 */
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

export const consecutiveReads: Checker = (observation) => {
  if (observation.kind !== "read") return;
  const { partition, requested, records, next, highWatermark, before } = observation;
  const { isCompacted } = partition.topic;
  let expected = requested ?? records[0]?.offset ?? next;
  for (const record of records) {
    // Compaction leaves gaps, but never renumbers or reorders records.
    if (isCompacted ? record.offset < expected : record.offset !== expected) {
      throw new Violation("I20", `${partition.name}: expected offset ${expected}, got ${record.offset}`);
    }
    expected = record.offset + 1;
  }
  if (isCompacted ? next < expected : next !== expected) {
    throw new Violation("I25", `${partition.name}: expected next offset ${expected}, got ${next}`);
  }
  if (next > highWatermark) {
    throw new Violation(
      "I24",
      `${partition.name}: offset ${next - 1} was read although the high watermark is ${highWatermark}`,
    );
  }
  // Use the log start offset known before the fetch. A trim during the fetch can move the returned one past the
  // records.
  if (records.length > 0 && records[0]!.offset < before.logStart) {
    throw new Violation(
      "I26",
      `${partition.name}: offset ${records[0]!.offset} was read although the log starts at ${before.logStart}`,
    );
  }
};
