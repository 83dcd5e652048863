import type { Epoch } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";
import { nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I6: a replica persists its epoch before sending it in a message, and the epoch never decreases, even across a crash.
 */
export function epochStored(): ReplicaChecker {
  const stored = new Map<string, Epoch>();
  return {
    rolledBack: (id) => void stored.delete(nameOf(id)),
    promised(from, _to, message, durable) {
      const name = nameOf(from);
      const epoch = durable?.epoch ?? -1;
      if (epoch < (stored.get(name) ?? 0)) {
        throw new Violation("I6", `the stored epoch of ${name} decreased to ${epoch}`);
      }
      stored.set(name, Math.max(message.epoch, stored.get(name) ?? 0));
      if (message.epoch <= epoch) return;
      throw new Violation("I6", `${name} sent ${message.kind} in epoch ${message.epoch}, but stored ${epoch}`);
    },
  };
}
