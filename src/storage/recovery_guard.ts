import type { RecordBatch } from "../records/record_batch.ts";

/**
 * Lets replication supervise the recovery of a log's tail. Above the recovery point, storage cannot tell a torn write
 * from corruption of records that were synced and acknowledged, so a replica must assume the latter.
 */
export interface RecoveryGuard {
  /**
   * Whether other replicas have the log. Then a corrupt leader epoch checkpoint or producer snapshot fails the recovery,
   * and the replica is rebuilt. A sole replica reconstructs them from its segments, which may be incomplete.
   */
  readonly hasPeers?: boolean;
  /**
   * Called before recovery truncates the tail, and when the recovery point is lost. Recovery waits for it, because the
   * truncation destroys the evidence. If it fails, recovery fails and nothing is truncated.
   */
  onSuspectedLoss(): Promise<void>;
  /**
   * Whether this batch can be the first of its leader epoch. The batch checksum does not cover the epoch, and a corrupt
   * epoch would make a stale log win elections. If false, recovery truncates the log at this batch.
   */
  mayStartEpoch?(batch: RecordBatch): boolean;
}
