import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";

/** The replicas that count in a majority. */
export type VoterSet = readonly ReplicaId[];

/** What Raft reads of a record batch; a `RecordBatch` has all of it. */
export interface LogBatch {
  readonly baseOffset: Offset;
  /** One past the last record. */
  readonly endOffset: Offset;
  readonly leaderEpoch: Epoch;
  readonly sizeBytes: number;
}

/** What a log needs to begin at a later offset. The log adds what else it keeps about the records before that offset. */
export interface LogSnapshot {
  /** A batch begins here. */
  readonly startOffset: Offset;
  /** Epoch of the record before `startOffset`. */
  readonly epoch: Epoch;
}

/** `damaged`: some records cannot be read. `failed`: the log takes no more writes. Such a replica votes and should not lead. */
export type LogHealth = "good" | "damaged" | "failed";

/**
 * A replica's log as Raft uses it. Changes take effect at once, in memory; the disk follows, and `durableOffset` says how
 * far it has come.
 *
 * - startOffset ≤ trimmedTo ≤ committedOffset ≤ endOffset, and durableOffset ≤ endOffset
 * - startOffset ≤ durableOffset, except after a reset until that is durable
 * - committedOffset may be above durableOffset: other replicas' disks were faster
 * - epochs never fall from one record to the next
 */
export interface RaftLog {
  /** The first batch that a follower can get begins here. */
  readonly startOffset: Offset;
  /** Readers see nothing below it, also after a power loss. A trim may end inside of a batch: it is not always `startOffset`. */
  readonly trimmedTo: Offset;
  /** Where a leader wants all replicas to begin, itself too when a majority does: `trimmedTo` or above. */
  readonly trimsTo: Offset;
  readonly endOffset: Offset;
  /** The records below it survive a power loss on this node. */
  readonly durableOffset: Offset;
  readonly committedOffset: Offset;
  readonly health: LogHealth;
  /** The disk is full: the log keeps what it has in memory and tries again. */
  readonly isFull: boolean;
  /** Compaction has removed tombstones below it, so a replica that has less must not go on from where it is. */
  readonly tombstonesDroppedTo: Offset;

  /** The newest voter set in the log. It is in force from its append on, and a truncation takes it back. */
  readonly voters: VoterSet;
  /** One past the batch that holds `voters`; 0 for the set with which the log began. */
  readonly votersOffset: Offset;
  /** The newest voter set must not be sent or committed yet: the driver is still recording outside the log that it exists. */
  readonly isStoringVoters?: boolean;
  /** The voter set of a log that ends at `endOffset`. */
  votersAt(endOffset: Offset): VoterSet;

  /** Epoch of the last record before `offset`, from `startOffset` to `endOffset`; 0 where no record has ever been. */
  epochBefore(offset: Offset): Epoch;
  /** The newest epoch that is not above `epoch`, and where it ends; null when the log only knows newer ones. */
  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null;

  /** The first batch begins at `endOffset`. */
  append(batches: readonly LogBatch[]): void;
  /** Appends a control batch that says who leads from here on. */
  appendLeaderChange(epoch: Epoch, leader: ReplicaId): void;
  /** Appends a control batch that holds a voter set. */
  appendVoters(epoch: Epoch, voters: VoterSet): void;
  /** Removes everything from `offset` on. */
  truncateFrom(offset: Offset): void;
  commitTo(offset: Offset): void;
  /** Readers no longer see records below `offset`. `trimmedTo` follows when they are committed and that is durable. */
  trimTo(offset: Offset): void;
  takeSnapshot(): LogSnapshot;
  /** Empties the log, which then begins and is committed at the snapshot's offset. */
  resetTo(snapshot: LogSnapshot): void;
}
