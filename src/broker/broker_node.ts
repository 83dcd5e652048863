import { type Feature, FEATURES } from "../base/feature_level.ts";
import { asSentinelError, PlatformError, SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, type ProducerId, TRANSACTIONAL_PRODUCER_ID_MIN } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { BufferPool } from "../bytes/buffer_pool.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import { assertLeads } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";
import type { SharedLsmStore } from "../cluster/shared_lsm_store.ts";
import { GroupService, type GroupServiceOptions } from "../coordinator/group/group_service.ts";
import type { PartitionClient } from "../coordinator/runtime/partition_client.ts";
import { SchedulerService } from "../coordinator/scheduler/scheduler_service.ts";
import { StreamService } from "../coordinator/streams/stream_service.ts";
import { PushService } from "../coordinator/subscription/push_service.ts";
import { OneShotExecutor } from "../coordinator/transaction/one_shot.ts";
import { TransactionService } from "../coordinator/transaction/transaction_service.ts";
import { OFFSETS_TOPIC, OFFSETS_TOPIC_CONFIG, STREAMS_TOPIC } from "../metadata/internal_topics.ts";
import type { MetadataLog } from "../metadata/metadata_log.ts";
import type { NodeRegistry } from "../metadata/node_registry.ts";
import type { ProducerIdAllocator } from "../metadata/producer_ids.ts";
import { withGuaranteedMinIsr } from "../metadata/topic_config.ts";
import { NodeController } from "../partitions/controller/node_controller.ts";
import { emptyCounters, LatencyHistogram, ProduceStageLatencies } from "../partitions/counters.ts";
import { DedupService } from "../partitions/dedup/dedup_service.ts";
import { FetchService } from "../partitions/fetch/fetch_service.ts";
import { KeyIndexes } from "../partitions/key_index/key_indexes.ts";
import { Maintenance } from "../partitions/maintenance/maintenance.ts";
import { FirstSequenceGuard } from "../partitions/produce/first_sequence_guard.ts";
import { TopicCreationQueue } from "../partitions/produce/ordering.ts";
import { ProduceService } from "../partitions/produce/produce_service.ts";
import { TransactionVerifier } from "../partitions/produce/transaction_verifier.ts";
import { ReassignmentReconciler } from "../partitions/reassignment_reconciler.ts";
import { ReplicationMonitor } from "../partitions/replication_monitor.ts";
import { abbreviate } from "../partitions/stop_safety.ts";
import { ThrottledReplicas } from "../partitions/throttled_replicas.ts";
import { mustGet, replicaOf, type TopicRegistry } from "../partitions/topic_registry.ts";
import type { BrokerCounters, BrokerHooks, BucketHooks, NodeDescription } from "../partitions/types.ts";
import type { Clock } from "../platform/clock.ts";
import type { Address } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import { authorizerOf, type Identity, isAdmin } from "../security/identity.ts";
import type { SecurityStore } from "../security/security_store.ts";
import type { DataDirectory } from "../storage/data_directory.ts";
import type { BrokerApi } from "./broker_api.ts";
import { type CallerDispatcher, Dispatcher, Router, rpcMethods } from "./dispatcher.ts";
import { ControllerClient } from "./forwarding/controller_client.ts";
import { Forwarder } from "./forwarding/forwarder.ts";
import { PeerSupport } from "./forwarding/peer_support.ts";
import { Relay } from "./forwarding/relay.ts";
import { nodeListeners } from "./node_listeners.ts";
import { closeSharedStorage, type OpenStorage } from "./open_storage.ts";
import { CLUSTER_RPCS, PLACEMENT_OPERATIONS } from "./operations/cluster.ts";
import { GROUP_OPERATIONS, GROUP_RPCS } from "./operations/groups.ts";
import { DEDUP_RPCS } from "./operations/deduplication.ts";
import { LEASE_OPERATIONS, QUEUE_RPCS, retainedOffsets } from "./operations/queues.ts";
import { RECORD_OPERATIONS, RECORD_RPCS } from "./operations/records.ts";
import { STREAM_RPCS } from "./operations/streams.ts";
import { TOPIC_OPERATIONS } from "./operations/topics.ts";
import { TRANSACTION_RPCS } from "./operations/transactions.ts";
import { SHUTTING_DOWN } from "./readiness.ts";

/**
 * Creates, starts and stops the services of one broker. Operations receive it as their first argument. It enforces no
 * ACLs, so code outside this folder never has access to it.
 */
