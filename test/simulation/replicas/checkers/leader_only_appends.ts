import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I2: a leader never takes back or replaces what it has appended, since others may have it. */
export function leaderOnlyAppends(ledger: Ledger): ReplicaChecker {
  return {
    truncates({ leads, name }, offset) {
      if (leads) throw new Violation("I2", `${name} leads, and cuts its log at ${offset}`);
    },
    proposes({ rule, name }, { epoch, baseOffset }) {
      if (rule === null || ledger.at(epoch, baseOffset) === undefined) return;
      throw new Violation("I2", `${name} appends at ${baseOffset} for the second time in epoch ${epoch}`);
    },
  };
}
