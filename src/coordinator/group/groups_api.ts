/**
 * What a protocol may ask about consumer groups. Errors of one group or one partition are values in the answers, from
 * the one error table; only what is our own bug throws.
 */
import type { ErrorCode } from "../../base/errors.ts";
import type { Epoch, NodeId, Offset, TimestampMs } from "../../base/ids.ts";
import type { LeasesApi } from "./lease/leases_api.ts";
import type {
  CommittedOffset,
  GroupDescription,
  GroupListing,
  JoinRequest,
  JoinResult,
  LeaveOutcome,
  LeavingMember,
  MemberIdentity,
  SyncRequest,
  SyncResult,
  TopicPartition,
} from "./types.ts";

/** A join as a client sends it; ids are chosen by the coordinator. */
export type JoinGroupRequest = Omit<JoinRequest, "newMemberId">;

/** One position that a client wants kept. */
export interface CommitPartition extends TopicPartition {
  readonly offset: Offset;
  /** −1: not known. */
  readonly leaderEpoch: Epoch;
  readonly metadata: string;
}

export interface CommitOptions {
  /** How long these positions are kept, instead of the group's retention (OffsetCommit v2–4); −1: by it. */
  readonly retentionMs?: number;
}

export interface PartitionOutcome extends TopicPartition {
  readonly error: ErrorCode | null;
}

/** A position that was asked for; `committed` is null where there is none. */
export interface FetchedOffset extends TopicPartition {
  readonly committed: CommittedOffset | null;
  /** The caller may not know of this topic. */
  readonly error?: ErrorCode;
}

export interface FetchedOffsets {
  readonly error: ErrorCode | null;
  readonly offsets: readonly FetchedOffset[];
}

/** How far a group is behind in one partition. */
export interface GroupLag extends TopicPartition {
  readonly groupId: string;
  readonly offset: Offset;
  readonly end: Offset;
  readonly lag: number;
  /** When the committed offset last changed. For one from before the start: when it was last committed. */
  readonly advancedMs: TimestampMs;
}

export interface GroupList {
  readonly error: ErrorCode | null;
  readonly groups: readonly GroupListing[];
}

export interface FetchOffsetsOptions {
  /** Also returns negative offsets, which only Kafka clients understand. By default they count as not committed. */
  readonly includeNegative?: boolean;
}

export interface GroupsApi {
  /** Records for workers that are no members. */
  readonly leases: LeasesApi;

  /**
   * Makes the offsets topic if there is none, and says why the group's coordinator cannot be used, or null. A client asks
   * this first; every other call does the same by itself.
   */
  prepare(groupId: string): Promise<ErrorCode | null>;
  /** The node that coordinates the group, once there is an offsets topic; null: none is known now. */
  coordinatorOf(groupId: string): NodeId | null;
  /** Resolves when the group's records are read, if they are being read. */
  whenLoaded(groupId: string): Promise<void>;

  /** Waits for the rebalance to end. */
  join(groupId: string, request: JoinGroupRequest): Promise<JoinResult>;
  /** Waits for the leader's assignment to be durable. */
  sync(groupId: string, request: SyncRequest): Promise<SyncResult>;
  heartbeat(groupId: string, claim: MemberIdentity): Promise<ErrorCode | null>;
  leave(groupId: string, members: readonly LeavingMember[]): Promise<LeaveOutcome[]>;

  /** Durable when it resolves; outcomes in the order given. `unknown_group` where a member names an unknown group. */
  commitOffsets(
    groupId: string,
    claim: MemberIdentity,
    partitions: readonly CommitPartition[],
    options?: CommitOptions,
  ): Promise<PartitionOutcome[]>;
  /** `partitions` null: all that have a position, sorted. A group that does not exist has none. */
  fetchOffsets(
    groupId: string,
    partitions: readonly TopicPartition[] | null,
    options?: FetchOffsetsOptions,
  ): Promise<FetchedOffsets>;
  /** The whole call's error, or each partition's. */
  deleteOffsets(groupId: string, partitions: readonly TopicPartition[]): Promise<ErrorCode | PartitionOutcome[]>;

  /** Sorted by id. `coordinator_loading` while any group may be missing. */
  list(): Promise<GroupList>;
  /** Null: there is no such group. */
  describe(groupId: string): Promise<ErrorCode | GroupDescription | null>;
  delete(groupId: string): Promise<ErrorCode | null>;

  /** Of each partition with a position whose topic exists. */
  lags(groupId: string): Promise<readonly GroupLag[]>;
  /** The same of all groups that this node coordinates, in the order in which they came. */
  ownLags(): IterableIterator<GroupLag>;
  /** How many positions these groups have, without a check of rights. */
  readonly ownPositions: number;
  /**
   * For how long, in milliseconds, the first record of each has been there that the group has not committed: 0 where there
   * is none. It reads the log, for at most `groupLagReadsMax` of them. Null: not known.
   */
  lagsMs(lags: readonly GroupLag[]): Promise<(number | null)[]>;
}
