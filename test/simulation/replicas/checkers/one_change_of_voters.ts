import { isSameReplica } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";
import { type Ledger, nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I14: the voter set changes by one voter at a time, unless it has a single voter. A change requires that the previous
 * change is committed, and that the leader has committed a record in its own epoch.
 */
export function oneChangeOfVoters(ledger: Ledger): ReplicaChecker {
  return {
    proposes({ name, log, voters }, { voters: next, epoch }) {
      if (next === null) return;
      const change = `${name} changes the voters from ${voters.map(nameOf)} to ${next.map(nameOf)}`;
      const kept = next.filter((voter) => voters.some((old) => isSameReplica(old, voter))).length;
      if (voters.length > 1 && voters.length + next.length - 2 * kept > 1) throw new Violation("I14", change);
      if ((log.epochs.voterSets.at(-1)?.endOffset ?? 0) > log.committedOffset) {
        throw new Violation("I14", `${change} before the previous change is committed`);
      }
      if (ledger.before(log, log.committedOffset)?.epoch !== epoch) {
        throw new Violation("I14", `${change} before a commit in epoch ${epoch}`);
      }
    },
  };
}
