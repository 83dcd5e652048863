import type { RecordBatch } from "../../../../src/records/record_batch.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";
import { type Ledger, recordsIn } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I3, log matching: two logs with the same epoch at an offset have the same records up to there. Compaction may have
 * removed some.
 */
export function logMatching(ledger: Ledger): ReplicaChecker {
  const check = (name: string, log: PartitionLog, batch: RecordBatch): void => {
    const { baseOffset, leaderEpoch } = batch;
    const entry = ledger.at(leaderEpoch, baseOffset);
    const place = `${name} has a batch of epoch ${leaderEpoch} at ${baseOffset}`;
    if (entry === undefined) throw new Violation("I3", `${place}, which nobody has appended`);
    if (ledger.before(log, entry.baseOffset) !== entry.before) {
      throw new Violation("I3", `${place}, behind another one than its leader had`);
    }
    if (batch.crc === entry.crc) return;
    for (const { offset, key, value } of recordsIn(batch)) {
      const original = entry.records[offset - entry.baseOffset];
      if (original?.key !== key || original.value !== value) throw new Violation("I3", `${place}, with other records`);
    }
  };
  return {
    copied: ({ name, log }, batch) => check(name, log, batch),
    audited: ({ name }, log, batches) => batches.forEach((batch) => check(name, log, batch)),
  };
}
