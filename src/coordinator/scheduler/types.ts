/** The scheduler's requests and responses. They cross the peer wire. */
import type { Owner } from "../../base/fair_share.ts";
import type { Offset, PartitionId, TimestampMs } from "../../base/ids.ts";
import type { DedupId } from "../../partitions/dedup/types.ts";
import type { RecordInput } from "../../records/record.ts";

export interface RecordToSchedule {
  readonly record: RecordInput;
  readonly partition: PartitionId | null;
  readonly dueMs: TimestampMs;
  /** The first record with this id wins. The id also gives the record a batch of its own, so it can be read alone. */
  readonly id: DedupId;
  /** Whether the client chose the id, which then also applies for as long as the record is pending. */
  readonly hasDedupId: boolean;
}

export interface ScheduleRequest {
  readonly topicId: string;
  /** See `ScheduledRecord`. */
  readonly owner: string;
  readonly account: Owner;
  readonly records: readonly RecordToSchedule[];
}

export interface ScheduleAck {
  /** The record's offset in `__scheduled`, which is its id for clients. */
  readonly offset: Offset;
  /** For a duplicate whose original is no longer pending, the current time. */
  readonly dueMs: TimestampMs;
  readonly isDuplicate: boolean;
}

export interface PendingRecord {
  readonly offset: Offset;
  readonly dueMs: TimestampMs;
  readonly partition: PartitionId | null;
  readonly record: RecordInput;
}

export interface PendingPage {
  /** In the order in which they were scheduled. */
  readonly records: readonly PendingRecord[];
  /** The number of pending records of the topic. */
  readonly total: number;
  readonly hasMore: boolean;
}
