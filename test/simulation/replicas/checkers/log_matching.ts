import type { RecordBatch } from "../../../../src/records/record_batch.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";
import { type Ledger, recordsIn } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * Log matching (I3): two logs with the same epoch at an offset are identical up to that offset, except for records
 * removed by compaction.
 */
export function logMatching(ledger: Ledger): ReplicaChecker {
  const check = (name: string, log: PartitionLog, batch: RecordBatch): void => {
    const { baseOffset, leaderEpoch } = batch;
    const entry = ledger.at(leaderEpoch, baseOffset);
    const context = `${name} has a batch of epoch ${leaderEpoch} at ${baseOffset}`;
    if (entry === undefined) throw new Violation("I3", `${context} that no leader appended`);
    if (ledger.before(log, entry.baseOffset) !== entry.before) {
      throw new Violation("I3", `${context} whose predecessor differs from the leader's`);
    }
    if (batch.crc === entry.crc) return;
    for (const { offset, key, value } of recordsIn(batch)) {
      const original = entry.records[offset - entry.baseOffset];
      if (original?.key !== key || original.value !== value) {
        throw new Violation("I3", `${context} whose records differ from the leader's`);
      }
    }
  };
  return {
    copied: ({ name, log }, batch) => check(name, log, batch),
    audited: ({ name }, log, batches) => batches.forEach((batch) => check(name, log, batch)),
  };
}
