import type { Epoch } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** Leader completeness (I4): a leader has every record that was committed in earlier epochs. */
export function leaderCompleteness(ledger: Ledger): ReplicaChecker {
  const seen = new Set<Epoch>();
  return {
    stepped({ isElectedLeader, epoch, name, log }) {
      if (!isElectedLeader || seen.has(epoch)) return;
      seen.add(epoch);
      for (const [earlier, offset] of ledger.committedIn) {
        if (earlier >= epoch || ledger.before(log, offset) === ledger.committed[offset - 1]) continue;
        throw new Violation("I4", `${name} leads epoch ${epoch} but lacks records committed up to ${offset}`);
      }
    },
  };
}
