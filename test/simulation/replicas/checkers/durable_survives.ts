import { Violation } from "../../observation.ts";
import { type Ledger, nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I43: every record below `durableOffset` survives any crash. Only injected corruption may remove it, and then the
 * replica must have detected the loss.
 */
export function durableSurvives(ledger: Ledger): ReplicaChecker {
  const rolledBack = new Set<string>();
  return {
    rolledBack: (id) => void rolledBack.add(nameOf(id)),
    recovered({ id, name, log: before }, log, isSuspect) {
      if (rolledBack.delete(name) || (isSuspect && ledger.isLossy(id.node))) return;
      const offset = before.durableOffset;
      if (log.endOffset >= offset && ledger.before(log, offset) === ledger.before(before, offset)) return;
      throw new Violation(
        "I43",
        `${name} was durable up to ${offset}, but recovered a different log that ends at ${log.endOffset}`,
      );
    },
  };
}
