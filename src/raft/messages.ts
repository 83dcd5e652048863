import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import type { LogBatch, LogSnapshot } from "./raft_log.ts";

/** The messages between the replicas of one group. Any message may be lost, delayed, duplicated or reordered. */
export type RaftMessage =
  | AppendEntries
  | AppendReply
  | InstallSnapshot
  | RequestVote
  | VoteReply
  | TimeoutNow
  | ReplicaReplaced
  | SuspectVote
  | RepairRequest
  | RepairReply;

/** Leader to follower: the batches after `prevOffset`. Without batches it is a heartbeat. */
export interface AppendEntries {
  readonly kind: "AppendEntries";
  readonly epoch: Epoch;
  /**
   * The log matching check: the follower accepts the batches only if its record before `prevOffset` has epoch
   * `prevEpoch`.
   */
  readonly prevOffset: Offset;
  readonly prevEpoch: Epoch;
  readonly batches: readonly LogBatch[];
  readonly commitOffset: Offset;
  /** The log start offset, to which followers trim. */
  readonly startOffset: Offset;
  /** Every replica has the log durably up to this offset. Tombstones may be removed only below it. */
  readonly minMatchOffset: Offset;
  /**
   * The heartbeat round, which only increases. Once a majority has acknowledged a round, no other replica was leader
   * when it started.
   */
  readonly round: number;
}

export interface AppendReply {
  readonly kind: "AppendReply";
  readonly epoch: Epoch;
  /** The follower's log is durable and matches the leader's up to this offset. */
  readonly matchOffset: Offset;
  readonly endOffset: Offset;
  readonly startOffset: Offset;
  /** The latest heartbeat round that the follower has received. */
  readonly round: number;
  readonly isFull: boolean;
  /**
   * Set if the append was rejected: the latest epoch that both logs may share, and its end offset in the follower's
   * log.
   */
  readonly diverging: { readonly epoch: Epoch; readonly endOffset: Offset } | null;
}

/**
 * Leader to follower: the next records that the follower needs are no longer in the log, so it must restart at the
 * snapshot's offset.
 */
export interface InstallSnapshot {
  readonly kind: "InstallSnapshot";
  readonly epoch: Epoch;
  readonly round: number;
  readonly snapshot: LogSnapshot;
  /**
   * If not null, a learner whose log ends at this offset must reset its log, even though it has the records before the
   * snapshot.
   */
  readonly onlyAtEnd: Offset | null;
}

export interface RequestVote {
  readonly kind: "RequestVote";
  /** The epoch in which the sender wants to become leader. */
  readonly epoch: Epoch;
  readonly lastEpoch: Epoch;
  readonly endOffset: Offset;
  /** A pre-vote only checks whether the vote would be granted. It changes no state. */
  readonly isPreVote: boolean;
  /** The election is part of a leadership transfer, so voters must not reject it for having a live leader. */
  readonly isTransfer: boolean;
}

export interface VoteReply {
  readonly kind: "VoteReply";
  /** The request's epoch if the vote is granted, otherwise the voter's own. */
  readonly epoch: Epoch;
  readonly isPreVote: boolean;
  readonly isGranted: boolean;
}

/** Leader to an up-to-date voter: start an election immediately. Completes a leadership transfer. */
export interface TimeoutNow {
  readonly kind: "TimeoutNow";
  readonly epoch: Epoch;
}

/** The reply to a message for an earlier incarnation: that replica no longer exists, and the sender has replaced it. */
export interface ReplicaReplaced {
  readonly kind: "Present";
}

/**
 * A granted vote from a replica that may have lost acknowledged records (see `Repair`). It counts only if every voter
 * grants. It is a separate message so that older versions ignore it instead of counting it.
 */
export interface SuspectVote {
  readonly kind: "SuspectVote";
  /** The epoch of the request. */
  readonly epoch: Epoch;
  readonly isPreVote: boolean;
}

/** Suspect follower to leader: asks how much of the log it must copy before it may vote again. */
export interface RepairRequest {
  readonly kind: "RepairRequest";
  readonly epoch: Epoch;
  /** See `Repair.id`. */
  readonly id: number;
}

export interface RepairReply {
  readonly kind: "RepairReply";
  readonly epoch: Epoch;
  /** The id of the request. */
  readonly id: number;
  /** The leader's log end offset when the request arrived. */
  readonly endOffset: Offset;
}

export interface Envelope {
  readonly to: ReplicaId;
  readonly message: RaftMessage;
}

export function isFromLeader(message: RaftMessage): message is AppendEntries | InstallSnapshot {
  return message.kind === "AppendEntries" || message.kind === "InstallSnapshot";
}

export function changesLog(message: RaftMessage): boolean {
  return message.kind === "InstallSnapshot" || (message.kind === "AppendEntries" && message.batches.length > 0);
}

/** The state that a replica persists besides its log, so that it votes at most once per epoch (etcd's `HardState`). */
export interface StoredVote {
  readonly epoch: Epoch;
  readonly votedFor: ReplicaId | null;
}

/** What a replica knows at startup about records that it may have lost. See `Repair`. */
export interface StoredLoss {
  /**
   * `suspect`: the log is readable, but may lack acknowledged records. `corrupt`: the log must be rebuilt before it is
   * used again. Absent: no loss is known.
   */
  readonly integrity?: "suspect" | "corrupt" | undefined;
  /**
   * Every future leader has the records below this offset. A replica with a shorter log is suspect, and a suspect
   * supports no candidate with a shorter log, including itself.
   */
  readonly minEndOffset?: Offset;
}

export interface RaftOutput {
  /** Must be persisted before any of the messages is sent. Null if unchanged. */
  readonly vote: StoredVote | null;
  readonly messages: readonly Envelope[];
}
