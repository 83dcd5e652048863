/** What a replica asks of the part of its log that lies in a bucket. `bucket/partition_past.ts` does it. */
import type { Epoch, Offset, TimestampMs } from "../base/ids.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { SegmentStorage } from "../storage/segments/segment_storage.ts";
import type { LocalReplica } from "./local_replica.ts";

/** Only a leader knows its past. What needs the bucket fails with `storage_error` when it does not answer. */
export interface RemoteLog {
  /** Where the whole log begins; 0 while that is not known. */
  readonly startOffset: Offset;
  /** The disks need nothing below it; 0 while that is not known. */
  readonly endOffset: Offset;
  /** Where the part on the disk begins. */
  readonly localStartOffset: Offset;
  /** Resolves when `startOffset` is known; null: it is. */
  whenKnown(): Promise<void> | null;
  /** These are `Replica`'s, for what is in the bucket. */
  read(from: Offset, maxBytes: number): Promise<RecordBatch[]>;
  epochAt(offset: Offset): Epoch;
  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null;
  /** The newest time in the segment that has `offset`, without a request; null: not known. */
  timestampNear(offset: Offset): TimestampMs | null;
  /** These two are about the whole log. */
  batchForTimestamp(timestamp: TimestampMs, from: Offset): Promise<RecordBatch | null>;
  trimBefore(offset: Offset): Promise<void>;
  /** Has retention applied soon. Nobody waits for the bucket. */
  requestRetention(): void;
  close(): void;
}

/** A partition's part on this node. */
export interface LocalLog {
  readonly topicId: string;
  readonly replica: LocalReplica;
  readonly log: PartitionLog;
  readonly storage: SegmentStorage;
}