export class BrokerNode {
  readonly id: NodeId;
  readonly platform: Platform;
  readonly settings: Settings;
  readonly directory: DataDirectory;
  readonly topics: TopicRegistry;
  readonly metadata: MetadataLog;
  readonly producerIds: ProducerIdAllocator;
  readonly security: SecurityStore;
  readonly lsmStore: SharedLsmStore;
  /** `member`, `nodeRegistry` and `nodeController` are null on a standalone broker. */
  readonly member: ClusterMember | null;
  readonly nodeRegistry: NodeRegistry | null;
  readonly nodeController: NodeController | null;

  /** See `ClusterClock`. The local clock on a standalone broker. */
  readonly clusterClock: Clock;
  readonly buffers: BufferPool;
  readonly produceService: ProduceService;
  readonly dedup: DedupService;
  /** Null on a standalone broker. */
  dedupSupport: PeerSupport | null = null;
  readonly fetchService: FetchService;
  readonly groups: GroupService;
  readonly transactions: TransactionService;
  readonly transactionVerifier: TransactionVerifier;
  readonly scheduler: SchedulerService;
  readonly streams: StreamService;
  readonly push: PushService;
  readonly keyIndexes: KeyIndexes;
  readonly reassignmentReconciler: ReassignmentReconciler;

  readonly router: Router = new Router(this);
  readonly forwarder: Forwarder;
  readonly controllerClient: ControllerClient;
  /** Preserves the order of the produce requests that this node forwards to partition leaders. */
  readonly forwardedProduces: {
    readonly topicCreation: TopicCreationQueue;
    readonly firstSequences: FirstSequenceGuard;
  };
  /** Gives this node's coordinators access to partitions, whichever node leads them. */
  partitionClient: PartitionClient;
  /** The addresses that clients connect to, and the address to which the binary listener is bound. */
  endpoints: { readonly advertised: NodeDescription; readonly bound: Address | null };

  readonly counters: BrokerCounters = emptyCounters();
  readonly produceLatency = new LatencyHistogram();
  readonly fetchLatency = new LatencyHistogram();
  readonly produceStages = new ProduceStageLatencies();
  readonly startedMonotonicMs: number;

  readonly #storage: OpenStorage;
  readonly #hooks: BrokerHooks;
  readonly #maintenance: Maintenance;
  readonly #relay: Relay | null;
  #oneShot: OneShotExecutor | null = null;
  #monitor: ReplicationMonitor | null = null;
  #phase: "starting" | "serving" | "stopping" = "starting";
  #hasCaughtUp = false;
  #closing: Promise<void> | null = null;

