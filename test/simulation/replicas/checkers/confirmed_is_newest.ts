import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I15, linearizable reads: a leader that was confirmed knows all that was committed before it was asked. */
export function confirmedIsNewest(): ReplicaChecker {
  return {
    confirmed({ name, log: { committedOffset } }, committedBefore) {
      if (committedOffset >= committedBefore) return;
      throw new Violation(
        "I15",
        `${name} says that the log ends at ${committedOffset}, after ${committedBefore} was committed`,
      );
    },
  };
}
