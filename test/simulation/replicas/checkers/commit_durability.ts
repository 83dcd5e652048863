import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * Commit durability (I10): a committed record is never truncated, and recovery never treats an uncommitted record as
 * committed.
 */
export function commitDurability(ledger: Ledger): ReplicaChecker {
  return {
    truncates({ name, log, epoch }, offset) {
      // A delayed message from an old leader may truncate records that only a later leader committed, without this
      // replica.
      const isCommitted = [...ledger.committedIn].some(([by, upTo]) => by <= epoch && upTo > offset);
      if (isCommitted && ledger.before(log, offset + 1) === ledger.committed[offset]) {
        throw new Violation("I10", `${name} truncates its log at committed offset ${offset}`);
      }
    },
    recovered({ name }, log) {
      const offset = log.committedOffset;
      if (offset <= ledger.committed.length && ledger.before(log, offset) === ledger.committed[offset - 1]) return;
      throw new Violation("I10", `${name} recovered commit offset ${offset}, beyond the committed log`);
    },
  };
}
