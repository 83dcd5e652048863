/**
 * A replica's interface to the part of its log in tiered storage. Implemented by `tiered_storage/remote_partition.ts`.
 */
import type { SentinelError } from "../base/errors.ts";
import type { Epoch, Offset, PartitionId, TimestampMs } from "../base/ids.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { OmittedBytes } from "../storage/committed_reader.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { SegmentStorage } from "../storage/segments/segment_storage.ts";
import type { LocalReplica } from "./local_replica.ts";

/**
 * Only the leader loads the remote log. Operations that need the object store fail with `storage_error` if it is
 * unavailable.
 */
export interface RemoteLog {
  /** The start offset of the entire log, or 0 while it is unknown. */
  readonly startOffset: Offset;
  /** Records below this offset need not be kept on local disks. 0 while it is unknown. */
  readonly endOffset: Offset;
  /** The start offset of the local log. */
  readonly localStartOffset: Offset;
  /** Resolves when `startOffset` is known. Returns null if it already is. */
  whenKnown(): Promise<void> | null;
  /** The next four methods work like those of `Replica`, for offsets in the remote log. */
  read(from: Offset, maxBytes: number): Promise<RecordBatch[]>;
  readCommitted(from: Offset, maxBytes: number, counter?: OmittedBytes): Promise<RecordBatch[]>;
  epochAt(offset: Offset): Epoch;
  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null;
  /** The maximum timestamp of the segment that contains `offset`, or null if unknown. Makes no object store request. */
  timestampNear(offset: Offset): TimestampMs | null;
  /** The next two methods cover the entire log, remote and local. */
  batchForTimestamp(timestamp: TimestampMs, from: Offset): Promise<RecordBatch | null>;
  trimBefore(offset: Offset): Promise<void>;
  /** Schedules a retention pass over the remote log. Returns immediately, without waiting for the object store. */
  scheduleRetention(): void;
  close(): void;
}

/** What the partitions of a node need from its object store. */
export interface RemoteStorage {
  readonly createRemoteLog: (local: LocalLog) => RemoteLog;
  /** Copies the backup that the cluster `clusterId` is restoring into an empty log. */
  readonly fillFromBackup: (
    partition: { clusterId: string; topicId: string; partition: PartitionId },
    log: PartitionLog,
  ) => Promise<void>;
  /** The error for all appends while this node may have lost the bucket to another broker, or null. */
  readonly writeRejection: SentinelError | null;
}

/** The part of a tiered partition that is stored on this node. */
export interface LocalLog {
  readonly topicId: string;
  readonly replica: LocalReplica;
  readonly log: PartitionLog;
  readonly storage: SegmentStorage;
}
