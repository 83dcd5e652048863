/**
 * The broker as one caller may use it: what every session and every HTTP request holds in place of the broker itself.
 *
 * Each method begins with its rule, in the terms of Kafka's ACLs. A method that `BrokerApi` gets and that has none here
 * does not compile. What each API key and each route needs stands a second time in `test/security/required_acls.ts`.
 */
import type { SentinelError } from "../base/errors.ts";
import type { Epoch, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import { recordBytes } from "../records/build_batch.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { StoreStats } from "../storage/key_value_store.ts";
import type { BrokerApi } from "./broker_api.ts";
import type { LatencyHistogram, ProduceStageLatencies } from "../partitions/counters.ts";
import type { GroupsApi } from "../coordinator/group/groups_api.ts";
import type { KeyIndexProgress, KeyLookup, KeyLookupRequest, KeysApi } from "../partitions/key_index/types.ts";
import type { PlacementApi } from "../metadata/cluster_status.ts";
import type { ConfigEntry } from "../metadata/config_entry.ts";
import type { BrokerConfigChange } from "../metadata/dynamic_broker_configs.ts";
import type { TopicConfig } from "../metadata/topic_config.ts";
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
} from "../partitions/types.ts";
import { CLUSTER, type Operation } from "../base/acl_rule.ts";
import { PendingRecords } from "../partitions/produce/pending_records.ts";
import type { SecurityApi } from "../security/types.ts";
import { AuthorizedGroups } from "./authorized_groups.ts";
import { notedChanges } from "./noted_changes.ts";
import { type ClientQuota, metered, NO_QUOTAS, quotaError, type Quotas, sum } from "../security/quotas.ts";
import { authorizationError, type Authorizer, userOf } from "../security/authorizer.ts";

export class AuthorizedBroker implements BrokerApi {
  readonly groups: GroupsApi;
  readonly keys: KeysApi;
  readonly access: SecurityApi;
  readonly placement: PlacementApi;
  readonly rights: Authorizer;
  readonly #broker: BrokerApi;
  readonly #quotas: Pick<Quotas, "allowanceOf">;
  readonly #pending: PendingRecords;
  readonly #allowance: ClientQuota;

