import type { Expectation, ExpectedPartition } from "../expectation.ts";
import type { Observed, ObservedPartition } from "../observed.ts";

/** Returns a description of each violation in one partition. */
export type PartitionChecker = (observed: ObservedPartition, expected: ExpectedPartition) => string[];

/** Returns a description of each violation in the entire observed state. */
export type ObservedChecker = (observed: Observed, expectation: Expectation) => string[];
