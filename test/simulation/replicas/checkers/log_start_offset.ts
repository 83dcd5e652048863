import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I26: a log begins later only as far as somebody has asked for. */
export function startByTrims(ledger: Ledger): ReplicaChecker {
  return {
    stepped({ name }, { startOffset }) {
      if (startOffset <= ledger.trimAsked) return;
      throw new Violation("I26", `${name} begins at ${startOffset}, and nobody trimmed beyond ${ledger.trimAsked}`);
    },
  };
}
