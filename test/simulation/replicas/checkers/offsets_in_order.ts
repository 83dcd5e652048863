import type { Offset } from "../../../../src/base/ids.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I8: durable ≤ written ≤ end, and start ≤ committed ≤ end. Within one process, the commit offset decreases only when
 * the log is reset.
 */
export function offsetsInOrder(): ReplicaChecker {
  const seen = new Map<PartitionLog, { readonly committed: Offset; readonly resets: number }>();
  return {
    stepped({ name, log }) {
      const { startOffset: start, committedOffset: committed, durableOffset, writtenOffset, endOffset, resets } = log;
      // A failed log drops the records that it could not write, even if other replicas have committed them.
      const isInOrder = durableOffset <= writtenOffset && writtenOffset <= endOffset && start <= committed &&
        (committed <= endOffset || log.failure !== null);
      if (!isInOrder) {
        const offsets = JSON.stringify({ start, committed, durableOffset, writtenOffset, endOffset });
        throw new Violation("I8", `${name} has ${offsets}`);
      }
      const before = seen.get(log);
      if (before?.resets === resets && committed < before.committed) {
        throw new Violation("I8", `the commit offset of ${name} decreased from ${before.committed} to ${committed}`);
      }
      if (before?.committed !== committed || before.resets !== resets) seen.set(log, { committed, resets });
    },
  };
}