  constructor(
    platform: Platform,
    settings: Settings,
    directory: DataDirectory,
    storage: OpenStorage,
    hooks: BrokerHooks,
  ) {
    const { topics, metadata, security, member, nodes, lsmStore } = storage;
    const { clock, compression, random } = platform;
    const { nodeId: id, autoCreate, memory: inMemory, partitioner } = settings;
    this.id = id;
    this.platform = platform;
    this.settings = settings;
    this.directory = directory;
    this.topics = topics;
    this.metadata = metadata;
    this.producerIds = storage.producerIds;
    this.security = security;
    this.lsmStore = lsmStore;
    this.member = member;
    this.nodeRegistry = nodes;
    this.#storage = storage;
    this.#hooks = hooks;
    this.startedMonotonicMs = clock.monotonicMs();
    this.endpoints = { advertised: { id, host: "localhost", port: 0, http: null }, bound: null };
    this.partitionClient = this.#createPartitionClient();

    const { counters, produceStages: stageLatencies, router } = this;
    const onError = (error: SentinelError): void => this.#onBackgroundError(error);
    const buffers = this.buffers = new BufferPool({ poisons: platform.network.poisonsMemory ?? false });
    // Timestamps and expiry use the cluster's clock, so that they do not depend on which node is the leader.
    const clusterClock = this.clusterClock = platform.applicationClock ?? member?.clusterClock ?? clock;
    const shared = { topics, clock: clusterClock, compression, counters };
    const produceOptions = { ...shared, buffers, autoCreate, inMemory, partitioner, stageLatencies };
    const verifier = this.transactionVerifier = this.#createTransactionVerifier();
    const produceService = new ProduceService({ ...produceOptions, verifier });
    const coordinators = { ...shared, partitionClient: () => this.partitionClient, onError };
    this.produceService = produceService;
    const syncMetadata = member && (() => this.controllerClient.sync());
    this.dedup = new DedupService({ ...shared, produceService, lsm: lsmStore, buffers, syncMetadata, onError });
    this.fetchService = new FetchService({ topics, clock, counters, latency: this.fetchLatency });
    const patterns = { regex: platform.regex, aclVersion: () => security.rulesVersion };
    this.groups = new GroupService({ ...coordinators, ...patterns, random, settings, ...this.#groupAccess() });
    this.transactions = this.#createTransactionService();
    const routing = { router: { sha256: platform.sha256, partitioner }, leaderOf: this.leaderOfReplica };
    this.scheduler = new SchedulerService({ ...coordinators, random, dedup: this.dedup, ...routing });
    this.push = this.#createPushService();
    this.streams = this.#createStreamService();
    this.keyIndexes = new KeyIndexes(platform, { node: id, topics, lsm: lsmStore, partitioner, counters, onError });
    this.#maintenance = this.#createMaintenance();

    const view = member?.view;
    this.reassignmentReconciler = new ReassignmentReconciler({
      topics,
      view,
      clock,
      settings,
      finish: (...args) => router.run(CLUSTER_RPCS.completeReassignments, args),
    });
    const reassign: BrokerApi["placement"]["reassign"] = (...args) => router.run(PLACEMENT_OPERATIONS.reassign, args);
    this.nodeController = member && nodes &&
      new NodeController({ topics, nodes, member, metadata, clock, settings, log: hooks.log, reassign });
    this.#relay = member && new Relay(member.peers, member.view, clock);
    this.forwarder = this.#createForwarder();
    this.controllerClient = new ControllerClient({ router, forwarder: this.forwarder, metadata });
    const topicCreation = new TopicCreationQueue(topics);
    this.forwardedProduces = { topicCreation, firstSequences: new FirstSequenceGuard(clock) };
  }

  // -- Lifecycle ------------------------------------------------------------------------------------------------------

  /** Joins the cluster, if there is one, and starts the coordinators and the background tasks. */
  async start(): Promise<void> {
    this.topics.onChange.add(() => this.fetchService.onPartitionsAdded());
    this.dedup.start();
    if (this.member !== null) this.#joinCluster(this.member);
    await this.keyIndexes.resume();
    this.groups.open();
    this.transactions.open();
    this.scheduler.start();
    this.streams.start();
    this.#phase = "serving";
    this.#maintenance.start();
    this.#warnOfLoweredMinIsr();
  }

  #warnOfLoweredMinIsr(): void {
    const names = [...this.topics.values()].filter(({ entry }) => withGuaranteedMinIsr(entry.config) !== entry.config)
      .map(({ entry }) => entry.name);
    if (names.length === 0) return;
    const message = "min.insync.replicas above 2 is not supported, because a write needs a majority of the replicas. " +
      `Set it to 2, which is the value in effect, on these topics: ${abbreviate(names)}`;
    this.#hooks.log?.("warn", message);
  }

  /**
   * False until recovery completes, and again once shutdown starts. A cluster node must also have caught up with the
   * metadata and with its partitions' leaders, which is what a rolling restart waits for. After that, it reports false
   * while its replica of the metadata log is offline, its disk is stalled, or it cannot reach a controller.
   */
  get isReady(): boolean {
    return this.notReadyReasons.length === 0;
  }

  /**
   * What the node is waiting for, as sentences for an operator. Empty if the node is ready. The text before the first
   * colon of each sentence is public; see `publicSummaryOf`.
   */
  get notReadyReasons(): string[] {
    if (this.#phase !== "serving") return [this.#phase === "starting" ? "The broker is starting" : SHUTTING_DOWN];
    const reasons = this.#hasCaughtUp ? [] : this.#catchUpReasons();
    this.#hasCaughtUp = reasons.length === 0;
    reasons.push(...this.member?.identityProblems ?? []);
    reasons.push(...this.nodeController?.notReadyReasons ?? []);
    if (this.member !== null && this.metadata.failure !== null) {
      reasons.push(`The metadata log is offline: ${this.metadata.failure.message}`);
    }
    if (this.member?.diskStall) reasons.push(`The disk is stalled: ${this.member.diskStall}`);
    if (this.member?.isCutOff) {
      const down = this.member.view.down.map(({ id }) => id).join(", ") || "none";
      reasons.push(`No contact with a controller for ${LIMITS.controllerContactMsMax} ms (unreachable nodes: ${down})`);
    }
    return reasons;
  }

  #catchUpReasons(): string[] {
    const reasons: string[] = [];
    if (this.metadata.controller === null) reasons.push("The cluster has no controller");
    if (!this.topics.isSettled) reasons.push("Replicas are being opened or created");
    if (this.security.notReadyError !== null) reasons.push("Users and ACLs are being loaded from the controller");
    if (this.member?.hasCaughtUp === false) reasons.push("Replicas are catching up with their leaders");
    return reasons;
  }

  get isClosing(): boolean {
    return this.#closing !== null;
  }

  /** Starts the shutdown by ending long polls and rejecting peer RPCs. Clients can still produce until `close`. */
  endWaits(): void {
    this.forwarder.stop();
    this.#monitor?.stop();
    this.reassignmentReconciler.stop();
    this.nodeController?.stop();
    this.#phase = "stopping";
    this.fetchService.stop();
    this.push.stop();
    this.groups.stop();
    this.keyIndexes.stop();
  }

  /** Flushes appended records, records a clean shutdown, and unlocks the data directory. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // -- For operations -------------------------------------------------------------------------------------------------

  get oneShot(): OneShotExecutor {
    return this.#oneShot ??= this.#createOneShotExecutor();
  }

  /** Null without `--bucket`. */
  get tier(): BucketHooks | null {
    return this.#hooks.tier ?? null;
  }

  get metadataTables(): OpenStorage["tables"] {
    return this.#storage.tables;
  }

  /** Applies retention to all topics without waiting for the next check. */
  applyRetention(): Promise<void> {
    return this.#maintenance.retention.runNow();
  }

  assertRunning(): void {
    if (this.isClosing) throw new SentinelError("shutting_down", "The broker is shutting down");
  }

  /** Rejects with `invalid_request` unless every node supports the feature. `action` completes "Cannot …". */
  async requireFeature(feature: Feature, action: string): Promise<void> {
    if (this.member?.isEnabled(feature) !== false) return;
    // The last node may have been upgraded moments ago. An older controller does not know this RPC.
    await this.router.run(CLUSTER_RPCS.raiseFeatureLevel, []).catch((thrown: unknown) => {
      if (!(thrown instanceof SentinelError && thrown.code === "unsupported_version")) throw thrown;
    });
    this.nodeRegistry!.requireFeature(feature, action);
  }

  /** Returns the broker for background work on behalf of `owner`, with its current ACLs and quotas. */
  actAs(owner: Identity): CallerDispatcher {
    const quotas = isAdmin(owner) ? undefined : this.security;
    return new Dispatcher(this, this.member !== null).forCaller(authorizerOf(this.security, owner), quotas);
  }

  /** Returns this node's replica of a partition, and throws unless it is the leader. */
  leaderReplica(topic: string, partition: PartitionId): Replica {
    const replica = replicaOf(mustGet(this.topics, topic), partition);
    assertLeads(replica);
    return replica;
  }

  /** Returns the leader of a partition, or null if the partition or its leader is unknown. */
  leaderOf(name: string, partition: PartitionId): NodeId | null {
    const topic = this.topics.get(name);
    const replica = topic?.replicas[partition];
    if (topic === undefined || replica === undefined) return null;
    if (replica.leader !== null) return replica.leader;
    const relayed = this.member?.view.relayedLeaderOf(topic.entry.topicId, partition) ?? null;
    if (relayed !== null && relayed.epoch >= replica.epoch) return relayed.node;
    // A new or offline replica does not know its leader, but leaders also announce themselves to every node.
    const announced = this.member?.view.leaderOf(topic.entry.topicId, partition) ?? null;
    if (announced === null) return null;
    // A failed replica stays in the epoch in which it failed, which is usually still the leader's.
    const isFailedFollower = replica.failure !== null && announced.node !== this.id;
    return isFailedFollower || announced.epoch > replica.epoch ? announced.node : null;
  }

  readonly leaderOfReplica = ({ topic, partition }: Replica): NodeId | null => this.leaderOf(topic, partition);

  /**
   * Refreshes this node's metadata if any of the topics is unknown, because another node may have just created it.
   * Returns null if there is nothing to wait for: all the topics are known, or the broker is standalone.
   */
  refreshIfUnknown(names: readonly string[]): Promise<void> | null {
    return this.member === null || names.every((name) => this.topics.get(name) !== undefined)
      ? null
      : this.controllerClient.refresh();
  }

  /** Applies `countAndThrow` to a failure of `work`. */
  countErrors<Result>(work: Promise<Result>): Promise<Result> {
    return work.catch((thrown) => this.countAndThrow(thrown));
  }

  /** Counts a failed request and rethrows its error, converting a `PlatformError` to a `SentinelError`. */
  countAndThrow(thrown: unknown): never {
    this.counters.errors += 1;
    throw thrown instanceof PlatformError ? asSentinelError(thrown) : thrown;
  }

  // -- Private --------------------------------------------------------------------------------------------------------

  #createForwarder(): Forwarder {
    const { id: node, member, metadata, platform: { clock } } = this;
    const methods = new Map([...rpcMethods(this), ...this.#relay?.methods ?? []]);
    const isCutOff = (): boolean => member?.isCutOff ?? false;
    return new Forwarder({ node, peers: this.#relay, view: member?.view, metadata, clock, methods, isCutOff });
  }

  #groupAccess(): Pick<GroupServiceOptions, "actAs" | "leaderLagsMs" | "transactionClient"> {
    return {
      actAs: (owner) => this.actAs(owner),
      leaderLagsMs: (lags) => this.router.run(GROUP_OPERATIONS.lagsMs, [lags]),
      transactionClient: {
        verify: (...args) => this.router.run(TRANSACTION_RPCS.verifyTransaction, args),
        isActive: (ref) => this.router.run(TRANSACTION_RPCS.isTransactionActive, [ref.transactionalId, ref]),
      },
    };
  }

  #createTransactionVerifier(): TransactionVerifier {
    const { router } = this;
    return new TransactionVerifier({
      clock: this.clusterClock,
      verify: (...args) => router.run(TRANSACTION_RPCS.verifyTransaction, args),
      isPrepared: (ref) => router.run(TRANSACTION_RPCS.isTransactionPrepared, [ref.transactionalId, ref]),
    });
  }

  async #allocateTransactionalProducerId(): Promise<ProducerId> {
    return TRANSACTIONAL_PRODUCER_ID_MIN + await this.router.run(RECORD_RPCS.nextProducerId, []);
  }

  #createTransactionService(): TransactionService {
    const { router } = this;
    return new TransactionService({
      topics: this.topics,
      clock: this.clusterClock,
      compression: this.platform.compression,
      settings: this.settings,
      requireFeature: () => this.requireFeature("transactions", "use transactions"),
      allocateProducerId: () => this.#allocateTransactionalProducerId(),
      writeTxnMarker: (...args) => router.run(TRANSACTION_RPCS.writeTxnMarker, args),
      completeGroup: (...args) => router.run(GROUP_RPCS.completeGroupTransaction, args),
      onError: (error) => this.#onBackgroundError(error),
    });
  }

