import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I5, state machine safety: no two replicas commit different records at one offset. */
export function sameCommits(ledger: Ledger): ReplicaChecker {
  return {
    commits({ name, log }, offset) {
      const both = Math.min(offset, ledger.committed.length);
      if (ledger.before(log, both) === ledger.committed[both - 1]) return;
      throw new Violation("I5", `${name} commits another record before ${both} than others did`);
    },
  };
}
