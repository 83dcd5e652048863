import { Violation } from "../../observation.ts";
import { entriesUpTo, type Ledger, recordsIn } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I17, I20, I28: a replica has every record from its log start offset on. In a compacted log, each key has the same
 * value as in the leaders' log. In particular, deleted keys stay deleted.
 */
export function sameContent(ledger: Ledger): ReplicaChecker {
  return {
    audited({ name }, log, batches) {
      const stored = batches.flatMap(recordsIn).filter(({ offset }) => offset >= log.startOffset);
      const expected = entriesUpTo(ledger.before(log, log.endOffset))
        .flatMap(({ baseOffset, records }) => records.map((record, at) => ({ ...record, offset: baseOffset + at })))
        .filter(({ offset }) => offset >= ledger.trimRequested && offset < log.endOffset);
      if (!ledger.isCompacted) {
        const offsets = new Set(stored.map(({ offset }) => offset));
        const missing = expected.find(({ offset }) => !offsets.has(offset));
        if (missing !== undefined) throw new Violation("I17", `${name} lacks the record at ${missing.offset}`);
      }
      // A replica that is catching up may lack records that later records have superseded.
      if (log.endOffset !== ledger.committed.length) return;
      const values = new Map(
        stored.filter(({ offset }) => offset >= ledger.trimRequested).map(({ key, value }) => [key, value]),
      );
      for (const [key, value] of new Map(expected.map(({ key, value }) => [key, value]))) {
        if ((values.get(key) ?? null) === value) continue;
        throw new Violation("I28", `${name} has ${values.get(key)} for ${key}, expected ${value}`);
      }
    },
  };
}
