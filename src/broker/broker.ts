/**
 * The broker: topics, produce and fetch behind `BrokerApi`, over one data directory. It knows no protocol.
 *
 * Everything is restored at the start: topics and settings from the metadata log, offsets from the partitions' logs
 * .
 */
import { asSentinelError, PlatformError, SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { BufferPool } from "../bytes/buffer_pool.ts";
import type { Epoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import type { MetadataLog } from "../metadata/metadata_log.ts";
import { assertHasLog, assertLeads } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";
import type { Address } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { SecurityStore } from "../security/security_store.ts";
import type { SecurityApi } from "../security/types.ts";
import { type DataDirectory, openDataDirectory } from "../storage/data_directory.ts";
import type { ProducerState } from "../storage/producer_states.ts";
import type { StoreStats } from "../storage/key_value_store.ts";
import type { BrokerApi } from "./broker_api.ts";
import type { ConfigEntry } from "../metadata/config_entry.ts";
import { describeBrokerConfig, describeTopicConfig } from "../metadata/describe_config.ts";
import { describeReplicas, describeTopic, withPartitionStates } from "../partitions/describe_topic.ts";
import { type BrokerConfigChange, DYNAMIC_BROKER_CONFIGS } from "../metadata/dynamic_broker_configs.ts";
import { FetchService } from "../partitions/fetch/fetch_service.ts";
import { GroupService } from "../coordinator/group/group_service.ts";
import type { GroupsApi } from "../coordinator/group/groups_api.ts";
import {
  assertNotInternal,
  IDEMPOTENCY_TOPIC,
  IDEMPOTENCY_TOPIC_CONFIG,
  isInternalTopic,
  OFFSETS_TOPIC,
  OFFSETS_TOPIC_CONFIG,
} from "../metadata/internal_topics.ts";
import { committedProducer, type PartitionClient } from "../coordinator/runtime/partition_client.ts";
import { IdempotencyCoordinator } from "../coordinator/idempotency/idempotency_coordinator.ts";
import { KeyIndexes } from "../partitions/key_index/key_indexes.ts";
import type { KeysApi } from "../partitions/key_index/types.ts";
import { emptyCounters, LatencyHistogram, ProduceStageLatencies } from "../partitions/counters.ts";
import { Maintenance } from "../partitions/maintenance/maintenance.ts";
import { checkEpoch, deleteRecordsBefore, lookUpEpochEnd, lookUpOffset } from "../partitions/fetch/offset_lookup.ts";
import { ControllerClient } from "./forwarding/controller_client.ts";
import { Forwarder } from "./forwarding/forwarder.ts";
import { NodeService } from "./node_service.ts";
import { RoutedBroker } from "./routed_broker.ts";
import { becomeFirstNode, closeBelowTopics, type OpenStorage, openStorage } from "./open_storage.ts";
import type { NodeRegistry } from "../metadata/node_registry.ts";
import { ReassignmentReconciler } from "../partitions/reassignment_reconciler.ts";
import { NodeController } from "../partitions/controller/node_controller.ts";
import { Placement } from "./placement.ts";
import type { PlacementApi } from "../metadata/cluster_status.ts";
import type { ProducerIdAllocator } from "../metadata/producer_ids.ts";
import { ProduceService } from "../partitions/produce/produce_service.ts";
import type { TopicConfig } from "../metadata/topic_config.ts";
import { mustGet, type OpenReport, replicaOf, type Topic, type TopicRegistry } from "../partitions/topic_registry.ts";
import type {
  BrokerCounters,
  BrokerHooks,
  ClusterDescription,
  CreateTopicOptions,
  EpochEnd,
  FetchRequest,
  IdempotentResult,
  ListedOffset,
  LogDirectoryDescription,
  NodeDescription,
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

const RAISE_MESSAGE_LIMIT = `set max.message.bytes above ${LIMITS.batchBytesMax}`;

/** Version 0.2.0 does not cap max.message.bytes, and could write a batch that storage cannot read back. */
function exceedsOldLimit(config: Readonly<Record<string, unknown>> | undefined): boolean {
  return Number(config?.["max.message.bytes"]) > LIMITS.batchBytesMax;
}

export class Broker implements BrokerApi {
  readonly counters: BrokerCounters = emptyCounters();
  readonly produceLatency = new LatencyHistogram();
  readonly fetchLatency = new LatencyHistogram();
  readonly stepTimes = new ProduceStageLatencies();
  readonly startedMonotonicMs: number;
  readonly access: SecurityApi;
  readonly placement: PlacementApi;
  /** Users and tokens, as this node knows them. */
  readonly accounts: SecurityStore;
  /** The same broker for callers that know no other node. */
  readonly routed: BrokerApi;
  /** Whom this node's coordinators ask. By itself a broker reaches only the partitions that it leads. */
  leaders: PartitionClient;
  /** For frames that arrive, and for batches that the broker builds. */
  readonly buffers: BufferPool;
  readonly #platform: Platform;
  readonly #settings: Settings;
  readonly #hooks: BrokerHooks;
  readonly #directory: DataDirectory;
  readonly #storage: OpenStorage;
  readonly #member: ClusterMember | null;
  readonly #metadata: MetadataLog;
  readonly #topics: TopicRegistry;
  readonly #producerIds: ProducerIdAllocator;
  readonly #producing: ProduceService;
  readonly #keyed: IdempotencyCoordinator;
  readonly #fetching: FetchService;
  readonly #groups: GroupService;
  readonly #keyIndexes: KeyIndexes;
  readonly #maintenance: Maintenance;
  readonly #calls: Forwarder;
  readonly #changes: ControllerClient;
  readonly #memberKeeper: ReassignmentReconciler;
  readonly #nodeKeeper: NodeController | null;
  readonly #nodes: NodeRegistry | null;
  #node: NodeDescription;
  /** Where the binary port listens. */
  #listens: Address | null = null;
  #isReady = false;
  #isCurrent = false;
  #stopping: Promise<void> | null = null;

  private constructor(
    platform: Platform,
    settings: Settings,
    directory: DataDirectory,
    storage: OpenStorage,
    hooks: BrokerHooks,
  ) {
    const { topics, metadata, producerIds, access, member, nodes, tree } = storage;
    this.#platform = platform;
    this.#settings = settings;
    this.#hooks = hooks;
    this.#directory = directory;
    this.#storage = storage;
    this.#member = member;
    this.#metadata = metadata;
    this.#topics = topics;
    this.#producerIds = producerIds;
    this.accounts = access;
    const { clock, compression } = platform;
    this.startedMonotonicMs = clock.monotonicMs();
    const { autoCreate, memory: inMemory, partitioner } = settings;
    const { counters, stepTimes } = this;
    const onError = (error: SentinelError): void => this.#onError(error);
    const shared = { topics, clock, compression, counters };
    const buffers = this.buffers = new BufferPool({ poisons: platform.network.poisonsMemory ?? false });
    const producing = new ProduceService({ ...shared, buffers, autoCreate, inMemory, partitioner, stepTimes });
    this.#producing = producing;
    this.leaders = {
      allocateProducerId: () => producerIds.next(),
      produceRecords: (topic, records, options) => producing.produceRecords(topic, records, options),
      committedProducer: (topic, partition, producerId) => this.committedProducer(topic, partition, producerId),
      partitionStates: (topics) => this.partitionStates(topics),
      fetch: (request) => this.fetch(request),
      deleteRecordsBefore: (topic, partition, offset) => this.deleteRecordsBefore(topic, partition, offset),
    };
    const leaders = () => this.leaders;
    const aging = { clock: member?.clusterClock ?? clock };
    this.#keyed = new IdempotencyCoordinator({ ...shared, ...aging, producing, buffers, leaders, onError });
    this.#fetching = new FetchService({ topics, clock, counters, latency: this.fetchLatency });
    this.#groups = new GroupService({
      ...shared,
      ...aging,
      random: platform.random,
      settings,
      leaders,
      access,
      onError,
    });
    this.#keyIndexes = new KeyIndexes(platform, { topics, tree, partitioner, counters, onError });
    this.#maintenance = new Maintenance({ ...platform, ...aging }, { topics, tree, counters, settings, onError });
    this.#node = { id: settings.nodeId, host: "localhost", port: 0, http: null };
    const memberKeeper = this.#memberKeeper = new ReassignmentReconciler({
      ...{ topics, view: member?.view, clock, settings },
      finish: (topic, moves) => this.#changes.change("finishMoves", [topic, moves], true),
    });
    this.#nodes = nodes;
    const reassign: PlacementApi["reassign"] = (topic, wanted) => this.placement.reassign(topic, wanted);
    const nodeKeeper = member && nodes && new NodeController({ topics, nodes, member, metadata, clock, reassign });
    this.#nodeKeeper = nodeKeeper;
    const keepers = { memberKeeper, nodeKeeper };
    const service = new NodeService({ broker: this, topics, producerIds, access, nodes, metadata, ...keepers });
    const peers = member?.peers ?? null;
    this.#calls = new Forwarder({ node: settings.nodeId, peers, view: member?.view, metadata, clock, service });
    const calls = this.#calls;
    this.#changes = new ControllerClient({ calls, metadata });
    this.access = this.#changes.accessOf(access);
    this.placement = new Placement({ topics, calls, changes: this.#changes, nodeKeeper });
    const parts = { broker: this, calls, topics, producing: this.#producing, keyIndexes: this.#keyIndexes, clock };
    this.routed = this;
    if (member !== null) this.leaders = this.routed = new RoutedBroker({ ...parts, view: member.view });
  }

  /**
   * Locks and opens the data directory and recovers every partition. Damaged ones are offline and in the report. A node of a
   * cluster brings its directory, and takes part from here on.
   */
  static async open(
    platform: Platform,
    given: Settings,
    hooks: BrokerHooks = {},
  ): Promise<{ broker: Broker; report: OpenReport }> {
    const { cluster } = hooks;
    const directory = cluster?.directory ??
      await openDataDirectory(platform.disk, platform.random, given.data, given.nodeId);
    const settings = { ...given, nodeId: directory.nodeId };
    hooks.onDirectoryReady?.();
    let storage: OpenStorage | null = null;
    try {
      if (directory.wasStandalone === true) await becomeFirstNode(platform, settings, directory);
      storage = await openStorage(platform, settings, directory, hooks);
      const broker = new Broker(platform, settings, directory, storage, hooks);
      broker.#takePart();
      await broker.#keyed.open();
      await broker.#keyIndexes.resume();
      broker.#groups.open();
      broker.#isReady = true;
      broker.#maintenance.start();
      return { broker, report: storage.report };
    } catch (thrown) {
      await storage?.member?.close();
      await directory.lock.release();
      throw thrown;
    }
  }

  get groups(): GroupsApi {
    return this.#groups;
  }

  get keys(): KeysApi {
    return this.#keyIndexes;
  }

  /**
   * A node of a cluster is ready when it knows what the others have decided and its replicas have caught up: a rolling
   * restart waits for it. Once true, it stays so until the stop, except while its copy of the metadata log is offline.
   */
  get isReady(): boolean {
    this.#isCurrent ||= this.#metadata.controller !== null && this.#topics.isSettled &&
      this.accounts.notReadyError === null && (this.#member?.hasCaughtUp ?? true);
    return this.#isReady && this.#isCurrent && (this.#member === null || this.#metadata.failure === null);
  }

  /** Resolves when it is ready, or stops before. */
  async whenReady(): Promise<void> {
    while (!this.isReady && this.#stopping === null) {
      await new Promise<void>((resolve) => void this.#platform.clock.after(LIMITS.raftTickMs, resolve));
    }
  }

  /** Every change of topics, users and tokens below it is known here. */
  get metadataOffset(): Offset {
    return this.#metadata.appliedOffset;
  }

  /** Resolves when this node knows the changes below `offset`. */
  whenMetadata(offset: Offset): Promise<void> {
    return this.#metadata.whenApplied(offset);
  }

  /** Resolves when the partitions of a topic that was just made have leaders, or after some time without. */
  waitForLeaders(topic: string): Promise<void> {
    return this.#topics.waitForLeaders(topic);
  }

  /** How clients reach this node, once its listeners have their ports. */
  setEndpoints(node: NodeDescription, listens: Address | null = null): void {
    this.#node = node;
    this.#listens = listens;
    this.#member?.view.setOwn(node);
  }

  produceRecords(
    topic: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    return this.#produce(() => this.#producing.produceRecords(topic, records, options));
  }

  produceOnce(
    topic: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    return this.#produce(() => this.#keyed.produce(topic, key, records, options));
  }

  produceBatch(
    topic: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    return this.#produce(() => this.#producing.produceBatch(topic, partition, batch, options));
  }

  async allocateProducerId(): Promise<ProducerId> {
    this.#assertRunning();
    return await this.#counted(this.#changes.change("allocateProducerId", [], true));
  }

  async describeProducers(topic: string, partition: PartitionId): Promise<readonly ProducerDescription[]> {
    // As in Kafka, a follower reports its own producer state.
    const replica = replicaOf(mustGet(this.#topics, topic), partition);
    assertHasLog(replica);
    return replica.producers().map(({ producerId, epoch, batches }) => {
      const { lastSequence, timestamp: lastTimestamp } = batches.at(-1)!;
      return { producerId, epoch, lastSequence, lastTimestamp };
    });
  }

  /** The node that takes requests with this idempotency key; null: none is known now. */
  coordinatorOfKey(key: string): NodeId | null {
    return this.#keyed.coordinatorOf(key);
  }

  /** See `Leaders`. */
  async committedProducer(
    topic: string,
    partition: PartitionId,
    producerId: ProducerId,
  ): Promise<ProducerState | null> {
    return await committedProducer(replicaOf(mustGet(this.#topics, topic), partition), producerId);
  }

  fetch(request: FetchRequest): PendingFetch {
    return this.#fetching.fetch(request);
  }

  async offsetFor(
    topic: string,
    partition: PartitionId,
    at: "earliest" | "latest" | TimestampMs,
  ): Promise<OffsetAndTimestamp> {
    const replica = this.#led(topic, partition);
    const found = await lookUpOffset(replica, at, this.#platform.compression);
    const { offset, timestamp } = found ?? { offset: replica.visibleHighWatermark, timestamp: -1 };
    return { offset, timestamp };
  }

  async listOffset(
    topic: string,
    partition: PartitionId,
    at: OffsetSpec,
    currentEpoch?: Epoch,
  ): Promise<ListedOffset | null> {
    const replica = this.#led(topic, partition);
    checkEpoch(replica, currentEpoch);
    return await lookUpOffset(replica, at, this.#platform.compression);
  }

  async offsetForLeaderEpoch(
    topic: string,
    partition: PartitionId,
    epoch: Epoch,
    currentEpoch?: Epoch,
  ): Promise<EpochEnd | null> {
    const replica = this.#led(topic, partition);
    checkEpoch(replica, currentEpoch);
    return lookUpEpochEnd(replica, epoch);
  }

  async deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    this.#assertRunning();
    assertNotInternal(topic);
    const replica = this.#led(topic, partition);
    return await deleteRecordsBefore(replica, offset);
  }

  async createTopic(name: string, options: CreateTopicOptions = {}): Promise<TopicWithState> {
    this.#assertRunning();
    assertNotInternal(name);
    if (exceedsOldLimit(options.config)) await this.#changes.assertUpgraded(RAISE_MESSAGE_LIMIT);
    await this.#counted(this.#changes.change("createTopic", [name, options], false));
    return await this.#changedTopic(name, true);
  }

  checkNewTopic(name: string, options: CreateTopicOptions = {}): TopicPlan {
    return this.#topics.changes.plan(name, options);
  }

  async deleteTopic(name: string, topicId?: string): Promise<void> {
    this.#assertRunning();
    assertNotInternal(name);
    await this.#counted(this.#changes.change("deleteTopic", [name, topicId], false));
    this.#keyIndexes.removeUnwanted();
  }

  checkTopicChange(name: string, change: TopicChange): void {
    this.#topics.changes.changed(mustGet(this.#topics, name).entry, change);
  }

  async alterTopic(name: string, change: TopicChange): Promise<TopicWithState> {
    this.#assertRunning();
    // With other partitions, groups would be looked for where they are not.
    if (change.partitions !== undefined) assertNotInternal(name);
    if (exceedsOldLimit(change.config)) await this.#changes.assertUpgraded(RAISE_MESSAGE_LIMIT);
    await this.#counted(this.#changes.change("alterTopic", [name, change], false));
    this.#keyIndexes.removeUnwanted();
    return await this.#changedTopic(name, change.partitions !== undefined);
  }

  async getOrCreateTopic(name: string): Promise<TopicDescription> {
    const known = this.describeTopic(name);
    if (known !== null) return known;
    this.#assertRunning();
    assertNotInternal(name);
    if (!this.#settings.autoCreate) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
    return this.#described(await this.#counted(this.#topics.getOrCreate(name)));
  }

  learnTopics(names: readonly string[]): Promise<void> | null {
    return this.#member === null || names.every((name) => this.#topics.get(name) !== undefined)
      ? null
      : this.#changes.refresh();
  }

  waitForFirstLeaders(topic: string): Promise<void> | null {
    return this.#topics.waitForFirstLeaders(topic);
  }

  describeTopic(name: string): TopicDescription | null {
    const topic = this.#topics.get(name);
    return topic === undefined ? null : this.#described(topic);
  }

  async partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]> {
    return topics.map((topic) => this.ownPartitions(topic));
  }

  ownPartitions(name: string): readonly PartitionState[] {
    const topic = this.#topics.get(name);
    return topic === undefined ? [] : describeReplicas(topic);
  }

  get partitionsDefault(): number {
    return this.#topics.partitionsDefault;
  }

  topicNames({ withInternal = false } = {}): string[] {
    return this.#topics.names().filter((name) => withInternal || !isInternalTopic(name));
  }

  partitionCount(topic: string): number | null {
    return this.#topics.get(topic)?.entry.partitions ?? null;
  }

  topicNameById(topicId: string): string | null {
    return this.#topics.nameOf(topicId);
  }

  describeTopicConfig(name: string): readonly ConfigEntry[] | null {
    const topic = this.#topics.get(name);
    if (topic === undefined) return null;
    return isInternalTopic(name)
      ? describeTopicConfig(topic.config, this.#topics.configDefaults)
      : this.describeConfig(topic.config);
  }

  describeConfig(config: TopicConfig): readonly ConfigEntry[] {
    return describeTopicConfig(config, this.#topics.configDefaults, this.#topics.brokerConfigs);
  }

  describeBrokerConfig(): readonly ConfigEntry[] {
    const advertised = this.#node.port === 0 ? null : this.#node;
    const endpoints = { advertised, listens: this.#listens, nodeCount: this.#member?.nodes.length ?? 1 };
    return describeBrokerConfig(this.#settings, endpoints, this.#topics.brokerConfigs);
  }

  async alterBrokerConfig(change: BrokerConfigChange, { validateOnly = false } = {}): Promise<void> {
    this.#assertRunning();
    this.#topics.brokerConfigs.recordFor(change, this.#topics.configDefaults);
    // Tools remove configs that were never set, such as replication throttles after a reassignment.
    const isNoOp = !change.replacesConfig &&
      !Object.keys(change.config).some((name) => DYNAMIC_BROKER_CONFIGS.has(name));
    if (validateOnly || isNoOp) return;
    // A node of version 0.2.0 would return and apply the built-in retention. Existing configs prove that there is none.
    const [down] = this.#member?.view.down ?? [];
    if (down !== undefined && this.#topics.brokerConfigs.isEmpty) {
      const detail = `Cannot set the first dynamic broker config: node ${down.id} is down and may run an older ` +
        "version. Start or remove that node, or set the config on the topics";
      throw new SentinelError("invalid_request", detail);
    }
    await this.#changes.assertUpgraded("alter broker configs");
    await this.#counted(this.#changes.change("alterBrokerConfig", [change], true));
    await this.#calls.whenOthersKnow();
  }

  async describeLogDirectory(): Promise<LogDirectoryDescription> {
    const path = this.#settings.data;
    const { totalBytes, freeBytes } = await this.#counted(this.#platform.disk.space(path));
    return { path, totalBytes, usableBytes: freeBytes };
  }

  treeStats(): StoreStats | null {
    return this.#storage.tree.existing?.stats() ?? null;
  }

  describeCluster(): ClusterDescription {
    const { nodes, down } = this.#member?.view ?? { nodes: [this.#node], down: [] };
    const { controller, controllerEpoch } = this.#metadata;
    const [{ clusterId }, leaving] = [this.#directory, this.#nodes?.leaving ?? []];
    return { clusterId, controller: controller ?? -1, controllerEpoch, nodes, down, leaving };
  }

  /** Before a stop: other nodes lead then what this one led, if there are any. Resolves after `msMax` at the latest. */
  async transferLeadership(msMax: number): Promise<void> {
    await this.#member?.transferLeadership(msMax);
  }

  /** Ends the waits of readers, at the beginning of a stop. Produce goes on until `close`. */
  endWaits(): void {
    this.#calls.stop();
    this.#memberKeeper.stop();
    this.#nodeKeeper?.stop();
    this.#isReady = false;
    this.#fetching.stop();
    this.#groups.stop();
    this.#keyIndexes.stop();
  }

  /** Stores what is appended, marks the clean stop, frees the directory. Idempotent. */
  close(): Promise<void> {
    this.#stopping ??= this.#close();
    return this.#stopping;
  }

  async #close(): Promise<void> {
    this.endWaits();
    this.#calls.isClosed = true;
    this.#maintenance.stop();
    try {
      await this.#topics.close(new SentinelError("shutting_down", "The broker is stopping"));
    } finally {
      await this.#maintenance.ended;
      await this.#keyIndexes.ended;
      await this.#closeTree();
    }
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  #described(topic: Topic): TopicDescription {
    const description = describeTopic(topic, this.#settings.nodeId, this.#member?.view ?? null);
    const inheritedConfig = this.#topics.brokerConfigs.inheritedBy(description.name);
    return Object.keys(inheritedConfig).length === 0 ? description : { ...description, inheritedConfig };
  }

  async #closeTree(): Promise<void> {
    try {
      await closeBelowTopics(this.#storage);
    } finally {
      await this.#directory.lock.release();
    }
  }

  async #changedTopic(name: string, hasNewPartitions: boolean): Promise<TopicWithState> {
    await this.#topics.waitForLeaders(name);
    // The client may send its next Metadata request to any node. A slow node must not fail a committed change.
    if (hasNewPartitions) await this.#calls.callOthers("waitForLeaders", [name]);
    return await withPartitionStates(this, this.#described(mustGet(this.#topics, name)));
  }

  #assertRunning(): void {
    if (this.#stopping !== null) throw new SentinelError("shutting_down", "The broker is stopping");
  }

  #onError(error: SentinelError): void {
    // A stop in the middle of a start's reading is no fault.
    if (this.#stopping !== null) return;
    this.counters.errors += 1;
    this.#hooks.onError?.(error);
  }

  /** The replica of a partition that this node leads. */
  #led(topic: string, partition: PartitionId): Replica {
    const replica = replicaOf(mustGet(this.#topics, topic), partition);
    assertLeads(replica);
    return replica;
  }

  /** Begins to hear the other nodes. The controller makes the topics that all brokers need. */
  #takePart(): void {
    this.#topics.onChange.add(() => this.#fetching.notePartitions());
    if (this.#member === null) return;
    const { offsetsTopicPartitions: partitions } = this.#settings;
    const make = (): void => {
      if (this.#metadata.controller !== this.#settings.nodeId) return;
      this.#nodes?.keepVoters().catch(() => {});
      const made = [
        this.#topics.getOrCreate(OFFSETS_TOPIC, { partitions, config: OFFSETS_TOPIC_CONFIG }),
        this.#topics.getOrCreate(IDEMPOTENCY_TOPIC, { partitions: 1, config: IDEMPOTENCY_TOPIC_CONFIG }),
      ];
      // The next controller makes what this one could not.
      for (const topic of made) topic.catch((thrown: unknown) => this.#onError(asSentinelError(thrown)));
    };
    this.#metadata.onController = make;
    this.#topics.calls = this.#changes;
    this.#topics.local.askLeader = (leader, ...partition) =>
      this.#calls.call(leader, "hasReleased", [...partition, this.#calls.node], LIMITS.metadataLagMsMax).result;
    this.#member.begin({
      onCall: (_, request) => this.#calls.handleRpc(request),
      onJoin: (newcomer) => this.#changes.admit(newcomer),
    });
    this.accounts.rejectUntil(() => this.#changes.catchUp());
    this.#memberKeeper.start();
    this.#nodeKeeper?.start();
    make();
  }

  /** Runs `produce`, and counts its time or its failure. */
  async #produce<Result>(produce: () => Promise<Result>): Promise<Result> {
    this.#assertRunning();
    const { clock } = this.#platform;
    const startedMs = clock.monotonicMs();
    try {
      const result = await produce();
      this.produceLatency.record(clock.monotonicMs() - startedMs);
      return result;
    } catch (thrown) {
      this.#countAndThrow(thrown);
    }
  }

  #counted<Result>(work: Promise<Result>): Promise<Result> {
    return work.catch((thrown) => this.#countAndThrow(thrown));
  }

  #countAndThrow(thrown: unknown): never {
    this.counters.errors += 1;
    throw thrown instanceof PlatformError ? asSentinelError(thrown) : thrown;
  }
}
