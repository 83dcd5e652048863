import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I10: nothing that is committed anywhere is cut, and a start takes nothing for committed that is not. */
export function committedStays(ledger: Ledger): ReplicaChecker {
  return {
    truncates({ name, log, epoch }, offset) {
      // A late message of an old leader may cut what only a later one has committed, without this replica.
      const isCommitted = [...ledger.committedIn].some(([by, upTo]) => by <= epoch && upTo > offset);
      if (isCommitted && ledger.before(log, offset + 1) === ledger.committed[offset]) {
        throw new Violation("I10", `${name} cuts its log at ${offset}, which is committed`);
      }
    },
    recovered({ name }, log) {
      const offset = log.committedOffset;
      if (offset <= ledger.committed.length && ledger.before(log, offset) === ledger.committed[offset - 1]) return;
      throw new Violation("I10", `${name} has a checkpoint at ${offset}, above what is committed`);
    },
  };
}
