import type { Epoch, NodeId, Offset, ReplicaId } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { Progress } from "../raft/progress.ts";
import type { PartitionLog } from "../storage/partition_log.ts";

/** What an acknowledgement waits for on this node. */
export type Durability = "fsync" | "interval" | "os";

/** The replicas of a partition that count in a majority, as one of them knows it. */
export interface PartitionMembers {
  readonly voters: readonly ReplicaId[];
  /** False: the newest change of them may still be taken back. */
  readonly isCommitted: boolean;
}

/**
 * Decides when a partition's records are committed, which node may append, and what happens to records that cannot be
 * stored.
 */
export interface CommitPolicy {
  /** Of what is appended now. */
  readonly epoch: Epoch;
  /** See `Replica`. */
  readonly leader: NodeId | null;
  readonly isLeader: boolean;
  /** Whether records may be appended now: a leader that hands over takes none. */
  readonly acceptsAppends: boolean;
  /** Readers see nothing below it: it was trimmed elsewhere. Absent: the whole log can be read. */
  readonly readableFrom?: Offset;
  /** Trims all replicas, this one when a majority is sure to begin there. Left out: the log is trimmed alone. */
  trimBefore?(offset: Offset): Promise<void>;
  /** See `Replica`. */
  confirmLeadership?(): Promise<void>;
  /** Compaction begins. Returns up to where every replica has the log: below it tombstones may go. Left out: see `members`. */
  beginCompaction?(): Offset;
  /** Left out: there is no other replica. */
  readonly members?: PartitionMembers;
  /** It has led, or has had all that a leader knew to be committed. Once true, it stays so. */
  readonly isCurrent?: boolean;
  /** See `Replica`. */
  readonly leaderMessages?: number;
  /** False: this replica gets the log, and counts in no majority. */
  readonly isVoter?: boolean;
  /** See `Replica`. */
  readonly isSuspect?: boolean;
  /** See `Replica`. */
  readonly isCorrupt?: boolean;
  /** See `Replica`. */
  onCorruption?(error: SentinelError): void;
  /** See `Replica`. */
  setMembers?(nodes: readonly NodeId[], observers?: readonly NodeId[]): void;
  /** What a leader knows of the other replicas. */
  readonly followers?: readonly Pick<Progress, "replica" | "matchOffset" | "caughtUpMs">[];
  /** Set by the partition: `leader`, `isLeader` or `epoch` has changed. */
  onRole: (() => void) | null;
  /** Set by the partition. The replica has lost the lead. The outcome of waiting appends is unknown. */
  onLeadershipLost: ((error: SentinelError) => void) | null;
  /** Something was appended, written or synced: the rule tells the log what is committed. */
  logAdvanced(): void;
  /** What is above the log's `writtenOffset` could not be written. */
  onWriteRejected(error: SentinelError): void;
  /** See `Replica`. */
  handOverTo(node: NodeId): boolean;
  close(): void;
}

/** A partition with one replica: a record that has reached its durability level here is committed. */
export class LocalCommit implements CommitPolicy {
  /** The only epoch of a partition that never had another leader. */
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
    // A recovered log is synced, so it is committed whatever the level.
    log.commitTo(log.durableOffset);
  }

  logAdvanced(): void {
    this.#log.commitTo(this.#durability() === "fsync" ? this.#log.durableOffset : this.#log.writtenOffset);
  }

  /** No other replica has it: it is taken back, and its offsets are used again. */
  onWriteRejected(): void {
    this.#log.truncateFrom(this.#log.writtenOffset);
  }

  handOverTo(): boolean {
    return false;
  }

  close(): void {}
}
