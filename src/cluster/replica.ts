/** One partition as the broker sees it, whether it stands on one node or on several. */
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
import type { CompactionNeed, CompactionResult, CompactionTools } from "../storage/log_compaction.ts";
import type { LogSettings } from "../storage/partition_log.ts";
import type { RetentionSettings } from "../storage/retention_point.ts";
import type { RemoteLog } from "./remote_log.ts";
import type { Scrubbing } from "../storage/scrub.ts";
import type { ProducerBatch, ProducerState } from "../storage/producer_states.ts";

export interface ReplicaSettings {
  readonly durability: Durability;
  readonly log: LogSettings;
  /** Set when the log's past is in a bucket: the retention of all of it. That of `log` is about the disk then. */
  readonly bucket?: RetentionSettings;
}

/** An append that has its offsets. */
export interface ReplicaAppend {
  readonly first: Offset;
  /** Resolves when the wished copies have it; fails when it was taken back. */
  readonly acknowledged: Promise<void>;
  /** Set when nothing was appended, since the producer's batch is in the log already: `first` is where. */
  readonly original?: ProducerBatch;
}

export interface AppendOptions {
  /** The epoch that the caller believes in: in any other one the append fails with `not_leader`. Absent: any. */
  readonly epoch?: Epoch;
}

/** Compaction of a partition, up to what is committed. See `LogCompaction`. */
export interface ReplicaCompaction {
  need(nowMs: TimestampMs): Promise<CompactionNeed | null>;
  compact(nowMs: TimestampMs, tools: CompactionTools): Promise<CompactionResult>;
}

/** Another replica, as its leader sees it. */
export interface FollowerState {
  readonly node: NodeId;
  /** Committed offsets that it is not known to have on its disk. */
  readonly lag: number;
  /** False: it lacks some, and has not caught up for `LIMITS.replicaLagMsMax`. */
  readonly isInSync: boolean;
}

export interface Replica {
  readonly topic: string;
  readonly partition: PartitionId;
  /** Batches below it are committed, including Raft control batches. Clients are given `visibleHighWatermark` instead. */
  readonly highWatermark: Offset;
  readonly startOffset: Offset;
  readonly endOffset: Offset;
  /**
   * `highWatermark` without trailing Raft control batches, and at least `startOffset`. It never decreases from one leader to
   * the next. Offsets from here to `highWatermark` are valid positions that have nothing to read yet.
   */
  readonly visibleHighWatermark: Offset;
  /** `endOffset` without trailing Raft control batches. */
  readonly visibleEndOffset: Offset;
  readonly epoch: Epoch;
  /** The node that leads the partition, as far as this node knows; null: none is known. */
  readonly leader: NodeId | null;
  /** Whether this replica leads, and knows everything that is committed: it takes records and may be read. */
  readonly isLeader: boolean;
  /** Left out or empty unless it leads others. */
  readonly followers?: readonly FollowerState[];
  readonly sizeBytes: number;
  /** Why it takes no writes, or null. */
  readonly failure: SentinelError | null;

