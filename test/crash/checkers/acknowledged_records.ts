import type { ExpectedPartition } from "../expectation.ts";
import { keyOfDigest } from "../ledger.ts";
import type { PartitionChecker } from "./checker.ts";

/**
 * I18, I19, I28, I43: every record that was acknowledged or fetched is unchanged at its offset, unless compaction
 * superseded it.
 */
export const acknowledgedRecords: PartitionChecker = (observed, expected) => {
  const violations: string[] = [];
  const found = new Map(observed.records.map((record) => [record.offset, record.digest]));
  const unreadableFrom = observed.error === null
    ? Infinity
    : (observed.records.at(-1)?.offset ?? observed.start - 1) + 1;
  const newest = newestByKey(expected);
  for (const [offset, digest] of expected.promised) {
    if (offset < observed.start) continue;
    const actual = found.get(offset);
    if (actual === undefined) {
      if (offset >= unreadableFrom || mayBeCompacted(offset, digest, expected, newest)) continue;
      const why = expected.compactedUpTo > 0 ? "nothing supersedes it" : `the log ends at ${observed.end}`;
      violations.push(`I18: offset ${offset} was acknowledged but is missing, and ${why}`);
    } else if (actual !== digest) {
      violations.push(`I19: offset ${offset} was acknowledged as ${digest} but contains ${actual}`);
    }
  }
  return violations;
};

/** Returns the offset of the latest record of each key in the range that may have been compacted. */
function newestByKey({ promised, compactedUpTo }: ExpectedPartition): Map<string, number> {
  const newest = new Map<string, number>();
  for (const [offset, digest] of promised) {
    if (offset >= compactedUpTo) continue;
    const { key } = keyOfDigest(digest);
    newest.set(key, Math.max(offset, newest.get(key) ?? -1));
  }
  return newest;
}

function mayBeCompacted(
  offset: number,
  digest: string,
  { compactedUpTo, tombstonesUpTo }: ExpectedPartition,
  newest: ReadonlyMap<string, number>,
): boolean {
  if (offset >= compactedUpTo) return false;
  const { key, isTombstone } = keyOfDigest(digest);
  return newest.get(key)! > offset || (isTombstone && offset < tombstonesUpTo);
}
