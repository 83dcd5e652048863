import { Violation } from "../../observation.ts";
import { entriesUpTo, type Ledger, recordsIn } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I17, I20, I28: a replica lacks no record from its start on. If it is compacted, each key has the value that it has in
 * the leaders' log: above all, what was deleted stays deleted.
 */
export function sameContent(ledger: Ledger): ReplicaChecker {
  return {
    audited({ name }, log, batches) {
      const there = batches.flatMap(recordsIn).filter(({ offset }) => offset >= log.startOffset);
      const due = entriesUpTo(ledger.before(log, log.endOffset))
        .flatMap(({ baseOffset, records }) => records.map((record, at) => ({ ...record, offset: baseOffset + at })))
        .filter(({ offset }) => offset >= ledger.trimAsked && offset < log.endOffset);
      if (!ledger.isCompacted) {
        const offsets = new Set(there.map(({ offset }) => offset));
        const missing = due.find(({ offset }) => !offsets.has(offset));
        if (missing !== undefined) throw new Violation("I17", `${name} lacks the record at ${missing.offset}`);
      }
      // One that catches up lacks what later records have replaced.
      if (log.endOffset !== ledger.committed.length) return;
      const values = new Map(
        there.filter(({ offset }) => offset >= ledger.trimAsked).map(({ key, value }) => [key, value]),
      );
      for (const [key, value] of new Map(due.map(({ key, value }) => [key, value]))) {
        if ((values.get(key) ?? null) === value) continue;
        throw new Violation("I28", `${name} has ${values.get(key)} for ${key}, and not ${value}`);
      }
    },
  };
}