  #createOneShotExecutor(): OneShotExecutor {
    const { router } = this;
    return new OneShotExecutor({
      clock: this.clusterClock,
      allocateProducerId: () => this.#allocateTransactionalProducerId(),
      route: ({ topic, records }) => {
        const known = mustGet(this.topics, topic);
        return { topicId: known.entry.topicId, runs: this.produceService.routeAndValidate(known, records) };
      },
      append: (...args) => router.run(RECORD_RPCS.appendRecords, args),
      pinLeases: (...args) => router.run(QUEUE_RPCS.pinLeases, args),
    });
  }

  #createMaintenance(): Maintenance {
    const { topics, lsmStore, counters, settings } = this;
    return new Maintenance({ ...this.platform, clock: this.clusterClock }, {
      ...{ topics, lsm: lsmStore, counters, settings },
      retainedOffsets: (topic) => retainedOffsets(this, topic),
      compactableOffset: (replica) => this.streams.compactableOffset(replica),
      onError: (error) => this.#onBackgroundError(error),
    });
  }

  #createStreamService(): StreamService {
    return new StreamService({
      topics: this.topics,
      lsm: this.lsmStore,
      clock: this.clusterClock,
      random: this.platform.random,
      compression: this.platform.compression,
      isForkOf: (name, ...rest) =>
        this.router.run(STREAM_RPCS.isForkOf, [STREAMS_TOPIC, this.streams.partitionOf(name)!, name, ...rest]),
      onError: (error) => this.#onBackgroundError(error),
    });
  }

  #createPushService(): PushService {
    return new PushService({
      platform: this.platform,
      clock: this.clusterClock,
      queues: this.groups.queues,
      allowed: this.settings.pushAllow,
      keys: this.#hooks.pushKeys ?? [],
      listeners: () => nodeListeners(this),
      actAs: (owner) => this.actAs(owner),
      change: (...args) => this.router.run(LEASE_OPERATIONS.change, args),
      onError: (error) => this.#onBackgroundError(error),
    });
  }

  #createPartitionClient(): PartitionClient {
    const { router } = this;
    const client: PartitionClient = {
      produceRecords: (...args) => router.run(RECORD_OPERATIONS.produceRecords, args),
      produceIdempotent: (...args) => router.run(RECORD_OPERATIONS.produceIdempotent, args),
      partitionStates: (...args) => router.run(TOPIC_OPERATIONS.partitionStates, args),
      fetch: (...args) => router.run(RECORD_OPERATIONS.fetch, args),
      deleteRecordsBefore: (...args) => router.run(RECORD_OPERATIONS.deleteRecordsBefore, args),
    };
    if (this.member !== null) return client;
    // A standalone broker calls these services directly, so its coordinators' writes are not counted as requests.
    return {
      ...client,
      produceRecords: (...args) => this.produceService.produceRecords(...args),
    };
  }

  /** Starts serving other nodes and following the controller. */
  #joinCluster(member: ClusterMember): void {
    this.metadata.onController = () => this.#onControllerChange();
    this.topics.calls = this.controllerClient;
    this.#trackDedupSupport(member);
    const throttled = new ThrottledReplicas({
      node: this.id,
      topics: this.topics,
      reassignments: this.nodeRegistry!.throttle,
    });
    member.throttle.ratesOf = (group, follower) => throttled.ratesOf(group, follower);
    this.topics.local.checkReleased = async (leader, topicId, partition) => {
      // A node that is being replaced keeps its files, so that they remain usable for recovery.
      if (this.nodeRegistry!.replacements.successorOf(this.id) !== null) return false;
      const args: [string, PartitionId, NodeId] = [topicId, partition, this.id];
      return await this.router.call(leader, CLUSTER_RPCS.isReplicaRemoved, args, LIMITS.metadataLagMsMax).result;
    };
    member.begin({
      onCall: (_, request) => this.forwarder.handleRpc(request),
      onJoin: (joining) => this.controllerClient.registerNode(joining),
    });
    this.security.rejectUntil(() => this.controllerClient.catchUp());
    this.#relay?.start();
    const { topics, metadata, platform: { clock } } = this;
    this.#monitor = new ReplicationMonitor({ topics, metadata, clock, isrView: member.isrView, log: this.#hooks.log });
    this.#monitor.start();
    this.reassignmentReconciler.start();
    this.nodeController?.start();
    this.#onControllerChange();
  }

  #trackDedupSupport(member: ClusterMember): void {
    const support = this.dedupSupport = new PeerSupport({
      node: this.id,
      view: member.view,
      clock: this.platform.clock,
      isAnnounced: (id) => (member.peers.featureLevelOf(id) ?? 0) >= FEATURES.deduplication,
      probe: (id) => this.router.call(id, DEDUP_RPCS.probe, [], LIMITS.metadataLagMsMax).result,
    });
    member.view.onChange.add(() => {
      if (!member.isEnabled("deduplication") && !this.isClosing) support.refresh();
    });
  }

  /** If this node is the controller, updates the voters of the metadata log and creates the offsets topic. */
  #onControllerChange(): void {
    if (this.metadata.controller !== this.id) return;
    this.nodeController?.resetVoters();
    const { offsetsTopicPartitions: partitions } = this.settings;
    // If creation fails, the next controller tries again.
    this.topics.getOrCreate(OFFSETS_TOPIC, { partitions, config: OFFSETS_TOPIC_CONFIG })
      .catch((thrown: unknown) => this.#onBackgroundError(asSentinelError(thrown)));
  }

  #onBackgroundError(error: SentinelError): void {
    // Shutdown interrupts background work, such as loading groups, and the resulting errors are expected.
    if (this.isClosing) return;
    this.counters.errors += 1;
    this.#hooks.onError?.(error);
  }

  async #close(): Promise<void> {
    this.endWaits();
    this.forwarder.isClosed = true;
    this.#relay?.stop();
    this.#maintenance.stop();
    this.transactions.stop();
    this.scheduler.stop();
    const streamsClosed = this.streams.close();
    try {
      await this.topics.close(new SentinelError("shutting_down", "The broker is shutting down"));
    } finally {
      await this.#maintenance.ended;
      await this.keyIndexes.ended;
      await this.dedup.close();
      await streamsClosed;
      try {
        await closeSharedStorage(this.#storage);
      } finally {
        await this.directory.lock.release();
      }
    }
  }
}
