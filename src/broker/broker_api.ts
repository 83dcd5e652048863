/**
 * What a protocol may ask of the broker. `Broker` implements it; the handlers see only this, so that a test can stand in
 * for the broker where the protocol alone matters.
 *
 * Every method answers with values or fails with a `SentinelError`; whatever a request says, it cannot end the process.
 */
import type { Epoch, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { StoreStats } from "../storage/key_value_store.ts";
import type { ConfigEntry } from "../metadata/config_entry.ts";
import type { GroupsApi } from "../coordinator/group/groups_api.ts";
import type { KeysApi } from "../partitions/key_index/types.ts";
import type { SecurityApi } from "../security/types.ts";
import type { LatencyHistogram, ProduceStageLatencies } from "../partitions/counters.ts";
import type { PlacementApi } from "../metadata/cluster_status.ts";
import type { BrokerConfigChange } from "../metadata/dynamic_broker_configs.ts";
import type { TopicConfig } from "../metadata/topic_config.ts";
import type {
  BrokerCounters,
  ClusterDescription,
  CreateTopicOptions,
  EpochEnd,
  FetchRequest,
  IdempotentResult,
  ListedOffset,
  LogDirectoryDescription,
  OffsetAndTimestamp,
  OffsetSpec,
  PartitionState,
  PendingFetch,
  ProduceAck,
  ProduceOptions,
  ProduceOutcome,
  ProducerDescription,
  ProducerRecord,
  TopicChange,
  TopicDescription,
  TopicPlan,
  TopicWithState,
} from "../partitions/types.ts";

export interface BrokerApi extends RecordsApi, TopicsApi, NodeApi {
  /** Consumer groups and the positions that they commit. */
  readonly groups: GroupsApi;
  /** The newest records of keys. */
  readonly keys: KeysApi;
  /** Users, and tokens. */
  readonly access: SecurityApi;
  readonly placement: PlacementApi;
  describeCluster(): ClusterDescription;
}

/** Done where the partition is led. */
export interface RecordsApi {
  /**
   * Appends records, each to the partition it names or the partitioner picks (keyed: murmur2 as the Java client; the
   * rest of one call stick to one partition, round robin between calls). Everything is validated before a byte is
   * written: a bad record fails the whole call with `invalid_record` or `too_large` and pointers `/records/N…`, and
   * creates no topic. The run for one partition is contiguous, cut into batches of at most `max.message.bytes`.
   *
   * `indexes` of an outcome are positions in `records`, in the order of the offsets. Outcomes are sorted by partition.
   * With acks `none` it resolves as soon as the records are in the queue. A topic that is missing is made when
   * auto-create is on, else `unknown_topic`.
   */
  produceRecords(topic: string, records: readonly ProducerRecord[], options: ProduceOptions): Promise<ProduceOutcome[]>;

  /**
   * As `produceRecords`, but once for each key of 1 to 255 visible ASCII characters, in this incarnation of the topic,
   * for `idempotencyRetentionMs`: sent again, the request is answered as it was the first time, also after a crash, and what
   * a crash kept from being stored is appended. `idempotency_mismatch` for the key of another request,
   * `request_in_flight` while the first is in work, `overloaded` when there are too many keys, `invalid_parameter` with
   * acks `none`. When some partitions fail, the same request sent again stores what is missing.
   */
  produceOnce(
    topic: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult>;

  /**
   * Appends one of Kafka's batches as it is. One with a producer id is appended once: a retry is answered as the original
   * was, when that is safe; `out_of_order_sequence`, `invalid_producer_epoch`; a transaction's batch is
   * `forbidden_transactional_id`. No partition: one is chosen round robin. The batch's bytes are the broker's afterwards.
   */
  produceBatch(
    topic: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck>;

  /** A producer id that was never given out, even before a crash; its first epoch is 0, its first sequence 0. */
  allocateProducerId(): Promise<ProducerId>;

  /** The producers that wrote to a partition within a day, by what is appended. `unknown_topic`, `unknown_partition`. */
  describeProducers(topic: string, partition: PartitionId): Promise<readonly ProducerDescription[]>;

  /**
   * Reads whole batches from several partitions, waiting until there is `minBytes` or the time is over. Faults of one
   * partition are in its own answer. Fails as a whole only with `overloaded` or `shutting_down`.
   */
  fetch(request: FetchRequest): PendingFetch;

  /** The first offset whose record is at or after a time, or the log's ends. */
  offsetFor(
    topic: string,
    partition: PartitionId,
    at: "earliest" | "latest" | TimestampMs,
  ): Promise<OffsetAndTimestamp>;

  /**
   * As `offsetFor`, but null where there is no such record, with the leader epoch of the place, and held against the
   * leader epoch that the caller knows: `fenced_leader_epoch`, `unknown_leader_epoch`.
   */
  listOffset(
    topic: string,
    partition: PartitionId,
    at: OffsetSpec,
    currentEpoch?: Epoch,
  ): Promise<ListedOffset | null>;

  /** Where the largest epoch up to `epoch` ends (KIP-101); null when `epoch` lies above all that the log has. */
  offsetForLeaderEpoch(
    topic: string,
    partition: PartitionId,
    epoch: Epoch,
    currentEpoch?: Epoch,
  ): Promise<EpochEnd | null>;

  /** Removes everything before `offset` (Kafka's DeleteRecords); returns the new log start offset. */
  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset>;
}

/** What the metadata know is answered at once. What needs the controller or a leader is a promise. */
export interface TopicsApi {
  /** Durable when it resolves. `topic_exists`, `invalid_topic`, `invalid_config`, `invalid_partitions`, `invalid_replication_factor`. */
  createTopic(name: string, options?: CreateTopicOptions): Promise<TopicWithState>;
  /** Everything that `createTopic` checks, and nothing made. What it would be, with an id of its own. */
  checkNewTopic(name: string, options?: CreateTopicOptions): TopicPlan;
  /** `unknown_topic`, also when the topic of this name has another id. The data is gone and a new topic of the same name starts empty. */
  deleteTopic(name: string, topicId?: string): Promise<void>;
  alterTopic(name: string, change: TopicChange): Promise<TopicWithState>;
  /** Everything that `alterTopic` checks, and nothing changed. */
  checkTopicChange(name: string, change: TopicChange): void;
  /** The topic, made with the defaults when it is missing; `unknown_topic` when auto-create is off. Two at once get the same. */
  getOrCreateTopic(name: string): Promise<TopicDescription>;
  /**
   * Another node may have made one of these topics just now: resolves when this one has looked. Null: they are known, or
   * there is no other node to ask.
   */
  learnTopics(names: readonly string[]): Promise<void> | null;
  /**
   * Resolves when the partitions of a just created or expanded topic have elected leaders, at the latest
   * `topicLeadersMsMax` after that change. Null if there is nothing to wait for.
   */
  waitForFirstLeaders(topic: string): Promise<void> | null;
  /** Null when there is no such topic. */
  describeTopic(name: string): TopicDescription | null;
  /** What the leaders of each topic's partitions know, in the order of both; nothing of a topic that does not exist. */
  partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]>;
  /** What this node's own replicas of the topic know, whoever leads. */
  ownPartitions(topic: string): readonly PartitionState[];
  /** Sorted by name; internal topics are left out unless they are asked for. */
  topicNames(options?: { readonly withInternal?: boolean }): string[];
  /** Partitions of a topic that is made without a number. */
  readonly partitionsDefault: number;
  /** Number of partitions, or null when there is no such topic: cheaper than a description. */
  partitionCount(topic: string): number | null;

  /** The name of the topic that has this id now, or null. */
  topicNameById(topicId: string): string | null;

  /** Every setting of a topic, sorted by name; null when there is no such topic. */
  describeTopicConfig(name: string): readonly ConfigEntry[] | null;
  /** As it would be for a topic with these settings. */
  describeConfig(config: TopicConfig): readonly ConfigEntry[];
}

/** Of this node alone. */
export interface NodeApi {
  /** Every setting of this broker that is true, sorted by name. */
  describeBrokerConfig(): readonly ConfigEntry[];
  /** Alters dynamic broker configs. Throws `invalid_request` for a read-only config or an invalid value. */
  alterBrokerConfig(change: BrokerConfigChange, options?: { readonly validateOnly?: boolean }): Promise<void>;
  describeLogDirectory(): Promise<LogDirectoryDescription>;
  /** False until recovery is done and after a stop began. */
  readonly isReady: boolean;

  readonly counters: BrokerCounters;
  readonly produceLatency: LatencyHistogram;
  readonly fetchLatency: LatencyHistogram;
  readonly stepTimes: ProduceStageLatencies;
  /** Of the node's tree; null where there is none. */
  treeStats(): StoreStats | null;
  readonly startedMonotonicMs: number;
}
