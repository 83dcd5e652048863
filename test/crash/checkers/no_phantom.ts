import type { PartitionChecker } from "./checker.ts";

/** I23: every record was sent, was not rejected, and appears only once. */
export const noPhantom: PartitionChecker = ({ records }, expected) => {
  const violations: string[] = [];
  const seen = new Set<string>();
  for (const { offset, digest } of records) {
    const sent = expected.sent.get(digest);
    if (sent === undefined) violations.push(`I23: the record at offset ${offset} was never sent: ${digest}`);
    else if (sent.isRejected) violations.push(`I23: the record at offset ${offset} was rejected: ${digest}`);
    if (seen.has(digest)) violations.push(`I23: the record at offset ${offset} is duplicated: ${digest}`);
    seen.add(digest);
  }
  return violations;
};
