import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I9: only a leader commits something new: a record of its own epoch that is durable on a majority of its newest
 * voters. An acknowledgement that was true counts even if corruption has destroyed the copy since: no leader can know.
 */
export function majorityCommits(ledger: Ledger): ReplicaChecker {
  return {
    commits({ name, log, epoch, voters, leads, rule }, offset) {
      if (offset <= ledger.committed.length) return;
      const entry = ledger.before(log, offset);
      if ((rule !== null && !leads) || entry?.epoch !== epoch) {
        throw new Violation("I9", `${name} commits up to ${offset}, where it has not appended in epoch ${epoch}`);
      }
      const copies = voters.filter((voter) => ledger.wasDurableOn(voter, entry)).length;
      if (2 * copies > voters.length) return;
      throw new Violation("I9", `${name} commits up to ${offset}, which ${copies} of ${voters.length} voters have`);
    },
  };
}
