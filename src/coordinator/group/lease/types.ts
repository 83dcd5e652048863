/** Lease types: in-memory state, stored records and requests. */
import type { ErrorCode } from "../../../base/errors.ts";
import type { Offset, PartitionId, TimestampMs } from "../../../base/ids.ts";
import type { TxnRef } from "../../../base/transaction.ts";
import type { StoredQueue } from "./queue_settings.ts";

/** The stored name of an `Ordering`: `ordered` is `partition`, and `share` is `none`. */
export type LeaseMode = "ordered" | "share" | "key";

/** Records of one partition that a worker holds, or held without acknowledging them. */
export interface StoredLease {
  /** The unacknowledged offsets, ascending. Never empty. */
  readonly offsets: readonly Offset[];
  /** The number of times that these records have been delivered. */
  readonly attempt: number;
  /** The records are dead-lettered after this many attempts. Null means unlimited. */
  readonly attemptsMax: number | null;
  /** A random string that only the holder knows. */
  readonly secret: string;
  /**
   * If true, a worker holds the lease until `untilMs`. If false, it was released and is redelivered from `untilMs` on.
   */
  readonly isLive: boolean;
  readonly untilMs: TimestampMs;
  /**
   * The duration from which `untilMs` was computed. Caps the remaining time after a restart, in case the clock changed.
   */
  readonly lengthMs: number;
  /** In `key` mode: the CRC-32C of the records' key. Absent for a null key. */
  readonly keyHash?: number | undefined;
  /** Why the last attempt failed. Stored only for records that are about to be dead-lettered. */
  readonly reason?: string | undefined;
  /** Set while a transaction is acknowledging the records. The lease then counts as held and does not expire. */
  readonly pin?: Pin | undefined;
}

export interface Pin {
  readonly ref: TxnRef;
  /** The generation of the worker's lease, to which an abort returns the records. */
  readonly origin: number;
}

/** Marks a partition as the dead-letter topic of `source`. The group leases only the records below `end` from it. */
export interface Redrive {
  readonly source: string;
  readonly end: Offset;
}

/** The state shared by a group's leases on one partition. */
export interface StoredLeasedPartition {
  readonly mode: LeaseMode;
  /** The generation of the newest lease. Each new lease increments it. */
  readonly generation: number;
  /** The first offset that has never been delivered. A lower offset that is in no lease is acknowledged. */
  readonly next: Offset;
  /** `generation:secret` of the most recent fully acknowledged leases, oldest first. */
  readonly finished: readonly string[];
  /** The number of unfinished offsets that were deleted from the log. */
  readonly expired?: number;
  readonly redrive?: Redrive;
}

interface LeaseRecordKey {
  readonly group: string;
  readonly topic: string;
  readonly partition: PartitionId;
}

/** Sentinel-specific records in `__consumer_offsets`. A null value is a tombstone. */
export type LeaseRecord =
  | LeaseRecordKey & { readonly type: "leased partition"; readonly value: StoredLeasedPartition | null }
  | LeaseRecordKey & { readonly type: "lease"; readonly generation: number; readonly value: StoredLease | null };

export interface QueueRecord {
  readonly type: "queue";
  readonly group: string;
  readonly value: StoredQueue | null;
}

export interface LeaseTerms {
  readonly mode: LeaseMode;
  readonly leaseMs: number;
  readonly attemptsMax: number | null;
}

/** Identifies an active lease within its group. */
export interface LeaseClaim {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly generation: number;
  readonly secret: string;
}

/** A worker's update to a lease that it holds. Without `offsets` or `upTo`, it applies to all remaining records. */
export type LeaseChange =
  | {
    readonly kind: "ack";
    readonly claim: LeaseClaim | null;
    /** The last acknowledged offset. */
    readonly upTo?: Offset | undefined;
    readonly offsets?: readonly Offset[] | undefined;
  }
  | {
    readonly kind: "nack";
    readonly claim: LeaseClaim | null;
    readonly offsets?: readonly Offset[] | undefined;
    /** Defaults to the group's backoff. */
    readonly delayMs?: number | undefined;
    /** Dead-letter the records regardless of their attempt count. */
    readonly isDead?: boolean | undefined;
    /** Stored with the dead letter if this was the last attempt. */
    readonly reason?: string | undefined;
  }
  /** Returns the records immediately, without counting the attempt. */
  | { readonly kind: "release"; readonly claim: LeaseClaim | null; readonly offsets?: readonly Offset[] | undefined }
  /** `ms` defaults to the group's visibility timeout or, without settings, to the lease's previous duration. */
  | { readonly kind: "extend"; readonly claim: LeaseClaim | null; readonly ms?: number | undefined };

export type LeaseAck = Extract<LeaseChange, { kind: "ack" }>;

export interface ChangeOutcome {
  /** `lease_fenced` if the lease, or one of the listed offsets, has been given to another worker or dead-lettered. */
  readonly error: ErrorCode | null;
  /** The new expiry time of an extended lease. */
  readonly expiresMs?: number;
  /** Set if an acknowledged record was already finished. */
  readonly isDuplicate?: true;
}

export interface LeaseDescription {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly generation: number;
  readonly first: Offset;
  readonly last: Offset;
  /** The number of unacknowledged records. */
  readonly records: number;
  readonly attempt: number;
  /**
   * `leased`: held until `untilMs`. `returned`: available from `untilMs` on. `dead`: about to be dead-lettered.
   */
  readonly state: "leased" | "returned" | "dead";
  readonly untilMs: TimestampMs;
}

const TOKEN = /^([a-zA-Z0-9._-]{1,249}):(0|[1-9][0-9]{0,5}):([1-9][0-9]{0,14}):([0-9a-f]{16})$/;

/** Builds the token that a worker presents to update its lease. */
export function formatLeaseToken({ topic, partition, generation, secret }: LeaseClaim): string {
  return `${topic}:${partition}:${generation}:${secret}`;
}

/** Returns null if the token is malformed. */
export function parseLeaseToken(token: string): LeaseClaim | null {
  const match = TOKEN.exec(token);
  if (match === null) return null;
  const [, topic = "", partition, generation, secret = ""] = match;
  return { topic, partition: Number(partition), generation: Number(generation), secret };
}
