import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I11, I18: a batch that is acknowledged is committed, at the offset that its producer is told. */
export function acknowledgedCommitted(ledger: Ledger): ReplicaChecker {
  return {
    acknowledged({ name }, first, { crc }) {
      const entry = ledger.committed[first];
      if (entry?.baseOffset === first && entry.crc === crc) return;
      const what = entry === undefined ? "nothing" : "another one";
      throw new Violation("I11", `${name} acknowledges a batch at ${first}, where ${what} is committed`);
    },
  };
}
