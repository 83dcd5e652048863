import type { ErrorCode } from "../../base/errors.ts";
import type { TimestampMs } from "../../base/ids.ts";
import type {
  CommitRequest,
  GroupDescription,
  GroupRecord,
  GroupState,
  JoinRequest,
  LeaveOutcome,
  LeavingMember,
  MemberIdentity,
  Now,
  OffsetToCommit,
  RequestId,
  SyncRequest,
} from "./types.ts";
import type { ConsumerRecord } from "./consumer/types.ts";

/** Kafka's group types: JoinGroup and SyncGroup, KIP-848, and KIP-932. */
export type GroupType = "classic" | "consumer" | "share";

/** The records that a `Membership` writes and restores. */
export type MembershipRecord = Extract<GroupRecord, { type: "group" }> | ConsumerRecord;

export type MembershipDescription = Pick<GroupDescription, "protocol" | "leader" | "members">;

/**
 * The members of a `Group` and the protocol by which they join it. An implementation is a pure state machine that emits
 * responses and records through the group's `GroupEffects`. It knows nothing of committed offsets or leases.
 */
export interface Membership {
  readonly type: GroupType;
  /** "Empty" if there are no members, and "Dead" from `beginDelete` on. */
  readonly state: GroupState;
  /** The classic generation or the group epoch. */
  readonly generation: number;
  /** "" if no member has ever joined. */
  readonly protocolType: string;
  readonly memberCount: number;
  /** The memory of the members, including their assignments. */
  readonly memberBytes: number;
  readonly assignmentBytes: number;
  /** When `tick` must next be called, on the monotonic clock, or Infinity if no timer is due. */
  readonly deadlineMs: number;
  /** Whether a client has received a member id and is about to join with it (KIP-394). */
  readonly hasPendingMembers: boolean;
  /** Whether there are no members and no stored records, so that nothing is lost by dropping the group from memory. */
  readonly isUnused: boolean;

  tick(now: Now): void;
  /** Replays one record. All records are replayed before the first request. */
  restore(record: MembershipRecord, now: Now): void;
  /** Discards the state of a stored record that cannot be decoded. The affected members rejoin. */
  restoreInvalid(tombstone: MembershipRecord, now: Now): void;
  /** Called after the replay. Restarts all session timers, because members could not send heartbeats during the load. */
  onLoaded(now: Now): void;

  // The requests of the classic protocol. Other group types translate or reject them.

  /** How much a JoinGroup request would add to `memberBytes`. An unchanged member that rejoins adds nothing. */
  bytesAddedBy(request: Omit<JoinRequest, "newMemberId">): number;
  join(request: JoinRequest, requestId: RequestId, now: Now): void;
  sync(request: SyncRequest, requestId: RequestId, now: Now): void;
  /** Returns the error code for the Heartbeat response, or null. */
  heartbeat(identity: MemberIdentity, now: Now): ErrorCode | null;
  /** Returns one result per member, in request order. A static member can leave by instance id alone (KIP-345). */
  leave(members: readonly LeavingMember[], now: Now): LeaveOutcome[];

  /**
   * Returns the error for an OffsetCommit or TxnOffsetCommit that the sender may not make, or null. A transactional
   * commit never gets `rebalance_in_progress`, and gets `illegal_generation` for a stale member epoch.
   */
  validateOffsetCommit(request: CommitRequest, isTransactional: boolean): ErrorCode | null;
  /** Called for each accepted OffsetCommit. */
  onOffsetCommit(memberId: string, now: Now): void;
  /** Whether a member may be consuming the topic. */
  isSubscribedTo(topic: string): boolean;
  /** When the retention period of a committed offset started (KIP-211), or null if it must not expire now. */
  retentionStartMs(offset: OffsetToCommit): TimestampMs | null;

  describe(): MembershipDescription;
  /** Makes an Empty group Dead, and returns the tombstones of all membership records. */
  beginDelete(now: Now): GroupRecord[];
  /** Returns to Empty, because the tombstones could not be written. */
  cancelDelete(now: Now): void;
  /** Fails all requests that are waiting for other members. Called when the coordinator stops. */
  failPendingRequests(error: ErrorCode): void;
  assertInvariants(): void;
}
