import type { PartitionChecker } from "./checker.ts";

/**
 * I26: the log start offset is one that a trim or retention requested, and is never below one that was reported to a
 * client.
 */
export const logStart: PartitionChecker = ({ start, error }, expected) => {
  if (error !== null) return [];
  if (start < expected.startMin) {
    return [`I26: the log starts at ${start}, below the reported start offset ${expected.startMin}`];
  }
  if (expected.starts.has(start) || start <= expected.startLimit) return [];
  return [`I26: the log starts at ${start}, which was never requested`];
};
