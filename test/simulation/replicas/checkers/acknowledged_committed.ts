import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I11, I18: an acknowledged batch is committed at the offset that was returned to its producer. */
export function acknowledgedCommitted(ledger: Ledger): ReplicaChecker {
  return {
    acknowledged({ name }, first, { crc }) {
      const entry = ledger.committed[first];
      if (entry?.baseOffset === first && entry.crc === crc) return;
      const actual = entry === undefined ? "nothing" : "a different batch";
      throw new Violation("I11", `${name} acknowledged a batch at ${first}, where ${actual} is committed`);
    },
  };
}
