import { Violation } from "../../observation.ts";
import type { Ledger } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I24: the visible high watermark of a leader follows its last committed record, even if compaction has removed that
 * record, or is the log start offset. It never decreases for a client that does not return to an older epoch.
 */
export function visibleEnd(ledger: Ledger): ReplicaChecker {
  let exposed = { epoch: 0, offset: 0 };
  return {
    stepped({ name, isClosed }, served) {
      if (isClosed || !served.isLeader || served.epoch < exposed.epoch) return;
      const { epoch, startOffset, highWatermark, visibleHighWatermark: offset } = served;
      if (offset < exposed.offset) {
        throw new Violation("I24", `${name} reports the visible end ${offset}, after ${exposed.offset} was reported`);
      }
      exposed = { epoch, offset };
      let expected = highWatermark;
      while (expected > startOffset && ledger.committed[expected - 1]!.records.length === 0) expected -= 1;
      if (offset !== expected) {
        throw new Violation("I24", `${name} reports the visible end ${offset}, but its records end at ${expected}`);
      }
    },
  };
}