  /**
   * Resolves when the queue has room for more; fails with `overloaded` when too many wait already. Null: there is room
   * now. Waiting callers go first, so a producer's requests keep their order.
   */
  waitForRoom(): Promise<void> | null;
  /**
   * Appends the batches as one contiguous run. Throws what the log throws; nothing is appended then. A batch with a
   * producer id comes alone, and its sequence is checked first: a retry of one that was appended is
   * not appended again, and is acknowledged when that one is; any other than the next is refused with
   * `out_of_order_sequence` or `invalid_producer_epoch`, and a new producer with `overloaded` when there are too many.
   */
  append(batches: readonly RecordBatch[], options?: AppendOptions): ReplicaAppend;
  /** Whole committed batches from `from` on; see `PartitionLog.read`. Reads for clients use `readVisible`. */
  read(from: Offset, maxBytes: number): RecordBatch[] | Promise<RecordBatch[]>;
  /** The most that a read from `from` gives now. Infinity: more than `bytesMax`, or only the disk knows. */
  tailBytes?(from: Offset, bytesMax: number): number;
  /**
   * Where the largest epoch up to `epoch` ends: the start of the next larger one, or the log's end. For one below all
   * that the log has, that epoch and the log's start. Null above them all.
   */
  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null;
  /** The epoch of the batch that holds `offset`; −1 when it is not known. */
  epochAt(offset: Offset): Epoch;
  /** First committed batch that ends above `from` (default: `startOffset`) and reaches `timestamp`, or null. */
  batchForTimestamp(timestamp: TimestampMs, from?: Offset): Promise<RecordBatch | null>;
  /** A producer's state in this partition, counting all that is appended; null when it is not known. */
  producer(producerId: ProducerId): ProducerState | null;
  /** All producers that wrote here within `producerIdExpirationMs`. */
  producers(): readonly ProducerState[];
  trimBefore(offset: Offset): Promise<void>;
  applyRetention(nowMs: TimestampMs): Promise<number>;
  /** Left out or null where nothing can be compacted. */
  readonly compaction?: ReplicaCompaction | null;
  /** Left out or null where the partition has no files of its own. */
  readonly scrubbing?: Scrubbing | null;
  /** Left out or null where nothing is in a bucket. */
  readonly past?: RemoteLog | null;
  configure(settings: ReplicaSettings): void;
  /**
   * Resolves when a majority has said that this replica still leads: then it knows all that was committed before the call
   * (Raft's read index). Fails with `not_leader`. Left out or null: there is no other replica.
   */
  confirmLeadership?(): Promise<void> | null;
  /** Lets another node lead, within a moment. False: it could not now, or this replica does not lead. */
  handOverTo(node: NodeId): boolean;
  /** The voters of the partition. Left out or null: there is no other replica, or none here that would know. */
  readonly members?: PartitionMembers | null;
  /**
   * The nodes that should have the partition's replicas, the preferred leader first. The leader goes there step by step:
   * a new replica gets the log first, and votes when it has caught up; then an old one goes. So every replica is told.
   * `observers` get the log too, and no vote.
   */
  setMembers?(nodes: readonly NodeId[], observers?: readonly NodeId[]): void;
  /** Counts what leaders have sent it. While it stands still, no leader counts on this replica anew. */
  readonly leaderMessages?: number;
  /** Why it helps no majority now although its log is well. Left out or null: it does. */
  readonly handicap?: "disk_full" | "no_voter" | null;
  /** It may lack records that it acknowledged, and its vote does not count until a leader has repaired it. */
  readonly isSuspect?: boolean;
  /** Its log has turned out to be corrupt, and will be rebuilt when a leader makes contact. */
  readonly isCorrupt?: boolean;
  /**
   * Reports corruption in the log's files. If the partition has other replicas, this one goes offline and is rebuilt
   * from them. A sole replica keeps serving what it can.
   */
  onCorruption?(error: SentinelError): void;

  /** Called each time the high watermark rises, or when reading will fail from now on. Must not throw. */
  readonly onAdvance: Set<() => void>;
  /** Called when `leader`, `isLeader` or `epoch` has changed. Must not throw. */
  readonly onRole: Set<() => void>;
  /** Closes the log; waiting and later calls fail with `reason`. Idempotent. */
  close(reason: SentinelError): Promise<void>;
}

/** The refusal of a replica that does not lead its partition. */
export function notLeader({ topic, partition, leader }: Replica): SentinelError {
  const name = partitionName(topic, partition);
  if (leader === null) return new SentinelError("not_leader", `${name} has no leader now`);
  return new SentinelError("not_leader", `Node ${leader} leads ${name}`, { facts: { leader } });
}

/** The refusal of an offset that the partition does not have, or has no longer. */
export function outOfRange(replica: Replica, offset: Offset): SentinelError {
  const { topic, partition, startOffset, visibleHighWatermark: highWatermark } = replica;
  const detail = `Offset ${offset} is outside ${
    partitionName(topic, partition)
  }, which holds ${startOffset} to ${highWatermark}`;
  return new SentinelError("offset_out_of_range", detail, { facts: { earliest: startOffset, tail: highWatermark } });
}

/**
 * A refusal that rests on what the log lacks, or `not_leader`. A leader that was replaced and does not know yet lacks the
 * newest records: by its word a consumer would give up its position, and a producer its batch.
 */
export async function confirmedRefusal(replica: Replica | undefined, refusal: SentinelError): Promise<SentinelError> {
  return await replica?.confirmLeadership?.()?.then(() => refusal, asSentinelError) ?? refusal;
}
