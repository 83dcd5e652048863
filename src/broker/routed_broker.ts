/**
 * The broker for callers that know only one node: whatever they ask of this one is done where it can be. Kafka's clients
 * find leaders by themselves and are answered by `Broker` alone.
 */
import {
  type Epoch,
  type NodeId,
  type Offset,
  type PartitionId,
  partitionName,
  type ProducerId,
  type TimestampMs,
} from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { ClusterView } from "../cluster/cluster_view.ts";
import type { Clock } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { ProducerState } from "../storage/producer_states.ts";
import type { StoreStats } from "../storage/key_value_store.ts";
import type { SecurityApi } from "../security/types.ts";
import type { Broker } from "./broker.ts";
import type { BrokerApi } from "./broker_api.ts";
import { OFFSETS_TOPIC } from "../metadata/internal_topics.ts";
import type { PartitionClient } from "../coordinator/runtime/partition_client.ts";
import type { GroupsApi } from "../coordinator/group/groups_api.ts";
import type { KeyIndexes } from "../partitions/key_index/key_indexes.ts";
import type { KeyLookup, KeyLookupRequest, KeysApi } from "../partitions/key_index/types.ts";
import type { PlacementApi } from "../metadata/cluster_status.ts";
import { FirstSequenceGuard } from "../partitions/produce/first_sequence_guard.ts";
import { TopicCreationQueue } from "../partitions/produce/ordering.ts";
import { isOffsetMismatch, type ProduceService } from "../partitions/produce/produce_service.ts";
import type { ConfigEntry } from "../metadata/config_entry.ts";
import type { BrokerConfigChange } from "../metadata/dynamic_broker_configs.ts";
import type { TopicConfig } from "../metadata/topic_config.ts";
import type { Topic, TopicRegistry } from "../partitions/topic_registry.ts";
import { withPartitionStates } from "../partitions/describe_topic.ts";
import type {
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
import type { Answer, Arguments, Forwarder, MethodName, RouteTarget } from "./forwarding/forwarder.ts";
import { RoutedGroups } from "./routed_groups.ts";
import { ScatterFetch } from "./forwarding/scatter_fetch.ts";

export interface RoutedBrokerOptions {
  /** This node's own. */
  readonly broker: Broker;
  readonly calls: Forwarder;
  readonly view: Pick<ClusterView, "leaderOf">;
  readonly topics: TopicRegistry;
  readonly producing: ProduceService;
  readonly keyIndexes: KeyIndexes;
  readonly clock: Clock;
}

const REPEATABLE = { idempotent: true };

export class RoutedBroker implements BrokerApi, PartitionClient {
  readonly counters: BrokerApi["counters"];
  readonly produceLatency: BrokerApi["produceLatency"];
  readonly fetchLatency: BrokerApi["fetchLatency"];
  readonly stepTimes: BrokerApi["stepTimes"];
  readonly startedMonotonicMs: number;
  readonly access: SecurityApi;
  readonly placement: PlacementApi;
  readonly groups: GroupsApi;
  readonly keys: KeysApi;
  readonly #options: RoutedBrokerOptions;
  readonly #broker: Broker;
  readonly #firstBatches: FirstSequenceGuard;
  readonly #turns: TopicCreationQueue;

  constructor(options: RoutedBrokerOptions) {
    const { broker } = options;
    this.#options = options;
    this.#firstBatches = new FirstSequenceGuard(options.clock);
    this.#broker = broker;
    this.#turns = new TopicCreationQueue(options.topics);
    this.counters = broker.counters;
    this.produceLatency = broker.produceLatency;
    this.fetchLatency = broker.fetchLatency;
    this.stepTimes = broker.stepTimes;
    this.startedMonotonicMs = broker.startedMonotonicMs;
    this.access = broker.access;
    this.placement = broker.placement;
    this.groups = new RoutedGroups({
      groups: broker.groups,
      calls: options.calls,
      broker: this,
      coordinators: () =>
        new Set((options.topics.get(OFFSETS_TOPIC)?.replicas ?? [null]).map((each) => each?.leader ?? null)),
      leaderOf: ({ topic, partition }) => this.#leaderOf(topic, partition),
    });
    this.keys = { lookUp: (request) => this.#lookUpKey(request), progress: () => broker.keys.progress() };
  }

  // -- Records: their partitions' leaders -----------------------------------------------------------------------------

  async produceRecords(
    topic: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    await this.learnTopics([topic]);
    if (this.#isUnknown(topic)) this.#options.producing.assertMayCreateFor(topic, records);
    return await this.#turns.run(topic, (known) => this.#appendRecords(known, records, options));
  }

  async produceOnce(
    topic: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    await this.learnTopics([topic]);
    const { calls } = this.#options;
    const owner = { of: "The topic of idempotency keys", node: () => this.#broker.coordinatorOfKey(key) };
    return await calls.forward(owner, "produceOnce", [topic, key, records, options], REPEATABLE);
  }

  async produceBatch(
    topic: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    await this.learnTopics([topic]);
    if (this.#isUnknown(topic)) {
      this.#options.producing.checkBatch(topic, partition, batch);
      await this.#broker.getOrCreateTopic(topic);
    }
    const chosen = partition ?? this.#options.producing.nextPartition(this.#broker.partitionCount(topic) ?? 1);
    const asking = { idempotent: batch.hasProducerId, keepsArguments: true };
    const append = (guarded: ProduceOptions) =>
      this.#atLeader(topic, chosen, "appendBatch", [topic, chosen, batch, guarded], asking);
    return await this.#firstBatches.guard({ topic, partition: chosen }, batch, options, append);
  }

  allocateProducerId(): Promise<ProducerId> {
    return this.#broker.allocateProducerId();
  }

  describeProducers(topic: string, partition: PartitionId): Promise<readonly ProducerDescription[]> {
    return this.#atLeader(topic, partition, "describeProducers", [topic, partition], REPEATABLE);
  }

  committedProducer(topic: string, partition: PartitionId, producerId: ProducerId): Promise<ProducerState | null> {
    return this.#atLeader(topic, partition, "committedProducer", [topic, partition, producerId], REPEATABLE);
  }

  fetch(request: FetchRequest): PendingFetch {
    const { calls, clock } = this.#options;
    const leaderOf = ({ topic, partition }: { readonly topic: string; readonly partition: PartitionId }) =>
      // This node itself reports a partition that does not exist.
      this.#replica(topic, partition) === undefined ? calls.node : this.#leaderOf(topic, partition);
    if (request.partitions.every((each) => leaderOf(each) === calls.node)) return this.#broker.fetch(request);
    const fetch = new ScatterFetch(request, { calls, clock, leaderOf });
    return { result: fetch.run(), cancel: () => fetch.cancel() };
  }

  async offsetFor(
    topic: string,
    partition: PartitionId,
    at: "earliest" | "latest" | TimestampMs,
  ): Promise<OffsetAndTimestamp> {
    return await this.#atLeader(topic, partition, "offsetFor", [topic, partition, at], REPEATABLE);
  }

  listOffset(
    topic: string,
    partition: PartitionId,
    at: OffsetSpec,
    currentEpoch?: Epoch,
  ): Promise<ListedOffset | null> {
    return this.#atLeader(topic, partition, "listOffset", [topic, partition, at, currentEpoch], REPEATABLE);
  }

  offsetForLeaderEpoch(
    topic: string,
    partition: PartitionId,
    epoch: Epoch,
    currentEpoch?: Epoch,
  ): Promise<EpochEnd | null> {
    const args: Arguments<"offsetForLeaderEpoch"> = [topic, partition, epoch, currentEpoch];
    return this.#atLeader(topic, partition, "offsetForLeaderEpoch", args, REPEATABLE);
  }

  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    return this.#atLeader(topic, partition, "deleteRecordsBefore", [topic, partition, offset], REPEATABLE);
  }

  /** A leader that does not answer in time is left out: then it is told what this node knows. */
  async partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]> {
    const { calls } = this.#options;
    const wanted = new Map<NodeId, Set<string>>();
    for (const topic of topics) {
      for (const { leader } of this.#options.topics.get(topic)?.replicas ?? []) {
        if (leader !== null) wanted.set(leader, (wanted.get(leader) ?? new Set()).add(topic));
      }
    }
    const told = new Map<string, PartitionState>();
    await Promise.all([...wanted].map(async ([leader, itsTopics]) => {
      const names = [...itsTopics];
      const states = await calls.call(leader, "ownPartitions", [names], LIMITS.peerUpMsMax).result.catch(() => []);
      for (const [at, name] of names.entries()) {
        for (const state of states[at] ?? []) {
          if (this.#leaderOf(name, state.partition) === leader) told.set(partitionName(name, state.partition), state);
        }
      }
    }));
    return topics.map((topic) =>
      this.#broker.ownPartitions(topic).map((own) =>
        told.get(partitionName(topic, own.partition)) ?? { offline: "It has no leader now", ...own }
      )
    );
  }

  // -- Topics: the controller -----------------------------------------------------------------------------------------

  learnTopics(names: readonly string[]): Promise<void> | null {
    return this.#broker.learnTopics(names);
  }

  async createTopic(name: string, options?: CreateTopicOptions): Promise<TopicWithState> {
    return await withPartitionStates(this, await this.#broker.createTopic(name, options));
  }

  async deleteTopic(name: string, topicId?: string): Promise<void> {
    await this.#broker.deleteTopic(name, topicId);
  }

  async alterTopic(name: string, change: TopicChange): Promise<TopicWithState> {
    return await withPartitionStates(this, await this.#broker.alterTopic(name, change));
  }

  getOrCreateTopic(name: string): Promise<TopicDescription> {
    return this.#broker.getOrCreateTopic(name);
  }

  // -- What every node knows ------------------------------------------------------------------------------------------

  checkNewTopic(name: string, options?: CreateTopicOptions): TopicPlan {
    return this.#broker.checkNewTopic(name, options);
  }

  checkTopicChange(name: string, change: TopicChange): void {
    this.#broker.checkTopicChange(name, change);
  }

  waitForFirstLeaders(topic: string): Promise<void> | null {
    return this.#broker.waitForFirstLeaders(topic);
  }

  describeTopic(name: string): TopicDescription | null {
    return this.#broker.describeTopic(name);
  }

  ownPartitions(topic: string): readonly PartitionState[] {
    return this.#broker.ownPartitions(topic);
  }

  topicNames(options?: { readonly withInternal?: boolean }): string[] {
    return this.#broker.topicNames(options);
  }

  get partitionsDefault(): number {
    return this.#broker.partitionsDefault;
  }

  partitionCount(topic: string): number | null {
    return this.#broker.partitionCount(topic);
  }

  topicNameById(topicId: string): string | null {
    return this.#broker.topicNameById(topicId);
  }

  describeTopicConfig(name: string): readonly ConfigEntry[] | null {
    return this.#broker.describeTopicConfig(name);
  }

  describeConfig(config: TopicConfig): readonly ConfigEntry[] {
    return this.#broker.describeConfig(config);
  }

  describeCluster(): ClusterDescription {
    return this.#broker.describeCluster();
  }

  // -- This node ------------------------------------------------------------------------------------------------------

  describeBrokerConfig(): readonly ConfigEntry[] {
    return this.#broker.describeBrokerConfig();
  }

  alterBrokerConfig(change: BrokerConfigChange, options?: { readonly validateOnly?: boolean }): Promise<void> {
    return this.#broker.alterBrokerConfig(change, options);
  }

  describeLogDirectory(): Promise<LogDirectoryDescription> {
    return this.#broker.describeLogDirectory();
  }

  treeStats(): StoreStats | null {
    return this.#broker.treeStats();
  }

  get isReady(): boolean {
    return this.#broker.isReady;
  }

  // -- Inside ---------------------------------------------------------------------------------------------------------

  #isUnknown(topic: string): boolean {
    return this.#options.topics.get(topic) === undefined;
  }

  #replica(topic: string, partition: PartitionId) {
    return this.#options.topics.get(topic)?.replicas[partition];
  }

  /** A replica that is new or offline has not heard of its leader, but the leader has told every node. */
  #leaderOf(name: string, partition: PartitionId): NodeId | null {
    const topic = this.#options.topics.get(name);
    const replica = topic?.replicas[partition];
    if (topic === undefined || replica === undefined) return null;
    if (replica.leader !== null) return replica.leader;
    const told = this.#options.view.leaderOf(topic.entry.topicId, partition);
    return told !== null && told.epoch > replica.epoch ? told.node : null;
  }

  async #appendRecords(
    known: Topic,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    const runs = this.#options.producing.checkedRuns(known, records);
    const topic = known.entry.name;
    const outcomes = await Promise.all(
      runs.map(async ({ partition, records: run, indexes }): Promise<ProduceOutcome> => {
        try {
          const { producer } = options;
          const append = (guarded: ProduceOptions) =>
            this.#atLeader(topic, partition, "append", [topic, partition, run, guarded], { idempotent: !!producer });
          const batch = producer && { ...producer, baseSequence: producer.sequences.get(partition) ?? 0 };
          const ack =
            await (batch ? this.#firstBatches.guard({ topic, partition }, batch, options, append) : append(options));
          return { ok: true, ack, indexes };
        } catch (error) {
          return { ok: false, partition, error, indexes };
        }
      }),
    );
    const mismatch = outcomes.find((outcome) => !outcome.ok && isOffsetMismatch(outcome.error));
    if (mismatch?.ok === false) throw mismatch.error;
    return outcomes;
  }

  async #atLeader<Method extends MethodName>(
    topic: string,
    partition: PartitionId,
    method: Method,
    args: Arguments<Method>,
    options: { readonly idempotent: boolean },
  ): Promise<Answer<Method>> {
    await this.learnTopics([topic]);
    const { calls } = this.#options;
    const owner: RouteTarget = {
      of: partitionName(topic, partition),
      node: () => {
        // This node says what is wrong with one that does not exist, or that has failed here and is led nowhere.
        const isSound = this.#replica(topic, partition)?.failure === null;
        return this.#leaderOf(topic, partition) ?? (isSound ? null : calls.node);
      },
    };
    return await calls.forward(owner, method, args, options);
  }

  async #lookUpKey(request: KeyLookupRequest): Promise<KeyLookup> {
    const { topic, key, onWait, ...rest } = request;
    await this.learnTopics([topic]);
    const partition = this.#options.keyIndexes.partitionOf(request);
    // Elsewhere a lookup waits no longer than `waitMs`, and it cannot be cancelled.
    const isHere = this.#leaderOf(topic, partition) === this.#options.calls.node;
    const asked = { ...rest, topic, key, partition, ...(isHere && onWait !== undefined ? { onWait } : {}) };
    return await this.#atLeader(topic, partition, "lookUpKey", [asked], REPEATABLE);
  }
}
