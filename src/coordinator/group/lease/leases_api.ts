/** The queue API used by the protocol handlers. A group has either lease workers or members, never both at once. */
import type { Pending } from "../../../base/async.ts";
import type { Offset, TimestampMs } from "../../../base/ids.ts";
import type { ReadMemory } from "../../../partitions/types.ts";
import type { StoredRecord } from "../../../records/record.ts";
import type { Identity } from "../../../security/identity.ts";
import type { TopicPartition } from "../types.ts";
import type { Ordering, QueueSettings } from "./queue_settings.ts";
import type { ChangeOutcome, LeaseChange, LeaseMode } from "./types.ts";

export interface AcquireRequest {
  readonly topics: readonly string[];
  readonly recordsMax: number;
  /** The limit on key, value and header bytes. The first record is returned even if it is larger. */
  readonly bytesMax: number;
  /** How long to wait for a first record. */
  readonly waitMs: number;
  readonly memory?: ReadMemory;
  /** Overrides the group's visibility timeout. */
  readonly leaseMs?: number | undefined;
  /** Limits the records of each lease. */
  readonly leaseRecordsMax?: number | undefined;
  /** Limits the leases of the response. */
  readonly leasesMax?: number | undefined;
  /** Skips the records that have already used an attempt. */
  readonly isFirstAttemptOnly?: boolean | undefined;
  /** From before groups had settings. A group with settings rejects values that differ from its own. */
  readonly mode?: LeaseMode | undefined;
  readonly attemptsMax?: number | null | undefined;
  /**
   * Becomes the owner of a group without settings. The dispatcher fills it in. Null leaves the owner unchanged, and the
   * default is the administrator.
   */
  readonly caller?: Identity | null;
  /** Set by the dispatcher: the name that a new group is charged to. See `GroupShares`. */
  readonly owner?: string;
}

export interface AcquiredLease extends TopicPartition {
  /** The token that the worker presents to acknowledge, release or extend the lease. */
  readonly token: string;
  /** For redriven records, `topic` is the dead-letter topic and this is the topic that they came from. */
  readonly sourceTopic?: string;
  readonly attempt: number;
  readonly expiresMs: TimestampMs;
  readonly leaseMs: number;
  readonly ordering: Ordering;
  readonly records: readonly StoredRecord[];
}

/** A long poll that the caller can cancel. */
export type PendingLeases = Pending<readonly AcquiredLease[]>;

export interface LeasesApi {
  /**
   * Acquires leases. The result is empty if no records arrive within `waitMs`, which includes while the topics do not
   * exist or the queue is paused. Fails with `inconsistent_group_protocol` if the group has members or the request
   * contradicts its settings, and with `overloaded` if the owner has too many unfinished records.
   */
  acquire(groupId: string, request: AcquireRequest): PendingLeases;
  /** Resolves once the changes are durable, with one result each. */
  change(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]>;
}

/** The number of jobs in each state. */
export interface QueueDepth {
  /** Includes jobs that wait for their turn in the order, and offset gaps that no poll has passed yet. */
  readonly ready: number;
  readonly inFlight: number;
  readonly delayed: number;
  /** Dead letters that were neither redriven nor purged. */
  readonly dead: number;
}

export interface TopicDepth extends QueueDepth {
  readonly topic: string;
  /** Unfinished offsets that were deleted from the log. */
  readonly expired: number;
  /** The age of the oldest ready job, 0 if there is none, or null if unknown. */
  readonly oldestReadyMs: number | null;
  /** The offset of the first dead letter that was neither redriven nor purged. Absent without a dead-letter topic. */
  readonly deadLettersFrom?: Offset;
}

/** Records by the outcome of their delivery, since this node became the group's coordinator. */
export interface DeliveryCounts {
  acked: number;
  nacked: number;
  released: number;
  deadLettered: number;
}

export interface QueueStatus {
  readonly groupId: string;
  readonly settings: QueueSettings | null;
  /** The name of the owner, or null if it is anonymous or unknown. */
  readonly owner: string | null;
  readonly isPaused: boolean;
  readonly topics: readonly TopicDepth[];
  readonly deliveries: Readonly<DeliveryCounts>;
  /** Why jobs are not making progress, as sentences for an operator, or null. */
  readonly problem: string | null;
}

export interface DeadLetterQuery {
  readonly topic: string;
  /** An offset in the dead-letter topic. */
  readonly from: Offset;
  readonly recordsMax: number;
}

export interface DeadLetterPage {
  /** The name of the dead-letter topic. */
  readonly topic: string;
  readonly records: readonly StoredRecord[];
  /** Where the next page starts, and the end of the dead-letter topic. */
  readonly next: Offset;
  readonly end: Offset;
}

/** Selects the dead letters of a source topic, up to and including an offset in the dead-letter topic. */
export interface DeadLetterRange {
  readonly topic: string;
  readonly upTo?: Offset | undefined;
}

export interface QueuesApi {
  /**
   * Replaces the settings, creating the group if needed, and makes `owner` the owner. Does not resume a paused queue.
   * Fails with `inconsistent_group_protocol` if the group has members, or if the ordering changes while leases are
   * unfinished.
   */
  configure(groupId: string, settings: QueueSettings, owner?: Identity): Promise<void>;
  /** Returns null if the group does not exist or is not a queue. */
  status(groupId: string): Promise<QueueStatus | null>;
  /** Like `status`, for up to `countMax` queues that this node coordinates. */
  ownStatuses(countMax: number): Promise<readonly QueueStatus[]>;
  /** A paused queue grants no leases. Fails with `unknown_group`. */
  setPaused(groupId: string, isPaused: boolean): Promise<void>;
  /** Lists the dead letters that were neither redriven nor purged. */
  deadLetters(groupId: string, query: DeadLetterQuery): Promise<DeadLetterPage>;
  /** Makes dead letters available to this group again, starting at attempt 1. Returns their number. */
  redrive(groupId: string, range: DeadLetterRange): Promise<number>;
  /** Discards dead letters, and returns their number. Fails with `group_not_empty` while a redrive is in progress. */
  purge(groupId: string, range: DeadLetterRange): Promise<number>;
}

export function totalDepth(topics: readonly TopicDepth[]): Omit<TopicDepth, "topic"> {
  const total = { ready: 0, inFlight: 0, delayed: 0, dead: 0, expired: 0 };
  for (const depth of topics) {
    for (const name of Object.keys(total) as (keyof typeof total)[]) total[name] += depth[name];
  }
  const oldestMs = Math.max(0, ...topics.map(({ oldestReadyMs }) => oldestReadyMs ?? 0));
  const isUnknown = oldestMs === 0 && topics.some(({ oldestReadyMs }) => oldestReadyMs === null);
  return { ...total, oldestReadyMs: isUnknown ? null : oldestMs };
}
