import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";

/** The replicas that count toward a quorum. */
export type VoterSet = readonly ReplicaId[];

/** The fields of a `RecordBatch` that Raft uses. */
export interface LogBatch {
  readonly baseOffset: Offset;
  /** One past the last record. */
  readonly endOffset: Offset;
  readonly leaderEpoch: Epoch;
  readonly sizeBytes: number;
}

/**
 * The state that a log needs to start at a later offset. Implementations add their own state about the earlier records.
 */
export interface LogSnapshot {
  /** Always a batch boundary. */
  readonly startOffset: Offset;
  /** Epoch of the record before `startOffset`. */
  readonly epoch: Epoch;
}

/**
 * `corrupt`: some records cannot be read. `failed`: the log accepts no more writes. Such a replica votes but should not
 * be leader. `stalled`: the disk does not respond. Such a replica campaigns only as a last resort.
 */
export type LogHealth = "good" | "corrupt" | "failed" | "stalled";

/**
 * A replica's log as Raft uses it. Changes take effect immediately in memory and reach the disk asynchronously;
 * `durableOffset` tracks that progress.
 *
 * - startOffset ≤ trimmedTo ≤ committedOffset ≤ endOffset, and durableOffset ≤ endOffset
 * - startOffset ≤ durableOffset, except while a reset is not yet durable
 * - committedOffset may exceed durableOffset if other replicas' disks were faster
 * - epochs never decrease from one record to the next
 */
export interface RaftLog {
  /** The base offset of the first batch that can be sent to a follower. */
  readonly startOffset: Offset;
  /** The durable log start offset for readers. It can be inside a batch, so it may differ from `startOffset`. */
  readonly trimmedTo: Offset;
  /**
   * The log start offset that the leader requests from all replicas, at least `trimmedTo`. It trims its own log after a
   * majority has.
   */
  readonly trimsTo: Offset;
  readonly endOffset: Offset;
  /** Records below this offset survive a power loss on this node. */
  readonly durableOffset: Offset;
  readonly committedOffset: Offset;
  readonly health: LogHealth;
  /** The disk is full. The log keeps unwritten records in memory and retries. */
  readonly isFull: boolean;
  /**
   * Compaction has removed tombstones below this offset, so a replica with a shorter log cannot resume from its end.
   */
  readonly tombstonesDroppedTo: Offset;

  /** The latest voter set in the log. It takes effect when appended, and a truncation rolls it back. */
  readonly voters: VoterSet;
  /** The end offset of the batch that holds `voters`, or 0 for the initial voter set. */
  readonly votersOffset: Offset;
  /**
   * True while the driver is still recording, outside the log, that the newest voter set exists. Until then, that set
   * must not be sent or committed.
   */
  readonly isStoringVoters?: boolean;
  /** The voter set of a log that ends at `endOffset`. */
  votersAt(endOffset: Offset): VoterSet;

  /**
   * The epoch of the last record before `offset`, which must be in `[startOffset, endOffset]`. 0 if there never was
   * one.
   */
  epochBefore(offset: Offset): Epoch;
  /** The largest epoch that is at most `epoch`, and its end offset. Null if the log has only later epochs. */
  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null;

  /** The first batch must start at `endOffset`. */
  append(batches: readonly LogBatch[]): void;
  /** Appends a LeaderChange control batch. */
  appendLeaderChange(epoch: Epoch, leader: ReplicaId): void;
  /** Appends a control batch that holds a voter set. */
  appendVoters(epoch: Epoch, voters: VoterSet): void;
  /** Removes all records at or after `offset`. */
  truncateFrom(offset: Offset): void;
  commitTo(offset: Offset): void;
  /**
   * Hides the records below `offset` from readers. `trimmedTo` advances once they are committed and the trim is
   * durable.
   */
  trimTo(offset: Offset): void;
  takeSnapshot(): LogSnapshot;
  /** Empties the log and sets its start offset and commit offset to the snapshot's offset. */
  resetTo(snapshot: LogSnapshot): void;
}
