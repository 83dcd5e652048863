import type { Epoch, NodeId, Offset, ReplicaId } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { Progress } from "../raft/progress.ts";
import type { PartitionLog } from "../storage/partition_log.ts";

/** The local durability level that a record must reach before it is acknowledged. */
export type Durability = "fsync" | "interval" | "os";

/** A partition's voter set, as known to one replica. */
export interface PartitionMembers {
  readonly voters: readonly ReplicaId[];
  /** False while the latest membership change is uncommitted and can still be rolled back. */
  readonly isCommitted: boolean;
}

/**
 * Decides when a partition's records are committed, which node may append, and what happens to records that cannot be
 * stored.
 */
export interface CommitPolicy {
  /** The leader epoch for new appends. */
  readonly epoch: Epoch;
  /** See `Replica`. */
  readonly leader: NodeId | null;
  readonly isLeader: boolean;
  /** Whether records may be appended now. False during a leadership transfer. */
  readonly acceptsAppends: boolean;
  /** The log start offset agreed by the group. Readers see nothing below it. Absent if the entire log is readable. */
  readonly readableFrom?: Offset;
  /**
   * Trims all replicas. This replica trims once a majority has durably done so. If absent, only the local log is
   * trimmed.
   */
  trimBefore?(offset: Offset): Promise<void>;
  /** See `Replica`. */
  confirmLeadership?(): Promise<void>;
  /**
   * Called when compaction starts. Returns the offset that every replica has reached; tombstones below it may be
   * removed. Absent if there is no other replica.
   */
  beginCompaction?(): Offset;
  /** Absent if there is no other replica. */
  readonly members?: PartitionMembers;
  /** Whether this replica has been the leader or has reached a leader's commit offset. Once true, it stays true. */
  readonly isCurrent?: boolean;
  /** See `Replica`. */
  readonly leaderMessages?: number;
  /** How long ago this replica last was the leader or heard from one. */
  readonly leaderlessMs?: number;
  /** Leader only: names the full or failed disks that prevent a quorum, or null. Absent if there is no other replica. */
  readonly quorumObstacle?: string | null;
  /** False for a learner, which replicates the log but does not count toward a quorum. */
  readonly isVoter?: boolean;
  /** See `Replica`. */
  readonly isSuspect?: boolean;
  /** See `Replica`. */
  readonly isCorrupt?: boolean;
  /** See `Replica`. */
  onCorruption?(error: SentinelError): void;
  /** See `Replica`. */
  setMembers?(nodes: readonly NodeId[], observers?: readonly NodeId[]): void;
  /** The leader's view of the other replicas. */
  readonly followers?: readonly Progress[];
  /** Set by the replica. Called when `leader`, `isLeader` or `epoch` changes. */
  onRole: (() => void) | null;
  /** Set by the replica. Called when it loses leadership; the outcome of pending appends is then unknown. */
  onLeadershipLost: ((error: SentinelError) => void) | null;
  /** Called after an append, write or sync, so that the policy can advance the log's commit offset. */
  logAdvanced(): void;
  /** Called when the records above the log's `writtenOffset` could not be written. */
  onWriteRejected(error: SentinelError): void;
  /** See `Replica`. */
  transferLeadershipTo(node: NodeId): boolean;
  close(): void;
}

/** The policy for a single replica: a record is committed as soon as it reaches its durability level locally. */
export class LocalCommit implements CommitPolicy {
  /** The leader never changes, so the epoch stays 0. */
  readonly epoch: Epoch = 0;
  readonly leader: NodeId;
  readonly isLeader = true;
  readonly acceptsAppends = true;
  onRole = null;
  onLeadershipLost = null;
  readonly #log: PartitionLog;
  readonly #durability: () => Durability;

  constructor(node: NodeId, log: PartitionLog, durability: () => Durability) {
    this.leader = node;
    this.#log = log;
    this.#durability = durability;
    // A recovered log is synced, so it is committed at every durability level.
    log.commitTo(log.durableOffset);
  }

  logAdvanced(): void {
    this.#log.commitTo(this.#durability() === "fsync" ? this.#log.durableOffset : this.#log.writtenOffset);
  }

  /** No other replica has the unwritten records, so they are truncated and their offsets are reused. */
  onWriteRejected(): void {
    this.#log.truncateFrom(this.#log.writtenOffset);
  }

  transferLeadershipTo(): boolean {
    return false;
  }

  close(): void {}
}
