import { isSameReplica } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";
import { type Ledger, nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I14: voters change by one at a time (or from a single one), when the last change is committed, and after a commit in
 * the leader's own epoch.
 */
export function oneChangeOfVoters(ledger: Ledger): ReplicaChecker {
  return {
    proposes({ name, log, voters }, { voters: next, epoch }) {
      if (next === null) return;
      const change = `${name} goes from voters ${voters.map(nameOf)} to ${next.map(nameOf)}`;
      const kept = next.filter((voter) => voters.some((old) => isSameReplica(old, voter))).length;
      if (voters.length > 1 && voters.length + next.length - 2 * kept > 1) throw new Violation("I14", change);
      if ((log.epochs.voterSets.at(-1)?.endOffset ?? 0) > log.committedOffset) {
        throw new Violation("I14", `${change} before the last change is committed`);
      }
      if (ledger.before(log, log.committedOffset)?.epoch !== epoch) {
        throw new Violation("I14", `${change} before a commit in epoch ${epoch}`);
      }
    },
  };
}
