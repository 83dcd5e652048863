/** Lease types: in-memory state, stored records and requests. */
import type { Offset, PartitionId, TimestampMs } from "../../../base/ids.ts";

/**
 * `ordered`: a partition has at most one active lease, and released records are redelivered first. `share`: many
 * workers hold separate leases on one partition.
 */
export type LeaseMode = "ordered" | "share";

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
    readonly delayMs: number;
    /** Dead-letter the records regardless of their attempt count. */
    readonly isDead: boolean;
  }
  | { readonly kind: "extend"; readonly claim: LeaseClaim | null; readonly ms: number };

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
   * `leased`: held until `untilMs`. `returned`: available from `untilMs` on. `dead`: to be dead-lettered by the next
   * acquire.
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
