/** The broker's interface to one partition, whether or not it is replicated. */
import {
  type Epoch,
  type NodeId,
  type Offset,
  type PartitionId,
  partitionName,
  type ProducerId,
  type TimestampMs,
} from "../base/ids.ts";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import type { Durability, PartitionMembers } from "./commit_policy.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { OmittedBytes } from "../storage/committed_reader.ts";
import type { CompactionNeed, CompactionResult, CompactionTools } from "../storage/log_compaction.ts";
import type { LogSettings } from "../storage/partition_log.ts";
import type { RetentionSettings } from "../storage/retention_point.ts";
import type { RemoteLog } from "./remote_log.ts";
import type { Scrubbing } from "../storage/scrub.ts";
import type { OffsetRange, ProducerBatch, ProducerState } from "../storage/producer_states.ts";
import type { OpenTransaction } from "../storage/transaction_states.ts";

export interface ReplicaSettings {
  readonly durability: Durability;
  readonly log: LogSettings;
  /**
   * Set for tiered topics: the retention of the entire log. The retention in `log` then applies to the local disk only.
   */
  readonly bucket?: RetentionSettings;
  /** `retention.unfinished.enable`: time-based retention needs the committed offsets of the topic's queues. */
  readonly retainsUnfinished?: true;
}

/** An append that has been assigned offsets. */
export interface ReplicaAppend {
  readonly first: Offset;
  /** Resolves when the records are committed. Fails if they are rolled back. */
  readonly acknowledged: Promise<void>;
  /** Set if the batch was a duplicate and nothing was appended. `first` is then the offset of the original. */
  readonly original?: ProducerBatch;
}

export interface AppendOptions {
  /** If set, the append fails with `not_leader` unless this is the current leader epoch. */
  readonly epoch?: Epoch;
  /** Owns the state of an idempotent producer that is new to the partition. */
  readonly owner?: string;
  /** Acknowledge only after fsync, whatever the topic's durability. Transactional batches and markers always are. */
  readonly sync?: boolean;
}

/** Compacts the committed part of a partition. See `LogCompaction`. */
export interface ReplicaCompaction {
  /** Neither method considers records at or above `upTo`. */
  need(nowMs: TimestampMs, upTo?: Offset): Promise<CompactionNeed | null>;
  /** See `CompactionBounds` for the two times. */
  compact(nowMs: TimestampMs, tools: CompactionTools, latestMs?: TimestampMs, upTo?: Offset): Promise<CompactionResult>;
}

/** The leader's view of a follower. */
export interface FollowerState {
  readonly node: NodeId;
  /** The number of committed offsets that the follower has not acknowledged as durable. */
  readonly lag: number;
  /** Whether the follower is a voter that keeps up with the leader. See `Progress.isInSync`. */
  readonly isInSync: boolean;
  /** The time since the follower's last reply, and since it was last caught up. Absent until it replies to this leader. */
  readonly replyAgeMs?: number;
  readonly caughtUpAgeMs?: number;
}

export interface Replica {
  readonly topic: string;
  readonly partition: PartitionId;
  /** Batches below it are committed, including Raft control batches. Clients are given `visibleHighWatermark` instead. */
  readonly highWatermark: Offset;
  readonly startOffset: Offset;
  readonly endOffset: Offset;
  /** `startOffset` without the records that exist only in tiered storage. Absent if there is no local log. */
  readonly localStartOffset?: Offset;
  /**
   * The part of the local log that may have batches with deduplication ids, including uncommitted ones. Null if it has
   * never had any, and absent if there is no local log.
   */
  readonly dedupRange?: OffsetRange | null;
  /** The local log is synced up to this offset. Absent if there is no local log. */
  readonly durableOffset?: Offset;
  /**
   * `highWatermark` without trailing Raft control batches, and at least `startOffset`. It never decreases from one leader to
   * the next. Offsets from here to `highWatermark` are valid positions that have nothing to read yet.
   */
  readonly visibleHighWatermark: Offset;
  /**
   * Every transaction that starts below it has a committed marker (KIP-98). In `[startOffset, highWatermark]`, and equal
   * to `highWatermark` unless a transaction is open. Clients are given `visibleLastStableOffset` instead.
   */
  readonly lastStableOffset: Offset;
  /** `lastStableOffset` without the Raft control batches directly below it. */
  readonly visibleLastStableOffset: Offset;
  /**
   * The end of the last non-transactional data batch between `lastStableOffset` and `highWatermark`: such records are
   * acknowledged, but an open transaction keeps committed reads from reaching them. Otherwise at most `lastStableOffset`.
   */
  readonly nonTransactionalEnd?: Offset;
  /** `endOffset` without trailing Raft control batches. */
  readonly visibleEndOffset: Offset;
  readonly epoch: Epoch;
  /** The partition's leader as known to this node, or null if unknown. */
  readonly leader: NodeId | null;
  /**
   * Whether this replica is the leader and its high watermark is up to date, so that it can serve produce and fetch
   * requests.
   */
  readonly isLeader: boolean;
  /** Absent or empty unless this replica is the leader of a replicated partition. */
  readonly followers?: readonly FollowerState[];
  readonly sizeBytes: number;
  /** The error for which the replica rejects writes, or null. */
  readonly failure: SentinelError | null;

