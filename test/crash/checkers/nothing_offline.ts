import type { PartitionChecker } from "./checker.ts";

/** I44: a crash is never mistaken for corruption. */
export const nothingOffline: PartitionChecker = ({ error }) => (error === null ? [] : [`I44: ${error}`]);
