/**
 * The lease API used by the protocol handlers. A group has either lease workers or members, never both at the same
 * time.
 */
import type { Pending } from "../../../base/async.ts";
import type { TimestampMs } from "../../../base/ids.ts";
import type { StoredRecord } from "../../../records/record.ts";
import type { ReadMemory } from "../../../partitions/types.ts";
import type { TopicPartition } from "../types.ts";
import type { ChangeOutcome } from "./group_leases.ts";
import type { LeaseChange, LeaseTerms } from "./types.ts";

/**
 * The client on whose behalf the coordinator moves dead letters. The node that authenticated the client fills this in.
 * It is absent from requests that an older node forwards during a rolling upgrade.
 */
export interface DeadLetterCaller {
  /** The dead-letter topics that the client may write to. */
  readonly writable: readonly string[];
  /** Those of `writable` that it may also create. */
  readonly creatable: readonly string[];
  /** Whose produce quota the moved records count against; null if the client is exempt from quotas. */
  readonly quotaOwner: QuotaOwner | null;
}

export interface QuotaOwner {
  readonly user: string;
  readonly clientId: string;
}

export interface AcquireRequest extends LeaseTerms {
  readonly topics: readonly string[];
  readonly recordsMax: number;
  /** The limit on key, value and header bytes. The first record is returned even if it is larger. */
  readonly bytesMax: number;
  /** How long to wait for a first record. */
  readonly waitMs: number;
  readonly memory?: ReadMemory;
  readonly caller?: DeadLetterCaller;
}

export interface AcquiredLease extends TopicPartition {
  /** The token that the worker presents to acknowledge, release or extend the lease. */
  readonly token: string;
  readonly attempt: number;
  readonly expiresMs: TimestampMs;
  readonly records: readonly StoredRecord[];
}

/** A long poll that the caller can cancel. */
export type PendingLeases = Pending<readonly AcquiredLease[]>;

export interface LeasesApi {
  /**
   * Acquires leases. The result is empty if no records arrive within `waitMs`. Fails with `unknown_topic`, with
   * `inconsistent_group_protocol` if the group has members or leases in the other mode, and with `overloaded` if too
   * many records are leased.
   */
  acquire(groupId: string, request: AcquireRequest): PendingLeases;
  /**
   * Resolves once the changes are durable, with one result each: `lease_fenced` if the worker no longer holds the
   * lease.
   */
  change(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]>;
  /** Moves a group's dead letters back to their source topic. Returns the number of records moved. */
  retryDeadLetters(groupId: string, topic: string, quotaOwner?: QuotaOwner | null): Promise<number>;
}
