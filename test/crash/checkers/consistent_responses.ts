import type { PartitionChecker } from "./checker.ts";

/** I42: lookups and reported offsets agree with the records. */
export const consistentResponses: PartitionChecker = ({ contradictions }) =>
  contradictions.map((text) => `I42: ${text}`);
