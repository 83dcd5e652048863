/** A minimal in-memory broker for protocol tests. It stores batches in arrays and supports long-poll fetches. */
import { LIMITS } from "../../src/base/limits.ts";
import type { Epoch, Offset, PartitionId, TimestampMs } from "../../src/base/ids.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { NO_SECURITY } from "../broker/stub_security.ts";
import { NO_GROUPS } from "../broker/stub_groups.ts";
import type { GroupsApi } from "../../src/coordinator/group/groups_api.ts";
import type { NodeStats } from "../../src/broker/operations/cluster.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import type { KeyIndexProgress, KeyLookup, KeyLookupRequest, KeysApi } from "../../src/partitions/key_index/types.ts";
import { describeTopicConfig } from "../../src/metadata/describe_config.ts";
import { withPartitionStates } from "../../src/partitions/describe_topic.ts";
import { emptyCounters, LatencyHistogram, ProduceStageLatencies } from "../../src/partitions/counters.ts";
import type {
  BrokerCounters,
  ClusterDescription,
  CreateTopicOptions,
  EpochEnd,
  FetchedPartition,
  FetchPartition,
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
} from "../../src/partitions/types.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";

interface FakePartition {
  batches: RecordBatch[];
  logStart: Offset;
  highWatermark: Offset;
}

interface FakeTopic {
  readonly name: string;
  readonly partitions: FakePartition[];
  config: Record<string, string>;
}

export interface FakeBrokerOptions {
  /** The default partition count of new topics. */
  readonly partitions?: number;
  readonly autoCreate?: boolean;
  /** The timestamp for records that have none. */
  readonly nowMs?: () => TimestampMs;
}

const TOPIC_NAME = /^[a-zA-Z0-9._-]{1,249}$/;

export class FakeBroker implements BrokerApi {
  readonly topics: Map<string, FakeTopic> = new Map();
  readonly counters: BrokerCounters = emptyCounters();
  readonly produceLatency: LatencyHistogram = new LatencyHistogram();
  readonly fetchLatency: LatencyHistogram = new LatencyHistogram();
  readonly produceStages: ProduceStageLatencies = new ProduceStageLatencies();
  readonly startedMonotonicMs = 0;
  groups: GroupsApi = NO_GROUPS;
  readonly isFeatureEnabled = (): boolean => true;
  readonly security = NO_SECURITY;
  readonly streams: BrokerApi["streams"] = {
    create: noStreams,
    append: noStreams,
    delete: noStreams,
    describe: noStreams,
    read: () => ({ result: noStreams(), cancel: () => {} }),
    ownStats: { streams: 0, waitingReaders: 0, appends: 0, appendedBytes: 0, expired: 0 },
  };
  readonly scheduled: BrokerApi["scheduled"] = {
    produce: () => Promise.reject(new SentinelError("unsupported_version", "The fake broker does not delay records")),
    list: async () => ({ records: [], total: 0, hasMore: false }),
    cancel: () => Promise.reject(new SentinelError("unknown_scheduled_record", "Nothing is scheduled")),
    ownCount: 0,
  };
  readonly executeTransaction: BrokerApi["executeTransaction"] = noTransactions;
  readonly authorizeTransactions = (): void => {};
  readonly transactions: BrokerApi["transactions"] = {
    findCoordinator: noTransactions,
    init: noTransactions,
    addPartitions: noTransactions,
    addGroup: noTransactions,
    end: noTransactions,
    abort: noTransactions,
    abortInPartition: noTransactions,
    describe: noTransactions,
    list: async () => [],
    stats: { ids: 0, open: 0, oldestOpenMs: 0, committed: 0, aborted: 0, timedOut: 0 },
  };
  readonly placement: BrokerApi["placement"] = {
    describe: () => new Map(),
    electPreferred: async () => "leads_already",
    reassign: async () => {},
    moves: () => [],
    throttle: async () => {},
    removeNode: async () => {},
    cancelRemoval: async () => {},
    fenceNode: async () => {},
    balance: async () => [],
    describeQuorum: async () => ({ leader: 1, epoch: 0, highWatermark: 0, voters: [], observers: [] }),
    status: async () => ({
      nodes: [],
      voters: [],
      viewAgeMs: 0,
      moves: [],
      throttle: null,
      removals: [],
      troubles: [],
      isSafeToStop: true,
      unsafeReasons: [],
      downtimeReasons: [],
    }),
  };
  readonly partitionsDefault: number = 1;
  notReadyReasons: readonly string[] = [];