  /** `pending`: of all callers together. `clientId`: as the caller calls itself, if it does. */
  constructor(
    broker: BrokerApi,
    rights: Authorizer,
    quotas: Pick<Quotas, "allowanceOf"> = NO_QUOTAS,
    pending = new PendingRecords(),
    clientId = "",
  ) {
    this.#broker = broker;
    this.rights = rights;
    this.#quotas = quotas;
    this.#pending = pending;
    const user = userOf(rights.principal);
    this.#allowance = quotas.allowanceOf(user, clientId);
    this.groups = new AuthorizedGroups(broker.groups, rights, this.#allowance, {
      quotaOwner: quotas === NO_QUOTAS ? null : { user, clientId },
      mayCreate: (topic) => this.#mayCreate(topic),
      authorize: (topic) => this.#authorizeProduce(topic),
    });
    this.keys = {
      lookUp: (request: KeyLookupRequest): Promise<KeyLookup> => this.#lookUp(request),
      progress: (): readonly KeyIndexProgress[] => {
        this.#needCluster("describe");
        return broker.keys.progress();
      },
    };
    this.access = this.#accessOf(broker.access);
    this.placement = {
      electPreferred: this.#changing((topic, partition) => broker.placement.electPreferred(topic, partition)),
      reassign: this.#changing((topic, wanted) => broker.placement.reassign(topic, wanted)),
      removeNode: this.#changing((node) => broker.placement.removeNode(node)),
      balance: this.#changing((isDryRun) => broker.placement.balance(isDryRun)),
      status: async () => {
        this.#needCluster("describe");
        return await broker.placement.status();
      },
      moves: () => {
        this.#needCluster("describe");
        return broker.placement.moves();
      },
    };
  }

  /** The same caller with a client id. */
  withClientId(clientId: string): AuthorizedBroker {
    if (this.#quotas === NO_QUOTAS) return this;
    return new AuthorizedBroker(this.#broker, this.rights, this.#quotas, this.#pending, clientId);
  }

  // -- Records ------------------------------------------------------------------------------------------------------

  produceRecords(
    topic: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    const refused = this.#produceRefusal(topic, () => bytesOf(records));
    if (refused !== null) return Promise.reject(refused);
    return this.#pending.hold(records, () => this.#broker.produceRecords(topic, records, options));
  }

  produceOnce(
    topic: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    const refused = this.#produceRefusal(topic, () => bytesOf(records));
    if (refused !== null) return Promise.reject(refused);
    return this.#pending.hold(records, () => this.#broker.produceOnce(topic, key, records, options));
  }

  produceBatch(
    topic: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    const refused = this.#produceRefusal(topic, () => batch.sizeBytes);
    if (refused !== null) return Promise.reject(refused);
    const produced = this.#broker.produceBatch(topic, partition, batch, options);
    if (!this.#allowance.isLimited("producer_byte_rate")) return produced;
    return produced.then((ack) => {
      this.#allowance.use("producer_byte_rate", ack.grownBytes ?? 0);
      return ack;
    });
  }

  async allocateProducerId(): Promise<ProducerId> {
    // A caller with Write on any topic may produce idempotently.
    if (!this.rights.allows("write", "topic", null)) this.#needCluster("idempotent_write");
    return await this.#broker.allocateProducerId();
  }

  async describeProducers(topic: string, partition: PartitionId): Promise<readonly ProducerDescription[]> {
    this.#needTopic("read", topic);
    return await this.#broker.describeProducers(topic, partition);
  }

  fetch(request: FetchRequest): PendingFetch {
    const isComplete = request.partitions.every(({ topic }) => this.rights.allows("read", "topic", topic));
    return metered(
      this.#allowance,
      () => isComplete ? this.#broker.fetch(request) : this.#fetchAllowed(request),
      (fetched) => sum(fetched.flatMap(({ batches }) => batches.map(({ sizeBytes }) => sizeBytes))),
    );
  }

  async offsetFor(
    topic: string,
    partition: PartitionId,
    at: "earliest" | "latest" | TimestampMs,
  ): Promise<OffsetAndTimestamp> {
    this.#needTopic("describe", topic);
    return await this.#broker.offsetFor(topic, partition, at);
  }

  async listOffset(
    topic: string,
    partition: PartitionId,
    at: OffsetSpec,
    currentEpoch?: Epoch,
  ): Promise<ListedOffset | null> {
    this.#needTopic("describe", topic);
    return await this.#broker.listOffset(topic, partition, at, currentEpoch);
  }

  async offsetForLeaderEpoch(
    topic: string,
    partition: PartitionId,
    epoch: Epoch,
    currentEpoch?: Epoch,
  ): Promise<EpochEnd | null> {
    this.#needTopic("describe", topic);
    return await this.#broker.offsetForLeaderEpoch(topic, partition, epoch, currentEpoch);
  }

  async deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    this.#needTopic("delete", topic);
    return await this.#broker.deleteRecordsBefore(topic, partition, offset);
  }

  // -- Topics -------------------------------------------------------------------------------------------------------

  async createTopic(name: string, options?: CreateTopicOptions): Promise<TopicWithState> {
    this.#needCreate(name);
    return await this.#broker.createTopic(name, options);
  }

  checkNewTopic(name: string, options?: CreateTopicOptions): TopicPlan {
    this.#needCreate(name);
    return this.#broker.checkNewTopic(name, options);
  }

  async deleteTopic(name: string, topicId?: string): Promise<void> {
    this.#needTopic("delete", name);
    await this.#broker.deleteTopic(name, topicId);
    // Its protocol tells from which address, which is all that is known of a caller without credentials.
    if (this.rights.principal.kind !== "anonymous") this.rights.audit?.(`deleted topic ${name}`);
  }

  async alterTopic(name: string, change: TopicChange): Promise<TopicWithState> {
    this.#needChange(name, change);
    return await this.#broker.alterTopic(name, change);
  }

  checkTopicChange(name: string, change: TopicChange): void {
    this.#needChange(name, change);
    this.#broker.checkTopicChange(name, change);
  }

  async getOrCreateTopic(name: string): Promise<TopicDescription> {
    this.#needTopic("describe", name);
    if (this.#broker.partitionCount(name) === null) this.#needCreate(name);
    return await this.#broker.getOrCreateTopic(name);
  }

  /** For everybody: it tells nothing. */
  learnTopics(names: readonly string[]): Promise<void> | null {
    return this.#broker.learnTopics(names);
  }

  waitForFirstLeaders(topic: string): Promise<void> | null {
    this.#needTopic("describe", topic);
    return this.#broker.waitForFirstLeaders(topic);
  }

  describeTopic(name: string): TopicDescription | null {
    this.#needTopic("describe", name);
    return this.#broker.describeTopic(name);
  }

  async partitionStates(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]> {
    for (const topic of topics) this.#needTopic("describe", topic);
    return await this.#broker.partitionStates(topics);
  }

  ownPartitions(topic: string): readonly PartitionState[] {
    this.#needTopic("describe", topic);
    return this.#broker.ownPartitions(topic);
  }

  /** Topics that the caller may not describe are left out. */
  topicNames(options?: { readonly withInternal?: boolean }): string[] {
    return this.#broker.topicNames(options).filter((name) => this.rights.allows("describe", "topic", name));
  }

  partitionCount(topic: string): number | null {
    this.#needTopic("describe", topic);
    return this.#broker.partitionCount(topic);
  }

  /** A topic that the caller may not describe has no name. */
  topicNameById(topicId: string): string | null {
    const name = this.#broker.topicNameById(topicId);
    return name === null || !this.rights.allows("describe", "topic", name) ? null : name;
  }

  describeTopicConfig(name: string): readonly ConfigEntry[] | null {
    this.#needTopic("describe_configs", name);
    return this.#broker.describeTopicConfig(name);
  }

  // -- The defaults of this broker, and its nodes: for everybody who may do anything at all -------------------------

  get partitionsDefault(): number {
    this.#needCredentials();
    return this.#broker.partitionsDefault;
  }

  describeConfig(config: TopicConfig): readonly ConfigEntry[] {
    this.#needCredentials();
    return this.#broker.describeConfig(config);
  }

  /** Clients must know where to connect to, whatever they may do there. */
  describeCluster(): ClusterDescription {
    this.#needCredentials();
    return this.#broker.describeCluster();
  }

  // -- This node ----------------------------------------------------------------------------------------------------

  describeBrokerConfig(): readonly ConfigEntry[] {
    this.#needCluster("describe_configs");
    return this.#broker.describeBrokerConfig();
  }

  async alterBrokerConfig(change: BrokerConfigChange, options?: { readonly validateOnly?: boolean }): Promise<void> {
    this.#needCluster("alter_configs");
    await this.#broker.alterBrokerConfig(change, options);
  }

  async describeLogDirectory(): Promise<LogDirectoryDescription> {
    this.#needCluster("describe");
    return await this.#broker.describeLogDirectory();
  }

  get counters(): BrokerCounters {
    this.#needCluster("describe");
    return this.#broker.counters;
  }

  get produceLatency(): LatencyHistogram {
    this.#needCluster("describe");
    return this.#broker.produceLatency;
  }

  get fetchLatency(): LatencyHistogram {
    this.#needCluster("describe");
    return this.#broker.fetchLatency;
  }

  get stepTimes(): ProduceStageLatencies {
    this.#needCluster("describe");
    return this.#broker.stepTimes;
  }

  treeStats(): StoreStats | null {
    this.#needCluster("describe");
    return this.#broker.treeStats();
  }

  get startedMonotonicMs(): number {
    this.#needCluster("describe");
    return this.#broker.startedMonotonicMs;
  }

  /** For everybody: load balancers ask it, and have no credentials. */
  get isReady(): boolean {
    return this.#broker.isReady;
  }

  // -- The rules ----------------------------------------------------------------------------------------------------

  #needCredentials(): void {
    const ended = this.rights.end();
    if (ended !== null) throw ended;
  }

  #needCluster(operation: Operation): void {
    if (!this.rights.allows(operation, "cluster", CLUSTER)) {
      throw authorizationError(this.rights, operation, "cluster", CLUSTER);
    }
  }

  #needTopic(operation: Operation, topic: string): void {
    if (!this.rights.allows(operation, "topic", topic)) {
      throw authorizationError(this.rights, operation, "topic", topic);
    }
  }

  #needCreate(topic: string): void {
    if (!this.#mayCreate(topic)) throw authorizationError(this.rights, "create", "topic", topic);
  }

  #needChange(topic: string, { partitions, config, replacesConfig }: TopicChange): void {
    if (partitions !== undefined) this.#needTopic("alter", topic);
    if (partitions === undefined || config !== undefined || replacesConfig === true) {
      this.#needTopic("alter_configs", topic);
    }
  }

  #mayCreate(topic: string): boolean {
    return this.rights.allows("create", "topic", topic) || this.rights.allows("create", "cluster", CLUSTER);
  }

  /** Returns why the caller may not produce to the topic, or null. Producing to a missing topic creates it. */
  #authorizeProduce(topic: string): SentinelError | null {
    if (!this.rights.allows("write", "topic", topic)) return authorizationError(this.rights, "write", "topic", topic);
    const isNonceValid = this.#broker.partitionCount(topic) === null;
    return isNonceValid && !this.#mayCreate(topic) ? authorizationError(this.rights, "create", "topic", topic) : null;
  }

  /** Null: the caller may send this now, and it counts. Records may make their topic. */
  #produceRefusal(topic: string, bytes: () => number): SentinelError | null {
    const denied = this.#authorizeProduce(topic);
    if (denied !== null) return denied;
    if (!this.#allowance.isLimited("producer_byte_rate")) return null;
    const refused = quotaError(this.#allowance, "producer_byte_rate");
    if (refused === null) this.#allowance.use("producer_byte_rate", bytes());
    return refused;
  }

  #changing<Args extends unknown[], Result>(change: (...args: Args) => Promise<Result>) {
    return async (...args: Args): Promise<Result> => {
      this.#needCluster("alter");
      return await change(...args);
    };
  }

  /** A caller that can make users or tokens can give itself every right. */
  #accessOf(access: SecurityApi): SecurityApi {
    const noted = notedChanges(access, (what) => this.rights.audit?.(what));
    return {
      allowed: (operations, resource, name) =>
        operations.filter((operation) => this.rights.allows(operation, resource, name)),
      acls: (filter) => {
        this.#needCluster("describe");
        return access.acls(filter);
      },
      createAcls: this.#changing(noted.createAcls),
      deleteAcls: this.#changing(noted.deleteAcls),
      createToken: this.#changing(noted.createToken),
      revokeToken: this.#changing(noted.revokeToken),
      setPasswords: this.#changing(noted.setPasswords),
      removePasswords: this.#changing(noted.removePasswords),
      allowance: this.#allowance,
      quotas: () => {
        this.#needCluster("describe_configs");
        return access.quotas();
      },
      alterQuotas: async (changes) => {
        this.#needCluster("alter_configs");
        await noted.alterQuotas(changes);
      },
      tokens: () => {
        this.#needCluster("alter");
        return access.tokens();
      },
      users: () => {
        this.#needCluster("describe");
        return access.users();
      },
    };
  }

  async #lookUp(request: KeyLookupRequest): Promise<KeyLookup> {
    this.#needTopic("read", request.topic);
    const lookUp = () => ({ result: this.#broker.keys.lookUp(request), cancel: () => {} });
    return await metered(this.#allowance, lookUp, ({ record }) => bytesOf(record === null ? [] : [{ record }])).result;
  }

  /** A refusal is an answer of its partition. As with other faults, nothing is waited for then. */
  #fetchAllowed(request: FetchRequest): PendingFetch {
    const mayRead = request.partitions.map(({ topic }) => this.rights.allows("read", "topic", topic));
    const partitions = request.partitions.filter((_, at) => mayRead[at]);
    const pending = partitions.length === 0
      ? NOTHING_FETCHED
      : this.#broker.fetch({ ...request, partitions, waitMs: 0 });
    const answers = async (): Promise<readonly FetchedPartition[]> => {
      const fetched = (await pending.result).values();
      return request.partitions.map((partition, at) =>
        mayRead[at] ? fetched.next().value! : refusedPartition(partition, this.rights)
      );
    };
    return { result: answers(), cancel: () => pending.cancel() };
  }
}

function bytesOf(records: readonly ProducerRecord[]): number {
  return sum(records.map(({ record }) => recordBytes(record, 0, 0)));
}

const NOTHING_FETCHED: PendingFetch = { result: Promise.resolve([]), cancel: () => {} };

function refusedPartition({ topic, partition }: FetchPartition, rights: Authorizer): FetchedPartition {
  const error = authorizationError(rights, "read", "topic", topic);
  return { topic, partition, offset: -1, batches: [], highWatermark: -1, lastStable: -1, logStart: -1, error };
}
