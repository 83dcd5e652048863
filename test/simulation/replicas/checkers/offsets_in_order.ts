import type { Offset } from "../../../../src/base/ids.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I8: durable ≤ written ≤ end, start ≤ committed ≤ end, and what is committed does not fall while a process lives,
 * unless its log begins anew.
 */
export function offsetsInOrder(): ReplicaChecker {
  const seen = new Map<PartitionLog, { readonly committed: Offset; readonly resets: number }>();
  return {
    stepped({ name, log }) {
      const { startOffset: start, committedOffset: committed, durableOffset, writtenOffset, endOffset, resets } = log;
      // A log that has failed drops what it could not write, also where others have committed it.
      const isInOrder = durableOffset <= writtenOffset && writtenOffset <= endOffset && start <= committed &&
        (committed <= endOffset || log.failure !== null);
      if (!isInOrder) {
        const offsets = JSON.stringify({ start, committed, durableOffset, writtenOffset, endOffset });
        throw new Violation("I8", `${name} has ${offsets}`);
      }
      const before = seen.get(log);
      if (before?.resets === resets && committed < before.committed) {
        throw new Violation("I8", `${name} had committed up to ${before.committed}, and now up to ${committed}`);
      }
      if (before?.committed !== committed || before.resets !== resets) seen.set(log, { committed, resets });
    },
  };
}