  get isReady(): boolean {
    return this.notReadyReasons.length === 0;
  }

  /** If set, produce calls wait for this promise before appending. */
  produceGate: Promise<void> | null = null;
  /** If set, produce calls fail with this error. */
  produceError: SentinelError | null = null;
  /** The options of every produce call, in call order. */
  readonly produceCalls: ProduceOptions[] = [];
  /** The number of fetches that are currently waiting. */
  waits = 0;

  readonly #options: FakeBrokerOptions;
  readonly #wakeUps: Set<() => void> = new Set();
  #nextPartition = 0;

  constructor(options: FakeBrokerOptions = {}) {
    this.#options = options;
  }

  async produceRecords(
    topic: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    this.produceCalls.push(options);
    if (this.produceGate !== null) await this.produceGate;
    if (this.produceError !== null) throw this.produceError;
    const count = this.#topicFor(topic).partitions.length;
    const sticky = this.#nextPartition++ % count;
    const indexesByPartition = new Map<PartitionId, number[]>();
    records.forEach((routed, index) => {
      const partition = routed.partition ?? sticky;
      if (partition >= count) throw new SentinelError("unknown_partition", `partition ${partition} does not exist`);
      const indexes = indexesByPartition.get(partition) ?? [];
      indexes.push(index);
      indexesByPartition.set(partition, indexes);
    });
    return [...indexesByPartition].sort(([a], [b]) => a - b).map(([partition, indexes]) => ({
      ok: true,
      indexes,
      ack: this.append(
        topic,
        partition,
        buildRecordBatch(indexes.map((index) => records[index]!.record), { nowMs: this.#nowMs() }),
      ),
    }));
  }

  /** Stored results by topic and idempotency key. */
  readonly keyed = new Map<string, readonly ProduceOutcome[]>();

  async produceIdempotent(
    topic: string,
    key: string | null,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    const scoped = `${topic} ${key}`;
    const kept = this.keyed.get(scoped);
    if (kept !== undefined) return { replayed: true, outcomes: kept };
    const outcomes = await this.produceRecords(topic, records, options);
    if (key !== null) this.keyed.set(scoped, outcomes);
    return { replayed: false, outcomes };
  }

  /** Every key lookup, in call order. Tests replace `lookUp` to control the result. */
  readonly lookups: KeyLookupRequest[] = [];
  lookUp: (request: KeyLookupRequest) => KeyLookup | Promise<KeyLookup> = ({ topic }) => {
    throw new SentinelError("unknown_topic", `topic ${topic} does not exist`);
  };
  indexes: readonly KeyIndexProgress[] = [];
  readonly keys: KeysApi = {
    lookUp: async (request) => {
      this.lookups.push(request);
      return await this.lookUp(request);
    },
    progress: () => this.indexes,
  };

  producerIds = 0;
  /** Returned for every partition. */
  producers: ProducerDescription[] = [];

  async produceBatch(
    topic: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    this.produceCalls.push(options);
    if (this.produceGate !== null) await this.produceGate;
    if (this.produceError !== null) throw this.produceError;
    const count = this.#topicFor(topic).partitions.length;
    const chosen = partition ?? this.#nextPartition++ % count;
    if (chosen >= count) throw new SentinelError("unknown_partition", `partition ${chosen} does not exist`);
    if (!batch.hasValidCrc()) throw new SentinelError("corrupt_batch", "the checksum is wrong");
    return this.append(topic, chosen, new RecordBatch(batch.bytes.slice()));
  }

  /** Appends a batch to a partition, auto-creating the topic if needed. */
  append(topic: string, partition: PartitionId, batch: RecordBatch): ProduceAck {
    const log = this.#topicFor(topic).partitions[partition]!;
    const first = log.highWatermark;
    batch.stamp(first, 0);
    log.batches.push(batch);
    log.highWatermark = batch.endOffset;
    this.counters.recordsProduced += batch.recordCount;
    this.counters.bytesProduced += batch.sizeBytes;
    for (const wakeUp of [...this.#wakeUps]) wakeUp();
    return {
      partition,
      first,
      count: batch.recordCount,
      logAppendTimeMs: -1,
      logStart: log.logStart,
      durability: "memory",
    };
  }

  async allocateProducerId(): Promise<bigint> {
    this.producerIds += 1;
    return BigInt(this.producerIds - 1);
  }

  async describeProducers(topic: string, partition: PartitionId): Promise<readonly ProducerDescription[]> {
    if (this.topics.get(topic)?.partitions[partition] === undefined) {
      throw new SentinelError("unknown_partition", `${topic}-${partition} does not exist`);
    }
    return this.producers;
  }

  fetch(request: FetchRequest): PendingFetch {
    const { result, cancel } = this.#fetch(request);
    if (!request.isSmallOnly) return { result, cancel };
    const isSmall = ({ batches, highWatermark }: FetchedPartition): boolean =>
      batches.at(-1)?.endOffset === highWatermark && batches[0]!.sizeBytes <= LIMITS.smallRequestBytesMax;
    return {
      result: result.then((parts) => parts.map((part) => isSmall(part) ? part : { ...part, batches: [] })),
      cancel,
    };
  }

  #fetch(request: FetchRequest): PendingFetch {
    const read = (): FetchedPartition[] => request.partitions.map((part) => this.#read(part));
    // Resolve "latest" and "earliest" once, at the time of the call.
    const resolved = read();
    const fixed = request.partitions.map((part, index) => ({ ...part, offset: resolved[index]!.offset }));
    const readFixed = (): FetchedPartition[] => fixed.map((part) => this.#read(part));
    const enough = (parts: FetchedPartition[]): boolean =>
      parts.some((part) => part.error !== undefined) ||
      parts.reduce((sum, part) => sum + part.batches.reduce((bytes, batch) => bytes + batch.sizeBytes, 0), 0) >=
        request.minBytes;
    if (request.waitMs === 0 || enough(resolved)) return { result: Promise.resolve(resolved), cancel: () => {} };
    let finish: () => void = () => {};
    const result = new Promise<FetchedPartition[]>((resolve) => {
      this.waits += 1;
      finish = () => {
        if (!this.#wakeUps.delete(wakeUp)) return;
        this.waits -= 1;
        clearTimeout(timer);
        resolve(readFixed());
      };
      const wakeUp = (): void => {
        if (enough(readFixed())) finish();
      };
      this.#wakeUps.add(wakeUp);
      const timer = setTimeout(finish, request.waitMs);
    });
    return { result, cancel: () => finish() };
  }

  #read(part: FetchPartition): FetchedPartition {
    const log = this.topics.get(part.topic)?.partitions[part.partition];
    const nothing = { ...part, offset: 0, batches: [], highWatermark: 0, lastStable: 0, logStart: 0 };
    if (!this.topics.has(part.topic)) {
      return { ...nothing, error: new SentinelError("unknown_topic", `topic ${part.topic} does not exist`) };
    }
    if (log === undefined) {
      return {
        ...nothing,
        error: new SentinelError("unknown_partition", `partition ${part.partition} does not exist`),
      };
    }
    const offset = part.offset === "earliest"
      ? log.logStart
      : part.offset === "latest"
      ? log.highWatermark
      : part.offset;
    const ends = {
      offset,
      highWatermark: log.highWatermark,
      lastStable: log.highWatermark,
      logStart: log.logStart,
    };
    if (offset < log.logStart || offset > log.highWatermark) {
      return {
        ...part,
        ...ends,
        batches: [],
        error: new SentinelError(
          "offset_out_of_range",
          `offset ${offset} is outside ${log.logStart}…${log.highWatermark}`,
          { details: { earliest: log.logStart, tail: log.highWatermark } },
        ),
      };
    }
    const batches: RecordBatch[] = [];
    let bytes = 0;
    for (const batch of log.batches) {
      if (batch.endOffset <= offset) continue;
      if (batches.length > 0 && bytes + batch.sizeBytes > part.maxBytes) break;
      batches.push(batch);
      bytes += batch.sizeBytes;
    }
    return { ...part, ...ends, batches };
  }

  async offsetFor(
    topic: string,
    partition: PartitionId,
    at: "earliest" | "latest" | TimestampMs,
  ): Promise<OffsetAndTimestamp> {
    const log = this.#existing(topic).partitions[partition];
    if (log === undefined) throw new SentinelError("unknown_partition", `partition ${partition} does not exist`);
    if (at === "earliest") return { offset: log.logStart, timestamp: -1 };
    const batch = at === "latest" ? undefined : log.batches.find((candidate) => candidate.maxTimestamp >= at);
    if (batch === undefined) return { offset: log.highWatermark, timestamp: -1 };
    return { offset: batch.baseOffset, timestamp: batch.baseTimestamp };
  }

  async listOffset(topic: string, partition: PartitionId, at: OffsetSpec): Promise<ListedOffset | null> {
    if (at === "latest-uploaded" || at === "earliest-pending") return null;
    const place = at === "newest" ? "latest" : at === "earliest-local" ? "earliest" : at;
    return { ...await this.offsetFor(topic, partition, place), epoch: 0 };
  }

  async offsetForLeaderEpoch(topic: string, partition: PartitionId, epoch: Epoch): Promise<EpochEnd | null> {
    return epoch === 0 ? { epoch, endOffset: this.#existing(topic).partitions[partition]!.highWatermark } : null;
  }

  async getOrCreateTopic(name: string): Promise<TopicDescription> {
    this.#topicFor(name);
    return this.describeTopic(name)!;
  }

  async deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    const log = this.#existing(topic).partitions[partition]!;
    log.logStart = Math.max(log.logStart, offset);
    log.batches = log.batches.filter((batch) => batch.endOffset > log.logStart);
    return log.logStart;
  }

  async deleteRecords(topic: string, partition: PartitionId, before: Offset | "latest"): Promise<Offset> {
    const offset = before === "latest" ? (await this.offsetFor(topic, partition, before)).offset : before;
    return await this.deleteRecordsBefore(topic, partition, offset);
  }

  async createTopic(name: string, options: CreateTopicOptions = {}): Promise<TopicWithState> {
    if (this.topics.has(name)) throw new SentinelError("topic_exists", `topic ${name} exists`);
    this.#create(name, options.partitions);
    this.topics.get(name)!.config = { ...options.config };
    return await withPartitionStates(this, this.describeTopic(name)!);
  }

  async deleteTopic(name: string): Promise<void> {
    this.#existing(name);
    this.topics.delete(name);
  }

  async alterTopic(
    name: string,
    change: TopicChange,
  ): Promise<TopicWithState> {
    const topic = this.#existing(name);
    if (change.partitions !== undefined) {
      if (change.partitions < topic.partitions.length) {
        throw new SentinelError("invalid_partitions", `${change.partitions} is below ${topic.partitions.length}`);
      }
      while (topic.partitions.length < change.partitions) topic.partitions.push(emptyPartition());
    }
    for (const [key, value] of Object.entries(change.config ?? {})) {
      if (typeof value === "string") topic.config[key] = value;
      else delete topic.config[key];
    }
    return await withPartitionStates(this, this.describeTopic(name)!);
  }

  describeTopic(name: string): TopicDescription | null {
    const topic = this.topics.get(name);
    if (topic === undefined) return null;
    return {
      name,
      topicId: "AAAAAAAAQACAAAAAAAAAAA",
      config: topic.config,
      partitions: topic.partitions.map((_log, partition) => ({
        partition,
        leader: 1,
        epoch: 0,
        replicas: [1],
        isr: [1],
      })),
    };
  }

  refreshIfUnknown(): null {
    return null;
  }

  async partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]> {
    return topics.map((topic) => this.ownPartitions(topic));
  }

  ownPartitions(name: string): readonly PartitionState[] {
    return (this.topics.get(name)?.partitions ?? []).map((log, partition) => ({
      partition,
      start: log.logStart,
      end: log.highWatermark,
      highWatermark: log.highWatermark,
      bytes: log.batches.reduce((sum, batch) => sum + batch.sizeBytes, 0),
    }));
  }

  topicNames(): string[] {
    return [...this.topics.keys()].sort();
  }

  partitionCount(topic: string): number | null {
    return this.topics.get(topic)?.partitions.length ?? null;
  }

  checkNewTopic(_name: string, options: CreateTopicOptions = {}): TopicPlan {
    const { partitions = 1, config = {} } = options;
    return { topicId: "AAAAAAAAQACAAAAAAAAAAA", partitions, replicas: 1, config };
  }

  checkTopicChange(name: string): void {
    this.#existing(name);
  }

  topicNameById(topicId: string): string | null {
    return this.topicNames().find((name) => this.describeTopic(name)!.topicId === topicId) ?? null;
  }

  describeTopicConfig(): null {
    return null;
  }

  describeConfig(config: Readonly<Record<string, string>>): ReturnType<BrokerApi["describeConfig"]> {
    return describeTopicConfig(config, { durability: "fsync", engine: "log", segmentBytesMin: 1 });
  }

  waitForFirstLeaders(): null {
    return null;
  }

  async alterBrokerConfig(): Promise<void> {}

  describeBrokerConfig(): [] {
    return [];
  }

  async backupStatus(_upload: boolean): ReturnType<BrokerApi["backupStatus"]> {
    return { behindMs: 0, pendingBytes: 0, errors: [] };
  }

  async describeLogDirectory(): Promise<LogDirectoryDescription> {
    return { path: "/memory", totalBytes: null, usableBytes: null };
  }

  describeLocalReplicas(names: readonly string[] | null): ReadonlyMap<string, readonly PartitionState[]> {
    return new Map((names ?? this.topicNames()).map((name) => [name, this.ownPartitions(name)]));
  }

  nodeStats(): NodeStats {
    const { counters, produceLatency, fetchLatency, produceStages, startedMonotonicMs } = this;
    return { counters, produceLatency, fetchLatency, produceStages, startedMonotonicMs, lsm: null };
  }

  describeCluster(): ClusterDescription {
    return {
      clusterId: "AAAAAAAAQACAAAAAAAAAAQ",
      controllerEpoch: 0,
      controller: 1,
      nodes: [{ id: 1, host: "127.0.0.1", port: 9092, http: "http://127.0.0.1:8080" }],
      down: [],
    };
  }

  #existing(name: string): FakeTopic {
    const topic = this.topics.get(name);
    if (topic === undefined) throw new SentinelError("unknown_topic", `topic ${name} does not exist`);
    return topic;
  }

  #topicFor(name: string): FakeTopic {
    if (!this.topics.has(name) && (this.#options.autoCreate ?? true)) this.#create(name, undefined);
    return this.#existing(name);
  }

  #create(name: string, partitions: number | undefined): void {
    if (!TOPIC_NAME.test(name) || name === "." || name === "..") {
      throw new SentinelError("invalid_topic", `topic name ${JSON.stringify(name)} is not valid`);
    }
    const count = partitions ?? this.#options.partitions ?? 1;
    this.topics.set(name, { name, config: {}, partitions: Array.from({ length: count }, emptyPartition) });
  }

  #nowMs(): TimestampMs {
    return this.#options.nowMs?.() ?? Date.now();
  }
}

function emptyPartition(): FakePartition {
  return { batches: [], logStart: 0, highWatermark: 0 };
}

function noTransactions(): Promise<never> {
  return Promise.reject(new SentinelError("coordinator_unavailable", "The fake broker has no transaction coordinator"));
}

function noStreams(): Promise<never> {
  return Promise.reject(new SentinelError("unknown_stream", "The fake broker has no streams"));
}
