import type { PartitionChecker } from "./checker.ts";

/** I20: offsets are contiguous from the log start to the log end, except in the compacted range, where they ascend. */
export const denseOffsets: PartitionChecker = ({ start, end, records, error }, { compactedUpTo }) => {
  if (compactedUpTo > 0) return gapsAboveCompacted(records, start, end, compactedUpTo);
  const wrong = records.findIndex((record, index) => record.offset !== start + index);
  if (wrong >= 0) return [`I20: offset ${records[wrong]!.offset}, expected ${start + wrong}`];
  if (error === null && start + records.length !== end) {
    return [`I20: ${records.length} records from offset ${start}, but the log ends at ${end}`];
  }
  return [];
};

/** I28: records are never renumbered or reordered, and only compaction creates gaps. */
function gapsAboveCompacted(
  records: readonly { readonly offset: number }[],
  start: number,
  end: number,
  compactedUpTo: number,
): string[] {
  let before = start - 1;
  for (const { offset } of records) {
    if (offset <= before) return [`I28: offset ${offset} after ${before}`];
    if (offset > before + 1 && before + 1 >= compactedUpTo) return [`I20: offset ${offset}, expected ${before + 1}`];
    before = offset;
  }
  return before >= end ? [`I20: offset ${before} in a log that ends at ${end}`] : [];
}
