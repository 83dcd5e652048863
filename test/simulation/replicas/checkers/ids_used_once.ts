import { Violation } from "../../observation.ts";
import { nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I14: no id stands for two replicas. What a lost one has answered must not count for an empty one. */
export function idsUsedOnce(): ReplicaChecker {
  const names = new Set<string>();
  return {
    made(id) {
      if (names.has(nameOf(id))) throw new Violation("I14", `there was a replica ${nameOf(id)} before`);
      names.add(nameOf(id));
    },
  };
}
