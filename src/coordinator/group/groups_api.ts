/**
 * The consumer group API used by the protocol handlers. Group-level and partition-level errors are returned as error
 * codes. Only internal bugs throw.
 */
import type { ErrorCode } from "../../base/errors.ts";
import type { Epoch, NodeId, Offset, TimestampMs } from "../../base/ids.ts";
import type { TopicViewer } from "./consumer/topic_patterns.ts";
import type { ConsumerHeartbeat, ConsumerHeartbeatResult } from "./consumer/types.ts";
import type { TxnClaim } from "./group_transactions.ts";
import type { LeasesApi, QueuesApi } from "./lease/leases_api.ts";
import type {
  CommittedOffset,
  GroupDescription,
  GroupListing,
  JoinRequest,
  JoinResult,
  LeaveOutcome,
  LeavingMember,
  MemberIdentity,
  SettingsPolicy,
  SyncRequest,
  SyncResult,
  TopicPartition,
} from "./types.ts";
import type { GroupType } from "./membership.ts";

/** A JoinGroup request as the client sends it. The coordinator generates new member ids. */
export type JoinGroupRequest = Omit<JoinRequest, "newMemberId">;

/** An offset to commit. */
export interface CommitPartition extends TopicPartition {
  readonly offset: Offset;
  /** −1 if unknown. */
  readonly leaderEpoch: Epoch;
  readonly metadata: string;
}

export interface CommitOptions {
  /** Set by the dispatcher. Owns the group if it has no owner yet. See `GroupShares`. */
  readonly owner?: string;
  /** Overrides the offset retention for these offsets (OffsetCommit v2–4). −1 uses the default. */
  readonly retentionMs?: number;
}

export interface PartitionOutcome extends TopicPartition {
  readonly error: ErrorCode | null;
}

/** The result for one partition. `committed` is null if it has no committed offset. */
export interface FetchedOffset extends TopicPartition {
  readonly committed: CommittedOffset | null;
  /** `forbidden_topic` or `unstable_offset_commit`. */
  readonly error?: ErrorCode;
}

export interface FetchedOffsets {
  readonly error: ErrorCode | null;
  readonly offsets: readonly FetchedOffset[];
}

/** A group's lag on one partition. */
export interface GroupLag extends TopicPartition {
  readonly groupId: string;
  readonly offset: Offset;
  readonly end: Offset;
  readonly lag: number;
  /** In a queue: the finished offsets above `offset`. They do not count as lag. */
  readonly finished?: number;
  /** When the committed offset last changed. For an offset loaded from the log, the time of its last commit. */
  readonly advancedMs: TimestampMs;
}

export interface GroupSummary {
  readonly groupId: string;
  readonly type: GroupType;
  readonly members: number;
  /** The classic generation or the group epoch. */
  readonly generation: number;
}

export interface GroupList {
  readonly error: ErrorCode | null;
  readonly groups: readonly GroupListing[];
}

export interface FetchOffsetsOptions {
  /** Also returns negative offsets, which only Kafka clients understand. By default they count as not committed. */
  readonly includeNegative?: boolean;
  /** Returns `unstable_offset_commit` for each partition whose offset a transaction may still change (KIP-447). */
  readonly requireStable?: boolean;
  /** A member of a consumer group (KIP-848) gets the offsets only if this is its current epoch. */
  readonly member?: { readonly memberId: string; readonly epoch: number };
}

export interface GroupsApi {
  /** Work queues, for workers that are not group members. */
  readonly leases: LeasesApi;
  readonly queues: QueuesApi;

  /**
   * Creates the offsets topic if needed. Returns why the group's coordinator is unavailable, or null. Clients trigger
   * this first; joins, syncs and commits also call it themselves.
   */
  prepare(groupId: string): Promise<ErrorCode | null>;
  /** The node that coordinates the group, or null if it is unknown or the offsets topic does not exist yet. */
  coordinatorOf(groupId: string): NodeId | null;
  /** Resolves when the group's coordinator is no longer loading. */
  whenLoaded(groupId: string): Promise<void>;

  /** Resolves when the join phase of the rebalance completes. */
  join(groupId: string, request: JoinGroupRequest): Promise<JoinResult>;
  /** Waits for the leader's assignment to be durable. */
  sync(groupId: string, request: SyncRequest): Promise<SyncResult>;
  heartbeat(groupId: string, identity: MemberIdentity): Promise<ErrorCode | null>;
  leave(groupId: string, members: readonly LeavingMember[]): Promise<LeaveOutcome[]>;

  /**
   * Joins, stays in or leaves a consumer group (KIP-848), and resolves once the result is durable. `viewer` is set by the
   * dispatcher, and limits a regex subscription to the topics that the caller may describe.
   */
  consumerHeartbeat(
    groupId: string,
    request: ConsumerHeartbeat,
    viewer?: TopicViewer,
  ): Promise<ConsumerHeartbeatResult>;

  /**
   * Resolves once the offsets are durable, with results in request order. Returns `unknown_group` if a member commits
   * to a group that does not exist.
   */
  commitOffsets(
    groupId: string,
    identity: MemberIdentity,
    partitions: readonly CommitPartition[],
    options?: CommitOptions,
  ): Promise<PartitionOutcome[]>;
  /** Like `commitOffsets`, but the offsets are pending until the transaction ends. Resolves after fsync. */
  commitTransactionalOffsets(
    groupId: string,
    identity: MemberIdentity,
    partitions: readonly CommitPartition[],
    transaction: TxnClaim,
    options?: Pick<CommitOptions, "owner">,
  ): Promise<PartitionOutcome[]>;
  /** If `partitions` is null, returns all committed offsets, sorted. An unknown group has no offsets. */
  fetchOffsets(
    groupId: string,
    partitions: readonly TopicPartition[] | null,
    options?: FetchOffsetsOptions,
  ): Promise<FetchedOffsets>;
  /** Returns a group-level error, or one result per partition. */
  deleteOffsets(groupId: string, partitions: readonly TopicPartition[]): Promise<ErrorCode | PartitionOutcome[]>;

  /** Sorted by group id. Returns `coordinator_loading` while the list could be incomplete. */
  list(): Promise<GroupList>;
  /** Returns null if the group does not exist. */
  describe(groupId: string): Promise<ErrorCode | GroupDescription | null>;
  /** Like `describe`, but returns `forbidden_topic` unless the caller may describe every topic of a consumer group. */
  describeConsumerGroup(groupId: string): Promise<ErrorCode | GroupDescription | null>;
  delete(groupId: string, settingsPolicy?: SettingsPolicy): Promise<ErrorCode | null>;

  /** The lag on every existing partition for which the group has a committed offset. */
  lags(groupId: string): Promise<readonly GroupLag[]>;
  /** Like `lags`, for all groups that this node coordinates, in creation order. */
  ownLags(): IterableIterator<GroupLag>;
  /** The groups that this node coordinates, except queues. */
  ownGroups(): IterableIterator<GroupSummary>;
  /** The number of committed offsets in the groups that this node coordinates. Not filtered by ACLs. */
  readonly ownOffsetCount: number;
  /**
   * For each entry, the age in milliseconds of the first uncommitted record: 0 if there is no lag, null if unknown.
   * Reads the log for at most `groupLagReadsMax` entries.
   */
  lagsMs(lags: readonly GroupLag[]): Promise<(number | null)[]>;
}
