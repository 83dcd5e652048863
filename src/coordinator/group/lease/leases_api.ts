/** What a protocol may ask about leases. A group is used by workers with leases or by members, never by both at once. */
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

export interface TakeRequest extends LeaseTerms {
  readonly topics: readonly string[];
  readonly recordsMax: number;
  /** Bytes of keys, values and headers; the first record comes whatever its size. */
  readonly bytesMax: number;
  /** How long to wait for a first record. */
  readonly waitMs: number;
  readonly memory?: ReadMemory;
  readonly caller?: DeadLetterCaller;
}

export interface AcquiredLease extends TopicPartition {
  /** What the worker shows to acknowledge. */
  readonly token: string;
  readonly attempt: number;
  readonly expiresMs: TimestampMs;
  readonly records: readonly StoredRecord[];
}

/** A wait that its caller may end early. */
export type PendingLeases = Pending<readonly AcquiredLease[]>;

export interface LeasesApi {
  /**
   * Gives out records; nothing when none came in time. `unknown_topic`, `inconsistent_group_protocol` while the group
   * has members or leases of the other mode, `overloaded` when too many records are given out.
   */
  take(groupId: string, request: TakeRequest): PendingLeases;
  /** Durable when it resolves, with an outcome for each change: `lease_fenced` for a lease that the worker has no more. */
  change(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]>;
  /** Appends a group's dead letters to their topic again, and removes them from the dead-letter topic. How many. */
  retryDeadLetters(groupId: string, topic: string, quotaOwner?: QuotaOwner | null): Promise<number>;
}
