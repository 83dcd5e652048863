/** The broker's request and response types. Every protocol translates to and from them. */
import type { Pending } from "../base/async.ts";
import type { Epoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { ClusterNode } from "../cluster/peers.ts";
import type { NodeDescription } from "../cluster/cluster_view.ts";
import type { RemoteStorage } from "../cluster/remote_log.ts";
import type { RecordInput, Schedule } from "../records/record.ts";
import type { TopicRegistry } from "./topic_registry.ts";
import type { CommitPolicyFactory } from "../cluster/partition_store.ts";
import type { FollowerState } from "../cluster/replica.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { ConfigChange } from "../metadata/topic_config.ts";

/** Kafka's `acks` levels 0, 1 and -1. */
export type Acks = "none" | "leader" | "all";

/**
 * The durability that an acknowledgment guarantees:
 *
 * - `memory`: held only in this process (`--memory`).
 * - `os`: in the page cache, so it survives a process crash.
 * - `interval`: synced within the flush interval.
 * - `fsync`: synced on this node, so it survives power loss.
 * - `quorum-fsync`: synced on a majority of the replicas.
 */
export type AckDurability = "memory" | "os" | "interval" | "fsync" | "quorum-fsync";

export interface ProduceOptions {
  /** Set by the dispatcher. Owns the pending bytes, a new producer and an auto-created topic. See `FairShare`. */
  readonly owner?: string;
  /**
   * The producer's first batch is unacknowledged. Fails with `out_of_order_sequence` unless the partition knows the
   * producer.
   */
  readonly followsFirst?: boolean;
  readonly acks: Acks;
  /**
   * Appends only if the log ends at this offset (HTTP If-Match). Otherwise fails with `offset_mismatch`, which includes
   * `tail`.
   */
  readonly expectedOffset?: Offset;
  /** Waits for an fsync before the acknowledgment, whatever the topic's `durability`. */
  readonly flushes?: boolean;
  /** Fails with `not_leader` unless this is the current leader epoch. Not for batches with a producer id. */
  readonly leaderEpoch?: Epoch;
  /** The idempotent producer of the records. Records that a partition already has are not stored again. */
  readonly producer?: RecordsProducer;
  /** Required for a transactional batch. */
  readonly transaction?: ProduceTransaction;
}

export interface ProduceTransaction {
  readonly transactionalId: string;
  /** See `VerifyRequest`. */
  readonly adds: boolean;
}

export interface IdempotentOptions extends Pick<ProduceOptions, "acks" | "expectedOffset" | "flushes"> {
  /** The ids of different owners never match. For a client, the dispatcher sets it to `ownerOf` the principal. */
  readonly owner?: string;
  /** Set by the dispatcher. Becomes `ProduceOptions.owner`. */
  readonly chargedTo?: string;
  /** The key only protects the client's own retries, so its window is `dedupRetryWindowMs`. */
  readonly isRetryKey?: boolean;
}

/** The idempotent producer of records that the broker batches. */
export interface RecordsProducer {
  readonly producerId: ProducerId;
  readonly epoch: number;
  /** The next sequence number per partition. Defaults to 0. */
  readonly sequences: ReadonlyMap<PartitionId, number>;
}

/** Records [first, first + count) of a partition were appended. */
export interface ProduceAck {
  readonly partition: PartitionId;
  readonly first: Offset;
  readonly count: number;
  /** The broker's append time if `message.timestamp.type=LogAppendTime`, otherwise -1. */
  readonly logAppendTimeMs: TimestampMs;
  readonly logStart: Offset;
  readonly durability: AckDurability;
  /** The number of bytes by which conversion to the topic's `compression.type` enlarged the batch, if it did. */
  readonly grownBytes?: number;
}

/** A partition's state for one idempotent producer. */
export interface ProducerDescription {
  readonly producerId: ProducerId;
  readonly epoch: number;
  readonly lastSequence: number;
  /** The maximum timestamp of the producer's last batch. */
  readonly lastTimestamp: TimestampMs;
  /** The first offset of the producer's open transaction, if it has one. */
  readonly transactionStart?: Offset;
}

/**
 * Kafka's `isolation.level`. A committed read stops at the last stable offset and omits aborted records. An uncommitted
 * read returns everything below the high watermark.
 */
export type Isolation = "committed" | "uncommitted";

/** Where a fetch starts in one partition. `latest` is where reads of its isolation level end. */
export type StartOffset = Offset | "earliest" | "latest";

export interface FetchPartition {
  readonly topic: string;
  /** If set, the fetch fails with `topic_id_mismatch` unless the topic has this id. */
  readonly topicId?: string;
  readonly partition: PartitionId;
  readonly offset: StartOffset;
  /** The byte limit for this partition. The first batch of the response is returned even if it is larger. */
  readonly maxBytes: number;
  /** The client's current leader epoch (KIP-320), if it has one. See `checkEpoch`. */
  readonly currentEpoch?: Epoch;
  /** The epoch of the client's last fetched record, if any. Used to detect log divergence. */
  readonly lastFetchedEpoch?: Epoch;
}

export interface FetchRequest {
  /** Set by the dispatcher. Owns the fetch while it waits. See `FairShare`. */
  readonly owner?: string;
  readonly partitions: readonly FetchPartition[];
  /** Default: `committed`. Only Kafka clients can choose. */
  readonly isolation?: Isolation;
  /**
   * Set if the client reads all partitions of one topic, to the count that it knows. The wait ends if the topic has
   * more.
   */
  readonly partitionsKnown?: number;
  /** The fetch returns as soon as this many bytes are available. */
  readonly minBytes: number;
  /** The maximum time to wait for `minBytes`. 0 returns immediately. */
  readonly waitMs: number;
  /** The byte limit for the entire response. The first batch is returned even if it is larger. */
  readonly maxBytes: number;
  /** The read inspects the log without consuming it, and is excluded from the consumption and latency metrics. */
  readonly isPeek?: boolean;
  /**
   * For callers that must reserve memory before a large read. If more than `LIMITS.smallRequestBytesMax` is available,
   * or the data is not cached, the fetch returns immediately without batches. See `isWithheld`.
   */
  readonly isSmallOnly?: boolean;
  /**
   * The shared response memory budget, from which each read reserves. Omit it if the memory is accounted for elsewhere.
   */
  readonly memory?: ReadMemory;
}

/** A memory budget for reads. */
export interface ReadMemory {
  /**
   * Reserves as much of `wantedBytes` as is available, and always a small minimum. Release it when the read has
   * finished.
   */
  reserve(wantedBytes: number): number;
  release(bytes: number): void;
  /**
   * Waits for memory, or returns null if it can be reserved immediately. If this method is absent, reads never wait.
   * `hasAtMost` reports whether the available data fits in a number of bytes, so that a small read need not queue
   * behind large ones.
   */
  waitForCapacity?(wantedBytes: number, hasAtMost?: (bytes: number) => boolean): MemoryReservation | null;
}

/** A read that waits for memory. Resolves with the bytes reserved, or 0 if it was canceled first. */
export type MemoryReservation = Pending<number>;

/**
 * One partition of a fetch response. It has only complete batches, and the first contains `offset` unless that is the
 * log end or an aborted record.
 */
export interface FetchedPartition {
  readonly topic: string;
  /** Absent if the topic did not exist. */
  readonly topicId?: string;
  readonly partition: PartitionId;
  /** The resolved start offset. The caller must skip earlier records in the first batch. */
  readonly offset: Offset;
  readonly batches: readonly RecordBatch[];
  readonly highWatermark: Offset;
  /** The last stable offset: no transaction below it is open. */
  readonly lastStable: Offset;
  readonly logStart: Offset;
  /**
   * Set if the client's log has diverged (KIP-595), to the end of its last epoch in this log. `batches` is then empty.
   */
  readonly diverging?: EpochEnd;
  /** An error that affects only this partition. */
  readonly error?: SentinelError;
}

/** A fetch in progress. `cancel` resolves it early with the available data. */
export type PendingFetch = Pending<readonly FetchedPartition[]>;

/** The end of a leader epoch: the start offset of the next epoch, or the log end offset. */
export interface EpochEnd {
  readonly epoch: Epoch;
  readonly endOffset: Offset;
}

/**
 * The target of `listOffset`: an end of the log, the record with the highest timestamp, or the first record at or after
 * a timestamp.
 */
export type OffsetSpec = TieredOffsetSpec | "earliest" | "latest" | "newest" | TimestampMs;

/** The result of `listOffset`. */
export interface ListedOffset extends OffsetAndTimestamp {
  /** The leader epoch at the offset, or -1 if unknown. */
  readonly epoch: Epoch;
}

export interface OffsetAndTimestamp {
  readonly offset: Offset;
  /** -1 if the offset does not identify a record, as at the log end. */
  readonly timestamp: TimestampMs;
}

/** A partition according to the metadata and this node's view of the cluster. */
export interface PartitionDescription {
  readonly partition: PartitionId;
  /** Null if no leader is known. */
  readonly leader: NodeId | null;
  readonly epoch: Epoch;
  readonly replicas: readonly NodeId[];
  /** The replicas that keep up with the leader; see `IsrView`. Empty if no leader is known. */
  readonly isr: readonly NodeId[];
  /** The replicas on nodes that are down. Absent if there are none. */
  readonly down?: readonly NodeId[];
  /** A human-readable reason, if this node's replica is offline because of corruption or a storage failure. */
  readonly offline?: string;
}

/** The state of one replica. The leader's state is authoritative for the partition. */
export interface PartitionState {
  readonly partition: PartitionId;
  /** Log start offset. */
  readonly start: Offset;
  /** Log end offset, including uncommitted records. */
  readonly end: Offset;
  readonly highWatermark: Offset;
  /** The last stable offset, where committed reads end. Absent unless an open transaction keeps it below `highWatermark`. */
  readonly lastStable?: Offset;
  /** The total size of the log's segments. */
  readonly bytes: number;
  /** A human-readable reason, if the replica is offline because of corruption or a storage failure. */
  readonly offline?: string;
  /**
   * Describes corruption that the scrubber found and that no read has hit since. The intact records are still served.
   * Peers receive this field by name, so it cannot be renamed.
   */
  readonly damaged?: string;
  /** Set if the replica is a leader with followers. */
  readonly followers?: readonly FollowerState[];
}

export interface TopicDescription {
  readonly name: string;
  readonly topicId: string;
  /** The configs that are set on the topic, with Kafka's names and string values. */
  readonly config: Readonly<Record<string, string>>;
  /** Defaults from dynamic broker configs, which `config` overrides. Absent if there are none. */
  readonly inheritedConfig?: Readonly<Record<string, string>>;
  readonly partitions: readonly PartitionDescription[];
}

/** A partition description with its leader's state. */
export type PartitionWithState = PartitionDescription & PartitionState;

/** A topic description with the state of each partition's leader. */
export interface TopicWithState extends TopicDescription {
  readonly partitions: readonly PartitionWithState[];
}

export interface CreateTopicOptions {
  /** Set by the dispatcher. Owns the topic and its partitions. See `FairShare`. */
  readonly owner?: string;
  /** Default: the broker's `--partitions`. */
  readonly partitions?: number;
  /**
   * The replication factor. The default, -1, selects 3 if there are at least three nodes and durability is fsync,
   * otherwise 1.
   */
  readonly replicas?: number;
  /** The replica nodes of each partition, preferred leader first. Replaces `partitions` and `replicas`. */
  readonly assignment?: Assignment;
  readonly config?: Readonly<Record<string, string>>;
}

/** The replica nodes of each partition. All lists have the same length and contain only nodes of the cluster. */
export type Assignment = readonly (readonly NodeId[])[];

/** The topic that a valid create request would produce. */
export interface TopicPlan {
  readonly topicId: string;
  readonly partitions: number;
  readonly replicas: number;
  readonly config: Readonly<Record<string, string>>;
}

/** A change to a topic. */
export interface TopicChange {
  /** The partition count can only increase. */
  readonly partitions?: number;
  /** The assignment of the added partitions: one list per new partition, with the topic's replication factor. */
  readonly added?: Assignment;
  /** Absent fields stay unchanged. */
  readonly config?: Readonly<Record<string, ConfigChange>>;
  /** If true, configs that `config` does not list are reset to their defaults. */
  readonly replacesConfig?: boolean;
}

/** The data directory and its disk space. */
export interface LogDirectoryDescription {
  readonly path: string;
  /** The size of the file system, or null if unknown. */
  readonly totalBytes: number | null;
  /** The disk space available to this process. */
  readonly usableBytes: number | null;
}

export type { NodeDescription };

export interface ClusterDescription {
  /** The nodes that are being removed, whether up or down. They receive no new replicas. */
  readonly leaving?: readonly NodeId[];
  readonly clusterId: string;
  /** -1 if no controller is known. */
  readonly controller: NodeId;
  /** Increases with each controller election. */
  readonly controllerEpoch: Epoch;
  /** The nodes that are up, starting with the responding node. */
  readonly nodes: readonly NodeDescription[];
  /** The nodes that are unreachable from the responding node. */
  readonly down: readonly NodeDescription[];
}

/** The broker's counters and gauges, which `src/metrics` renders. */
export interface BrokerCounters {
  recordsProduced: number;
  recordsConsumed: number;
  bytesProduced: number;
  bytesConsumed: number;
  errors: number;
  /** Completed compaction passes, followed by their totals. */
  compactionPasses: number;
  compactionReadBytes: number;
  compactionWrittenBytes: number;
  compactionRemovedRecords: number;
  compactionMs: number;
  compactionFailures: number;
  /** Partitions whose last compaction attempt failed. */
  compactionFailedPartitions: number;
  /** Segment bytes uploaded to and downloaded from the object store, and failed tiered storage operations. */
  bucketUploadedBytes: number;
  bucketDownloadedBytes: number;
  bucketFailures: number;
  /** Bytes that await upload, in the partitions that this node leads. */
  readonly bucketPendingBytes: number;
  /** Every write before this time is in the object store. 0 unless this node has recorded that as the controller. */
  bucketSavedMs: TimestampMs;
  /** Bytes read by the scrubber, and its completed passes. */
  scrubReadBytes: number;
  scrubPasses: number;
  /** Corrupt ranges reported in total, and those that are currently known. */
  scrubCorruptions: number;
  scrubCorruptRanges: number;
  /** Bytes left to read in the current pass. */
  scrubRemainingBytes: number;
  /** The time by which the age of the last complete pass exceeds the scrub period. */
  scrubLagMs: number;
  /** Completed key lookups, and those that found a record. */
  keyLookups: number;
  keyLookupsFound: number;
  /** Key indexes rebuilt because they did not match their log, and failed index updates. */
  keyIndexRebuilds: number;
  keyIndexFailures: number;
  /** Records that were not stored again, because of their `dedupId` or idempotency key. */
  duplicateRecords: number;
  scheduledRecordsPublished: number;
}

/** Callbacks for events that belong to no request, and optional components. */
export interface BrokerHooks {
  readonly onError?: (error: SentinelError) => void;
  /** Events for the broker's log that are not errors. */
  readonly log?: (level: "info" | "warn", message: string) => void;
  /** Called when the first ACL is created. From then on, users can do only what ACLs allow. */
  readonly onFirstAcl?: () => void;
  /** Called once the data directory exists and this process owns it. */
  readonly onDirectoryReady?: () => void;
  /** Omitted for a standalone broker. */
  readonly cluster?: ClusterNode;
  /** The keys that encrypt the secrets of push subscriptions, current one first. Omitted without a secret file. */
  readonly pushKeys?: readonly Uint8Array[] | undefined;
  /** Omitted without tiered storage. */
  readonly tier?: BucketHooks | undefined;
  /** Only tests set it. */
  readonly commitPolicyOf?: CommitPolicyFactory;
}

export interface BucketHooks extends RemoteStorage {
  /** Set by the broker. */
  topics: TopicRegistry;
  /** Whether topics are being restored, so that the groups may be missing. */
  readonly isRestoring: boolean;
  /** With `upload`, it also starts uploading everything, without waiting for the upload interval. */
  backupReport(upload: boolean): BackupReport;
}

/** How far the object store is behind. */
export interface BackupStatus {
  /** Every write that was acknowledged at least this long ago is in the bucket. Null if that is unknown. */
  readonly behindMs: number | null;
  /** Approximately how much is not uploaded. */
  readonly pendingBytes: number;
  /** Why uploads are failing, or why `behindMs` is unknown. */
  readonly errors: readonly string[];
}

/** The status of the partitions that one node leads. */
export interface BackupReport extends BackupStatus {
  readonly partitions: number;
  /** The number of partitions in the cluster that belong in the bucket. */
  readonly expectedPartitions: number;
}

/**
 * The local log start offset, the last uploaded offset, and the first offset not yet uploaded (KIP-405, KIP-1005,
 * KIP-1023).
 */
export type TieredOffsetSpec = "earliest-local" | "latest-uploaded" | "earliest-pending";

/** A record with the partition that the producer specified, if any. */
export interface ProducerRecord {
  readonly record: RecordInput;
  readonly partition?: PartitionId;
  /** For `produceIdempotent`: the first record with this id wins. */
  readonly dedupId?: string;
  /** For `scheduled.produce`: when to append the record. */
  readonly schedule?: Schedule;
}

/** The outcome for one partition of a multi-partition produce request. */
export type ProduceOutcome =
  | {
    readonly ok: true;
    readonly ack: ProduceAck;
    readonly indexes: readonly number[];
    /** The records were stored by an earlier request, or earlier in this one, at these offsets. */
    readonly isDuplicate?: boolean;
  }
  | {
    readonly ok: false;
    readonly partition: PartitionId;
    readonly error: unknown;
    readonly indexes: readonly number[];
  };

/** The result of a request with an idempotency key or `dedupId`s. */
export interface IdempotentResult {
  /** True if nothing was appended because earlier requests stored all records. */
  readonly replayed: boolean;
  /** One outcome per contiguous offset range. A partition can have several if some of its records are duplicates. */
  readonly outcomes: readonly ProduceOutcome[];
}

/** Looks up partition states at the partitions' leaders, which may be other nodes. */
export interface PartitionStateSource {
  /** One list per topic, in request order and indexed by partition. An unknown topic has an empty list. */
  partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]>;
}
