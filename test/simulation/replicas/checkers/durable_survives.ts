import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I43: what is below `durableOffset` is in the log that any crash of that moment leaves. */
export function durableSurvives(ledger: Ledger): ReplicaChecker {
  return {
    recovered({ name, log: before }, log) {
      const offset = before.durableOffset;
      if (log.endOffset >= offset && ledger.before(log, offset) === ledger.before(before, offset)) return;
      throw new Violation(
        "I43",
        `${name} was durable up to ${offset}, and a start finds another log, up to ${log.endOffset}`,
      );
    },
  };
}
