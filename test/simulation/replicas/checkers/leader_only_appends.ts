import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * Leader append-only (I2): a leader never truncates or overwrites its own records, because followers may already have
 * them.
 */
export function leaderOnlyAppends(ledger: Ledger): ReplicaChecker {
  return {
    truncates({ isElectedLeader, name }, offset) {
      if (isElectedLeader) throw new Violation("I2", `leader ${name} truncates its log at ${offset}`);
    },
    proposes({ commitPolicy, name }, { epoch, baseOffset }) {
      if (commitPolicy === null || ledger.at(epoch, baseOffset) === undefined) return;
      throw new Violation("I2", `${name} appends at ${baseOffset} for the second time in epoch ${epoch}`);
    },
  };
}
