import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";

/**
 * Equal logs (I5): the replicas of a partition never differ below the commit offset. Reads every committed batch of
 * every log. Skips batches with missing records, which stand in for offsets that were trimmed before the replica could
 * fetch them. Also skips batches with a delete horizon, which each replica's compaction takes from its own clock.
 */
export async function assertEqualLogs(group: string, logs: ReadonlyMap<string, PartitionLog>): Promise<void> {
  const seen = new Map<number, { readonly host: string; readonly batch: string }>();
  for (const [host, log] of logs) {
    for (let next = log.startOffset; next < log.committedOffset;) {
      const batches = await log.read(next, { maxBytes: 100_000, upTo: log.committedOffset });
      if (batches.length === 0) break;
      next = batches.at(-1)!.endOffset;
      for (const { baseOffset, endOffset, recordCount, leaderEpoch, crc, deleteHorizonMs } of batches) {
        if (recordCount < endOffset - baseOffset || deleteHorizonMs !== null) continue;
        const batch = `epoch ${leaderEpoch}, checksum ${crc}`;
        const other = seen.get(baseOffset) ?? { host, batch };
        seen.set(baseOffset, other);
        if (other.batch === batch) continue;
        throw new Violation("I5", `${group} at ${baseOffset}: ${host} has ${batch}, ${other.host} has ${other.batch}`);
      }
    }
  }
}
