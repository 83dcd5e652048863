import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * Linearizable reads (I15): a leader confirmed by a quorum knows everything that was committed before the confirmation
 * was requested.
 */
export function confirmedIsNewest(): ReplicaChecker {
  return {
    confirmed({ name, log: { committedOffset } }, committedBefore) {
      if (committedOffset >= committedBefore) return;
      throw new Violation(
        "I15",
        `${name} reports commit offset ${committedOffset}, but ${committedBefore} was already committed`,
      );
    },
  };
}
