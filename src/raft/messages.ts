import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import type { LogBatch, LogSnapshot } from "./raft_log.ts";

/** What the replicas of one group tell each other. Any message may be lost, late, repeated or out of order. */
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
  /** The follower takes the batches only if its record before `prevOffset` has this epoch: then the logs are equal up to there. */
  readonly prevOffset: Offset;
  readonly prevEpoch: Epoch;
  readonly batches: readonly LogBatch[];
  readonly commitOffset: Offset;
  /** Followers trim up to here. */
  readonly startOffset: Offset;
  /** Every replica has its log durably up to here; tombstones may only go below it. */
  readonly minMatchOffset: Offset;
  /** Counts up. Once a majority has answered a round, no other replica led when that round began. */
  readonly round: number;
}

export interface AppendReply {
  readonly kind: "AppendReply";
  readonly epoch: Epoch;
  /** Up to here the follower's log is durable and equal to the leader's. */
  readonly matchOffset: Offset;
  readonly endOffset: Offset;
  readonly startOffset: Offset;
  /** The newest round that the follower has heard of. */
  readonly round: number;
  readonly isFull: boolean;
  /** The append did not fit. The newest epoch that both logs may have, and where it ends in the follower's. */
  readonly diverging: { readonly epoch: Epoch; readonly endOffset: Offset } | null;
}

/** Leader to follower: what you need next is no longer in my log; begin yours at the snapshot's offset. */
export interface InstallSnapshot {
  readonly kind: "InstallSnapshot";
  readonly epoch: Epoch;
  readonly round: number;
  readonly snapshot: LogSnapshot;
  /** For a learner whose log ends here: it must begin again although it has these records. Else null. */
  readonly onlyAtEnd: Offset | null;
}

export interface RequestVote {
  readonly kind: "RequestVote";
  /** The epoch that the sender wants to lead. */
  readonly epoch: Epoch;
  readonly lastEpoch: Epoch;
  readonly endOffset: Offset;
  /** Asks only whether the vote would be given; it changes no state. */
  readonly isPreVote: boolean;
  /** The leader has asked the sender to take over, so a living leader is no reason to refuse. */
  readonly isTransfer: boolean;
}

export interface VoteReply {
  readonly kind: "VoteReply";
  /** The epoch of the request when the vote is granted, else the voter's own. */
  readonly epoch: Epoch;
  readonly isPreVote: boolean;
  readonly isGranted: boolean;
}

/** Leader to voter: you have everything; begin an election now. */
export interface TimeoutNow {
  readonly kind: "TimeoutNow";
  readonly epoch: Epoch;
}

/** Answer to a message for an earlier incarnation: the replica that you mean is gone for good, I am in its place. */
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
  /** Of the request. */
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

/** What a replica gives its driver after each input. */

/** What a replica must remember over a crash beside its log: it votes once an epoch. */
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
   * Every future leader has the records below it. A replica with a shorter log is suspect, and a suspect supports no
   * candidate with a shorter log, including itself.
   */
  readonly minEndOffset?: Offset;
}

export interface RaftOutput {
  /** To be stored before any of the messages leaves; null: nothing has changed. */
  readonly vote: StoredVote | null;
  readonly messages: readonly Envelope[];
}