  /**
   * Resolves when the write queue has capacity, or returns null if it has capacity now. Fails with `overloaded` if too
   * many callers are waiting. Callers are served in FIFO order, which preserves the order of a producer's requests.
   */
  waitForCapacity(): Promise<void> | null;
  /**
   * Increases when appends that had timed out are committed after all, and `onRole` is then notified. State that was
   * derived from the results of appends must be reloaded from the log.
   */
  readonly lateCommits?: number;
  /**
   * The error for new appends while records whose append has timed out are uncommitted, or null. `onAdvance` is notified
   * when it is set.
   */
  readonly appendRejection?: SentinelError | null;
  /**
   * Appends the batches at contiguous offsets. If the log throws, nothing is appended.
   *
   * A batch with a producer id must be appended by itself, and its sequence is validated first. A duplicate is not
   * appended again and is acknowledged together with the original. Any other unexpected batch is rejected with
   * `out_of_order_sequence` or `invalid_producer_epoch`. A new producer is rejected with `overloaded` if the producer
   * limit is reached. A transaction marker (`buildMarkerBatch`) has no sequence and is exempt from these checks.
   */
  append(batches: readonly RecordBatch[], options?: AppendOptions): ReplicaAppend;
  /** Resolves when the local log is synced, whatever the topic's durability. Absent if there is no local log. */
  flush?(): Promise<void>;
  /**
   * Reads complete committed batches starting at `from`; see `PartitionLog.read`. Reads for clients use `readVisible`.
   */
  read(from: Offset, maxBytes: number): RecordBatch[] | Promise<RecordBatch[]>;
  /**
   * Like `read`, but stops at `lastStableOffset` and omits aborted batches; see `omitAborted`. `maxBytes` applies before
   * they are omitted. From `lastStableOffset` to `endOffset` it returns nothing.
   */
  readCommitted(from: Offset, maxBytes: number, counter?: OmittedBytes): RecordBatch[] | Promise<RecordBatch[]>;
  /**
   * An upper bound on the bytes that a read from `from` returns now. Infinity if that exceeds `bytesMax` or is unknown
   * without a disk read.
   */
  tailBytes?(from: Offset, bytesMax: number): number;
  /**
   * Limits a client's wait for a read or trim of a replicated partition, which a stalled disk could block forever. Fails
   * with `not_leader` when this replica stops being the leader, and with `timed_out` after `clientDiskWaitMsMax`.
   */
  withDeadline?<Result>(work: Promise<Result>): Promise<Result>;
  /**
   * Returns the largest epoch that is at most `epoch`, and its end offset: the start of the next epoch, or the log end
   * offset. For an epoch older than any in the log, returns that epoch and the log start offset. Returns null for a
   * future epoch.
   */
  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null;
  /** The epoch of the batch that holds `offset`; −1 when it is not known. */
  epochAt(offset: Offset): Epoch;
  /** First committed batch that ends above `from` (default: `startOffset`) and reaches `timestamp`, or null. */
  batchForTimestamp(timestamp: TimestampMs, from?: Offset): Promise<RecordBatch | null>;
  /** A producer's state in this partition, including uncommitted appends. Null if the producer is unknown. */
  producer(producerId: ProducerId): ProducerState | null;
  /** All producers that wrote here within `producerIdExpirationMs`. */
  producers(): readonly ProducerState[];
  /** A producer's transaction that has records and no marker in this log, counting uncommitted appends. */
  openTransaction(producerId: ProducerId): OpenTransaction | null;
  /** All such transactions, oldest first, even those whose producer has expired. */
  openTransactions(): readonly OpenTransaction[];
  /** Fails with `offset_out_of_range` above `lastStableOffset`. */
  trimBefore(offset: Offset): Promise<void>;
  applyRetention(nowMs: TimestampMs, retainedFrom?: Offset): Promise<number>;
  /** Absent or null if the replica cannot be compacted. */
  readonly compaction?: ReplicaCompaction | null;
  /** Absent or null if the partition has no files of its own. */
  readonly scrubbing?: Scrubbing | null;
  /** Absent or null if the partition does not use tiered storage. */
  readonly remote?: RemoteLog | null;
  configure(settings: ReplicaSettings): void;
  /**
   * Resolves when a majority has confirmed that this replica is still the leader, so it has everything that was
   * committed before the call (Raft's ReadIndex). Fails with `not_leader`. Absent or null if there is no other replica.
   */
  confirmLeadership?(): Promise<void> | null;
  /**
   * Starts a leadership transfer to `node`. Returns false if this replica is not the leader or `node` cannot take over
   * now.
   */
  transferLeadershipTo(node: NodeId): boolean;
  /** The partition's voters. Absent or null if the partition is not replicated or has no replica on this node. */
  readonly members?: PartitionMembers | null;
  /**
   * Sets the assigned nodes, preferred leader first. The leader converges one step at a time: a new replica starts as a
   * learner and becomes a voter once it has caught up, then an old voter is removed. Leadership can change meanwhile,
   * so call this on every replica. `observers` receive the log but never vote.
   */
  setMembers?(nodes: readonly NodeId[], observers?: readonly NodeId[]): void;
  /**
   * The number of messages received from leaders. While it stays constant, no leader has started to rely on this
   * replica again.
   */
  readonly leaderMessages?: number;
  /** Why the replica cannot contribute to a quorum although its log is intact. Absent or null if it can. */
  readonly quorumProblem?: "disk_full" | "no_voter" | null;
  /**
   * Whether the replica may lack records that it acknowledged. Its vote does not count until a leader has repaired it.
   */
  readonly isSuspect?: boolean;
  /** Whether the log is corrupt. It is rebuilt when a leader makes contact. */
  readonly isCorrupt?: boolean;
  /**
   * Reports corruption in the log's files. If the partition has other replicas, this one goes offline and is rebuilt
   * from them. A sole replica keeps serving what it can.
   */
  onCorruption?(error: SentinelError): void;

