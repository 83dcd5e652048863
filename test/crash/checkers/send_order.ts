import type { PartitionChecker } from "./checker.ts";

/** I22: the records of one connection are stored in the order in which they were sent. */
export const sendOrder: PartitionChecker = ({ records }, expected) => {
  const last = new Map<string, number>();
  const violations: string[] = [];
  for (const { offset, digest } of records) {
    const sent = expected.sent.get(digest);
    if (sent === undefined) continue;
    if (sent.order < (last.get(sent.connection) ?? -1)) {
      violations.push(`I22: the record at offset ${offset} was sent before the record that precedes it: ${digest}`);
    }
    last.set(sent.connection, sent.order);
  }
  return violations;
};
