import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I9: only a leader advances the committed log, and only to a record of its own epoch that is durable on a majority of
 * its newest voter set. An acknowledgement counts even if corruption later destroyed that copy, because the leader
 * cannot know this.
 */
export function majorityCommits(ledger: Ledger): ReplicaChecker {
  return {
    commits({ name, log, epoch, voters, isElectedLeader, commitPolicy }, offset) {
      if (offset <= ledger.committed.length) return;
      const entry = ledger.before(log, offset);
      if ((commitPolicy !== null && !isElectedLeader) || entry?.epoch !== epoch) {
        throw new Violation("I9", `${name} commits up to ${offset}, which it did not append in epoch ${epoch}`);
      }
      const copies = voters.filter((voter) => ledger.wasDurableOn(voter, entry)).length;
      if (2 * copies > voters.length) return;
      throw new Violation(
        "I9",
        `${name} commits up to ${offset}, which only ${copies} of ${voters.length} voters have`,
      );
    },
  };
}