  /** Called whenever the high watermark advances, and when the replica fails or closes. Must not throw. */
  readonly onAdvance: Set<() => void>;
  /** Called when `leader`, `isLeader` or `epoch` has changed. Must not throw. */
  readonly onRole: Set<() => void>;
  /** Closes the log; waiting and later calls fail with `reason`. Idempotent. */
  close(reason: SentinelError): Promise<void>;
}

/** The error for a request that reached a replica other than the leader. */
export function notLeader({ topic, partition, leader }: Replica): SentinelError {
  const name = partitionName(topic, partition);
  if (leader === null) return new SentinelError("not_leader", `${name} currently has no leader`);
  return new SentinelError("not_leader", `The leader of ${name} is node ${leader}`, { details: { leader } });
}

/** The error for an offset that is outside the partition's log. `tail` is where committed reads end. */
export function outOfRange(replica: Replica, offset: Offset): SentinelError {
  const { topic, partition, startOffset, visibleHighWatermark: highWatermark } = replica;
  const detail = `Offset ${offset} is out of range for ${partitionName(topic, partition)}: ` +
    `the log start offset is ${startOffset} and the high watermark is ${highWatermark}`;
  const details = { earliest: startOffset, tail: replica.visibleLastStableOffset };
  return new SentinelError("offset_out_of_range", detail, { details });
}

/**
 * Returns `rejection` once leadership is confirmed, and `not_leader` otherwise. Use it for errors that are based on
 * records missing from the log. A stale leader lacks the newest records, and its error would make a consumer reset its
 * offset or a producer drop its batch.
 */
export async function confirmRejection(replica: Replica | undefined, rejection: SentinelError): Promise<SentinelError> {
  return await replica?.confirmLeadership?.()?.then(() => rejection, asSentinelError) ?? rejection;
}

/** See `Replica.withDeadline`. */
export function withDeadline<Result>(replica: Replica, work: Promise<Result>): Promise<Result> {
  return replica.withDeadline?.(work) ?? work;
}
