import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** State machine safety (I5): no two replicas commit different records at the same offset. */
export function sameCommits(ledger: Ledger): ReplicaChecker {
  return {
    commits({ name, log }, offset) {
      const both = Math.min(offset, ledger.committed.length);
      if (ledger.before(log, both) === ledger.committed[both - 1]) return;
      throw new Violation("I5", `${name} commits a different record before offset ${both} than other replicas`);
    },
  };
}
