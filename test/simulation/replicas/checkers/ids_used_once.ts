import { Violation } from "../../observation.ts";
import { nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I14: a replica id is never reused. Otherwise the replies of a lost replica would count for its empty replacement. */
export function idsUsedOnce(): ReplicaChecker {
  const names = new Set<string>();
  return {
    created(id) {
      if (names.has(nameOf(id))) throw new Violation("I14", `replica id ${nameOf(id)} was reused`);
      names.add(nameOf(id));
    },
  };
}
