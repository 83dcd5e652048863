import { Violation } from "../../observation.ts";
import { type Ledger, recordsIn } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I19, I23, I24: reads return only committed records. */
export function readsCommitted(ledger: Ledger): ReplicaChecker {
  return {
    read({ name }, batches) {
      for (const { offset, value } of batches.flatMap(recordsIn)) {
        const entry = ledger.committed[offset];
        if (entry?.records[offset - entry.baseOffset]?.value === value) continue;
        throw new Violation("I24", `${name} returned uncommitted record ${value} at ${offset}`);
      }
    },
  };
}
