import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I26: the log start offset never advances beyond the highest requested trim. */
export function logStartOffset(ledger: Ledger): ReplicaChecker {
  return {
    stepped({ name }, { startOffset }) {
      if (startOffset <= ledger.trimRequested) return;
      throw new Violation(
        "I26",
        `${name} starts at ${startOffset}, but the highest requested trim is ${ledger.trimRequested}`,
      );
    },
  };
}
