/** The broker's requests and answers. Every protocol translates to and from these types. */
import type { Pending } from "../base/async.ts";
import type { Epoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { ClusterNode } from "../cluster/peers.ts";
import type { NodeDescription } from "../cluster/cluster_view.ts";
import type { LocalLog, RemoteLog } from "../cluster/remote_log.ts";
import type { RecordInput } from "../records/record.ts";
import type { TopicRegistry } from "./topic_registry.ts";
import type { RuleOf } from "../cluster/partition_store.ts";
import type { FollowerState } from "../cluster/replica.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { ConfigChange } from "../metadata/topic_config.ts";

/** How many copies an acknowledgement waits for (Kafka's acks 0, 1, −1). */
export type Acks = "none" | "leader" | "all";

/**
 * What an acknowledgement stands on. `memory`: this process (`--memory`); `os`: the page cache, survives the process;
 * `interval`: synced within the flush interval; `fsync`: survives power loss here; `quorum-fsync`: on a majority of nodes.
 */
export type AckDurability = "memory" | "os" | "interval" | "fsync" | "quorum-fsync";

export interface ProduceOptions {
  /** The producer is new, and this is not its first batch: `out_of_order_sequence` unless the partition knows it. */
  readonly followsFirst?: boolean;
  readonly acks: Acks;
  /** Append only if the partition ends at this offset (HTTP If-Match); else `offset_mismatch` with `tail`. */
  readonly expectedOffset?: Offset;
  /** Of `produceIdempotent`: earlier keys of the topic whose requests will not be sent again. They make room for others. */
  readonly doneKeys?: readonly string[];
  /** Records of this producer: those that the partitions have already are not stored again. */
  readonly producer?: RecordsProducer;
}

/** The producer of records that are not in a batch yet. */
export interface RecordsProducer {
  readonly producerId: ProducerId;
  readonly epoch: number;
  /** The sequence of the next record in each partition; 0 where none is named. */
  readonly sequences: ReadonlyMap<PartitionId, number>;
}

/** Records [first, first + count) of a partition were appended. */
export interface ProduceAck {
  readonly partition: PartitionId;
  readonly first: Offset;
  readonly count: number;
  /** The broker's append time for `message.timestamp.type=LogAppendTime`, else −1. */
  readonly logAppendTimeMs: TimestampMs;
  readonly logStart: Offset;
  readonly durability: AckDurability;
  /** Set when the topic's `compression.type` has made the batch larger: by so many bytes. */
  readonly grownBytes?: number;
}

/** What a partition knows of one idempotent producer. */
export interface ProducerDescription {
  readonly producerId: ProducerId;
  readonly epoch: number;
  readonly lastSequence: number;
  /** The largest timestamp of its last batch. */
  readonly lastTimestamp: TimestampMs;
}

/** Where a fetch starts in one partition. */
export type StartOffset = Offset | "earliest" | "latest";

export interface FetchPartition {
  readonly topic: string;
  /** The incarnation of the topic that the offset belongs to; another one is `topic_id_mismatch`. Absent: any. */
  readonly topicId?: string;
  readonly partition: PartitionId;
  readonly offset: StartOffset;
  /** Most bytes of this partition; the first batch of the answer is always whole. */
  readonly maxBytes: number;
  /** The leader epoch that the reader knows (KIP-320); see `checkEpoch`. Absent: it knows none. */
  readonly currentEpoch?: Epoch;
  /** The epoch of the last record that the reader has, which it holds against our log. Absent: nothing to compare. */
  readonly lastFetchedEpoch?: Epoch;
}

export interface FetchRequest {
  readonly partitions: readonly FetchPartition[];
  /** The caller reads all partitions of one topic and knows so many: when there are more, the wait ends. Absent: it does not. */
  readonly partitionsKnown?: number;
  /** Answer as soon as this many bytes are there, or … */
  readonly minBytes: number;
  /** … after this long. 0: at once. */
  readonly waitMs: number;
  /** Most bytes of the whole answer; the first batch is always whole. */
  readonly maxBytes: number;
  /** Somebody looks at the log and consumes nothing: the read counts in no metric. */
  readonly isPeek?: boolean;
  /**
   * For a caller who must find memory before it gets much. If there is more than `LIMITS.smallRequestBytesMax`, or it is not
   * in memory, the answer comes at once and without batches; see `isWithheld`.
   */
  readonly isSmallOnly?: boolean;
  /** Asked before each look into the log: what the answers of all callers may take. Absent: it counts elsewhere. */
  readonly memory?: ReadMemory;
}

/** Room for what reads bring into memory. */
export interface ReadMemory {
  /** As much of `wantedBytes` as there is room for, at least a small part; to be given back when the read is over. */
  handleFrame(wantedBytes: number): number;
  giveBack(bytes: number): void;
  /**
   * A wait until there is room; null: `take` finds some now. Absent: reads never wait. `hasAtMost` says whether all that
   * there is to read has so many bytes at most: a small read need not wait behind large ones.
   */
  awaitRoom?(wantedBytes: number, hasAtMost?: (bytes: number) => boolean): MemoryReservation | null;
}

/** A read that waits for memory. Resolves with the bytes reserved, or 0 if it was canceled first. */
export type MemoryReservation = Pending<number>;

/** One partition's part of a fetch: whole batches, the first of which contains `offset` (unless at the end). */
export interface FetchedPartition {
  readonly topic: string;
  /** Of the topic that was read; absent when there was none. */
  readonly topicId?: string;
  readonly partition: PartitionId;
  /** The offset asked for, resolved: where reading began. Records before it in the first batch are to be skipped. */
  readonly offset: Offset;
  readonly batches: readonly RecordBatch[];
  readonly highWatermark: Offset;
  /** Below it no transaction is undecided: what readers of committed records see. */
  readonly lastStable: Offset;
  readonly logStart: Offset;
  /** The reader's last record is not ours: where our log left its epoch (KIP-595). No batches then. */
  readonly diverging?: EpochEnd;
  /** What went wrong in this partition alone; the others' answers stand. */
  readonly error?: SentinelError;
}

/** A wait that its caller may end early: `cancel` makes the promise resolve with what is there. */
export type PendingFetch = Pending<readonly FetchedPartition[]>;

/** The end of a leader epoch in a log: the start of the next one, or the log's end. */
export interface EpochEnd {
  readonly epoch: Epoch;
  readonly endOffset: Offset;
}

/** What `listOffset` looks for: an end of the log, its newest record by time, or the first one at or after a time. */
export type OffsetSpec = BucketPlace | "earliest" | "latest" | "newest" | TimestampMs;

/** Where something is in a log. */
export interface ListedOffset extends OffsetAndTimestamp {
  /** The leader epoch of that place; −1 when it is not known. */
  readonly epoch: Epoch;
}

export interface OffsetAndTimestamp {
  readonly offset: Offset;
  /** −1 when no record is meant (the end of the log). */
  readonly timestamp: TimestampMs;
}

/** A partition as the metadata and this node know it. */
export interface PartitionDescription {
  readonly partition: PartitionId;
  /** Null: no leader is known. */
  readonly leader: NodeId | null;
  readonly epoch: Epoch;
  readonly replicas: readonly NodeId[];
  readonly isr: readonly NodeId[];
  /** Set when this node's replica is offline (damaged or failed storage): what is wrong, for people. */
  readonly offline?: string;
}

/** What a replica knows of its partition; of the leader's, that is how the partition is. */
export interface PartitionState {
  readonly partition: PartitionId;
  /** Log start offset. */
  readonly start: Offset;
  /** Log end offset: also what is not committed. */
  readonly end: Offset;
  readonly highWatermark: Offset;
  /** Bytes of the log's segments. */
  readonly bytes: number;
  /** Set when the replica is offline (damaged or failed storage): what is wrong, for people. */
  readonly offline?: string;
  /** A description of damage that the scrub found and no read has met since. The rest is served. */
  readonly damaged?: string;
  /** Set when it leads other replicas. */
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

/** A partition with what its leader knows. */
export type WholePartition = PartitionDescription & PartitionState;

/** A topic with what the leaders of its partitions know. */
export interface TopicWithState extends TopicDescription {
  readonly partitions: readonly WholePartition[];
}

export interface CreateTopicOptions {
  /** Default: the broker's `--partitions`. */
  readonly partitions?: number;
  /** −1, the default: three, or as many as there are nodes; one where records are not synced. */
  readonly replicas?: number;
  /** The nodes of each partition, the preferred leader first, instead of `partitions` and `replicas`. */
  readonly assignment?: Assignment;
  readonly config?: Readonly<Record<string, string>>;
}

/** For each partition its nodes, as many for each; all are of the cluster. */
export type Assignment = readonly (readonly NodeId[])[];

/** A topic that could be made. */
export interface TopicPlan {
  readonly topicId: string;
  readonly partitions: number;
  readonly replicas: number;
  readonly config: Readonly<Record<string, string>>;
}

/** A change to a topic. */
export interface TopicChange {
  /** May only grow. */
  readonly partitions?: number;
  /** Where the partitions go that are added; as many as those, with as many nodes each as the others have. */
  readonly added?: Assignment;
  /** Absent fields stay unchanged. */
  readonly config?: Readonly<Record<string, ConfigChange>>;
  /** Settings that `config` does not name return to their defaults instead. */
  readonly replacesConfig?: boolean;
}

/** The data directory, and the room around it. */
export interface LogDirectoryDescription {
  readonly path: string;
  /** Of the file system that it lies on; null: the disk cannot tell. */
  readonly totalBytes: number | null;
  /** Bytes of the disk that this process may still use. */
  readonly usableBytes: number | null;
}

export type { NodeDescription };

export interface ClusterDescription {
  /** Those of the nodes, up or down, that are being removed: they take no new replica. */
  readonly leaving?: readonly NodeId[];
  readonly clusterId: string;
  /** −1: none is known now. */
  readonly controller: NodeId;
  /** A later controller has a larger one. */
  readonly controllerEpoch: Epoch;
  /** Those that are up, the one that answers first. */
  readonly nodes: readonly NodeDescription[];
  /** Those that the one that answers cannot reach. */
  readonly down: readonly NodeDescription[];
}

/** Counters and gauges of the broker's own work; metrics reads them. */
export interface BrokerCounters {
  recordsProduced: number;
  recordsConsumed: number;
  bytesProduced: number;
  bytesConsumed: number;
  errors: number;
  /** Passes of the background compactor that were finished, and what they did. */
  compactionPasses: number;
  compactionReadBytes: number;
  compactionWrittenBytes: number;
  compactionRemovedRecords: number;
  compactionMs: number;
  compactionFailures: number;
  /** Compacted partitions that could not be compacted and were not since. */
  compactionFailedPartitions: number;
  /** Bytes of segments that went to the bucket and came from it; work with it that failed. */
  bucketUploadedBytes: number;
  bucketDownloadedBytes: number;
  bucketFailures: number;
  /** Bytes of the partitions that this node leads which should be in the bucket, and are not yet. */
  readonly bucketPendingBytes: number;
  /** Topics and offsets in the bucket are at least as new as this; 0: this node has saved none. */
  bucketSavedMs: TimestampMs;
  /** Bytes that the scrub has read, and its finished passes. */
  scrubReadBytes: number;
  scrubPasses: number;
  /** Places with damage that it has told, and how many there are now. */
  scrubDamage: number;
  scrubDamagedPlaces: number;
  /** Bytes that the current pass has still to read. */
  scrubRemainingBytes: number;
  /** How long ago the next pass should have come to where the last one is. */
  scrubLagMs: number;
  /** Lookups by key that were answered, and those of them that found a record. */
  keyLookups: number;
  keyLookupsFound: number;
  /** Indexes of keys that were not their log's and were built anew, and steps that failed. */
  keyIndexRebuilds: number;
  keyIndexFailures: number;
  /** Idempotency keys that are kept, and requests that were answered from one. */
  idempotencyKeys: number;
  idempotencyReplays: number;
}

/** Events of a broker that belong to no request. */
export interface BrokerHooks {
  readonly onError?: (error: SentinelError) => void;
  /** Events for the broker's log that are not errors. */
  readonly log?: (level: "info" | "warn", message: string) => void;
  /** Since this moment users may do only what ACLs allow. */
  readonly onFirstAcl?: () => void;
  /** The data directory is there and is ours. */
  readonly onDirectoryReady?: () => void;
  /** Left out: the broker is alone. */
  readonly cluster?: ClusterNode;
  /** Left out: it has no bucket. */
  readonly tier?: BucketHooks | undefined;
  /** Only tests set it. */
  readonly ruleOf?: RuleOf;
}

export interface BucketHooks {
  readonly pastOf: (present: LocalLog) => RemoteLog;
  /** Set by the broker. */
  topics: TopicRegistry;
}

/** The first offset on the disk, the last one in the bucket, and the one behind that (KIP-405, 1005, 1023). */
export type BucketPlace = "earliest-local" | "latest-uploaded" | "earliest-pending";

/** A record and the partition that its producer chose, if it did. */
export interface ProducerRecord {
  readonly record: RecordInput;
  readonly partition?: PartitionId;
}

/** The outcome for one partition of a produce that touched several. */
export type ProduceOutcome =
  | { readonly ok: true; readonly ack: ProduceAck; readonly indexes: readonly number[] }
  | {
    readonly ok: false;
    readonly partition: PartitionId;
    readonly error: unknown;
    readonly indexes: readonly number[];
  };

/** What became of a request with an idempotency key. */
export interface IdempotentResult {
  /** Nothing was appended now: an earlier request with the key has stored everything, and this is its answer. */
  readonly replayed: boolean;
  /** One for each run of offsets; a partition has several where a crash came between. */
  readonly outcomes: readonly ProduceOutcome[];
}

/** Looks up partition states at the partitions' leaders, which may be other nodes. */
export interface PartitionStateSource {
  /** One list per topic, in request order and indexed by partition. An unknown topic has an empty list. */
  partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]>;
}
