/** The calls that need a partition's leader or the controller. A node serves them for itself and for other nodes. */
import type { Acl, AclFilter } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import type { Epoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import type { QuotaChange } from "../base/quota.ts";
import type { MetadataLog } from "../metadata/metadata_log.ts";
import type { JoiningNode } from "../cluster/peers.ts";
import type { WantedMove } from "../metadata/topic_table.ts";
import type { RecordInput } from "../records/record.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { ProducerState } from "../storage/producer_states.ts";
import type { NewToken, SaltedPassword, SecurityApi } from "../security/types.ts";
import type { BrokerApi } from "./broker_api.ts";
import type { PartitionClient } from "../coordinator/runtime/partition_client.ts";
import { groupError } from "../coordinator/group/types.ts";
import type { GroupLag, GroupList, GroupsApi } from "../coordinator/group/groups_api.ts";
import type { ChangeOutcome } from "../coordinator/group/lease/group_leases.ts";
import type { LeaseChange } from "../coordinator/group/lease/types.ts";
import type { PendingLeases, QuotaOwner, TakeRequest } from "../coordinator/group/lease/leases_api.ts";
import type { KeyLookup, KeyLookupRequest } from "../partitions/key_index/types.ts";
import type { NodeRegistration, NodeRegistry } from "../metadata/node_registry.ts";
import type { ReassignmentReconciler } from "../partitions/reassignment_reconciler.ts";
import type { NodeController } from "../partitions/controller/node_controller.ts";
import type { PreferredElection, ReplicaProblem } from "../metadata/cluster_status.ts";
import type { ProducerIdAllocator } from "../metadata/producer_ids.ts";
import { describeProblems, describeTrouble } from "../partitions/describe_topic.ts";
import type { BrokerConfigChange } from "../metadata/dynamic_broker_configs.ts";
import { mustGet, type TopicRegistry } from "../partitions/topic_registry.ts";
import type {
  CreateTopicOptions,
  EpochEnd,
  FetchRequest,
  IdempotentResult,
  ListedOffset,
  OffsetAndTimestamp,
  OffsetSpec,
  PartitionState,
  PendingFetch,
  ProduceAck,
  ProduceOptions,
  ProducerDescription,
  ProducerRecord,
  TopicChange,
} from "../partitions/types.ts";

type NewTokenAnswer = Awaited<ReturnType<SecurityApi["createToken"]>>;

const GROUP_METHODS = [
  "join",
  "sync",
  "heartbeat",
  "leave",
  "commitOffsets",
  "fetchOffsets",
  "deleteOffsets",
  "describe",
  "delete",
  "lags",
] as const satisfies readonly (keyof GroupsApi)[];

export type GroupMethod = typeof GROUP_METHODS[number];

export interface NodeServiceOptions {
  /** This node's own: it passes nothing on but changes of the metadata. */
  readonly broker: BrokerApi & Pick<PartitionClient, "committedProducer">;
  readonly topics: TopicRegistry;
  readonly producerIds: ProducerIdAllocator;
  readonly access: SecurityApi;
  readonly metadata: Pick<MetadataLog, "appendBarrier" | "confirmController" | "whenCurrent" | "replica" | "members">;
  readonly memberKeeper: ReassignmentReconciler;
  /** Null: the broker is alone. */
  readonly nodes: NodeRegistry | null;
  readonly nodeKeeper: NodeController | null;
}

export class NodeService {
  readonly #options: NodeServiceOptions;

  constructor(options: NodeServiceOptions) {
    this.#options = options;
  }

  // -- The leader of a partition --------------------------------------------------------------------------------------

  /** Appends one run of records. */
  async append(
    topic: string,
    partition: PartitionId,
    records: readonly RecordInput[],
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    const broker = this.#knowing(topic);
    const [outcome] = await broker.produceRecords(topic, records.map((record) => ({ record, partition })), options);
    if (!outcome!.ok) throw outcome!.error;
    return outcome!.ack;
  }

  appendBatch(topic: string, partition: PartitionId, batch: RecordBatch, options: ProduceOptions): Promise<ProduceAck> {
    return this.#knowing(topic).produceBatch(topic, partition, batch, options);
  }

  fetch(request: FetchRequest): PendingFetch {
    return this.#options.broker.fetch(request);
  }

  lookUpKey(request: KeyLookupRequest): Promise<KeyLookup> {
    return this.#options.broker.keys.lookUp(request);
  }

  offsetFor(
    topic: string,
    partition: PartitionId,
    at: "earliest" | "latest" | TimestampMs,
  ): Promise<OffsetAndTimestamp> {
    return this.#options.broker.offsetFor(topic, partition, at);
  }

  listOffset(
    topic: string,
    partition: PartitionId,
    at: OffsetSpec,
    currentEpoch?: Epoch,
  ): Promise<ListedOffset | null> {
    return this.#options.broker.listOffset(topic, partition, at, currentEpoch);
  }

  offsetForLeaderEpoch(
    topic: string,
    partition: PartitionId,
    epoch: Epoch,
    currentEpoch?: Epoch,
  ): Promise<EpochEnd | null> {
    return this.#options.broker.offsetForLeaderEpoch(topic, partition, epoch, currentEpoch);
  }

  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    return this.#options.broker.deleteRecordsBefore(topic, partition, offset);
  }

  describeProducers(topic: string, partition: PartitionId): Promise<readonly ProducerDescription[]> {
    return this.#options.broker.describeProducers(topic, partition);
  }

  lagsMs(lags: readonly GroupLag[]): Promise<(number | null)[]> {
    return this.#options.broker.groups.lagsMs(lags);
  }

  committedProducer(topic: string, partition: PartitionId, producerId: ProducerId): Promise<ProducerState | null> {
    return this.#options.broker.committedProducer(topic, partition, producerId);
  }

  async electPreferred(topic: string, partition: PartitionId): Promise<PreferredElection> {
    const { topics, memberKeeper } = this.#options;
    return await memberKeeper.electPreferred(mustGet(topics, topic), partition);
  }

  /** Whether the replica on `node` neither votes nor gets the log, and that is committed. A majority confirms the answer. */
  async hasReleased(topicId: string, partition: PartitionId, node: NodeId): Promise<boolean> {
    const { topics } = this.#options;
    const replica = topics.get(topics.nameOf(topicId) ?? "")?.replicas[partition];
    await replica?.confirmLeadership?.();
    return replica?.isLeader === true && replica.leader !== node && replica.members?.isCommitted !== false &&
      !replica.followers?.some((follower) => follower.node === node);
  }

  /** Of each topic, what this node's replicas know. */
  async ownPartitions(topics: readonly string[]): Promise<readonly (readonly PartitionState[])[]> {
    return topics.map((topic) => this.#options.broker.ownPartitions(topic));
  }

  async ownTroubles(node: NodeId): Promise<readonly ReplicaProblem[]> {
    const { broker, topics, metadata } = this.#options;
    const down = broker.describeCluster().down.map(({ id }) => id);
    const { replica, members } = metadata;
    const missing = down.filter((id) => members?.voters.some((voter) => voter.node === id) ?? true);
    // An observer of the metadata log has no vote by design.
    const isObserver = replica.handicap === "no_voter" && replica.failure === null;
    return [
      ...isObserver ? [] : describeTrouble(replica, node, missing),
      ...[...topics.values()].flatMap((topic) => describeProblems(topic, node, down)),
    ];
  }

  // -- A coordinator: it asks the leaders of other partitions -----------------------------------------------------------

  produceOnce(
    topic: string,
    key: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<IdempotentResult> {
    return this.#options.broker.produceOnce(topic, key, records, options);
  }

  /**
   * Calls one of the methods of groups that need the coordinator. A group's faults are values there, but "not here" is
   * none: then another node is asked.
   */
  async ofGroup<Method extends GroupMethod>(
    method: Method,
    args: Parameters<GroupsApi[Method]>,
  ): Promise<Awaited<ReturnType<GroupsApi[Method]>>> {
    if (!GROUP_METHODS.includes(method)) throw new SentinelError("unsupported_version", `Groups have no ${method}`);
    const { groups } = this.#options.broker;
    const call = groups[method] as (...all: typeof args) => ReturnType<GroupsApi[Method]>;
    const answer = await call.apply(groups, args);
    const code = faultIn(answer);
    if (code === "not_coordinator" || code === "coordinator_loading") throw groupError(code, args[0]);
    return answer;
  }

  async listGroups(): Promise<GroupList> {
    return await this.#options.broker.groups.list();
  }

  takeLeases(groupId: string, request: TakeRequest): PendingLeases {
    return this.#options.broker.groups.leases.take(groupId, request);
  }

  changeLeases(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]> {
    return this.#options.broker.groups.leases.change(groupId, changes);
  }

  retryDeadLetters(groupId: string, topic: string, quotaOwner?: QuotaOwner | null): Promise<number> {
    return this.#options.broker.groups.leases.retryDeadLetters(groupId, topic, quotaOwner);
  }

  // -- Any node -------------------------------------------------------------------------------------------------------

  /** Resolves when this node knows a leader for every partition of the topic, or after a timeout. */
  async waitForLeaders(topic: string): Promise<void> {
    await this.#options.topics.waitForLeaders(topic);
  }

  /** Does nothing. A node of version 0.2.0 lacks this method and responds with `unsupported_version`. */
  probeUpgraded(): void {}

  // -- The controller -------------------------------------------------------------------------------------------------

  /** Does nothing. Afterwards the calling node knows all earlier changes. `isConfirmed`: no deposed controller answers. */
  async learnMetadata(isConfirmed = false): Promise<void> {
    if (isConfirmed) await this.#options.metadata.confirmController();
    await this.#options.metadata.whenCurrent();
  }

  async appendBarrier(): Promise<Offset> {
    return await this.#options.metadata.appendBarrier();
  }

  async createTopic(name: string, options: CreateTopicOptions): Promise<void> {
    await this.#options.topics.controller.create(name, options);
  }

  async getOrCreateTopic(name: string, options: CreateTopicOptions): Promise<void> {
    await this.#options.topics.controller.getOrCreate(name, options);
  }

  async deleteTopic(name: string, topicId?: string): Promise<void> {
    await this.#options.topics.controller.delete(name, topicId);
  }

  async alterTopic(name: string, change: TopicChange): Promise<void> {
    await this.#options.topics.controller.alter(name, change);
  }

  async alterBrokerConfig(change: BrokerConfigChange): Promise<void> {
    const { controller, brokerConfigs, configDefaults } = this.#options.topics;
    await controller.alterBrokerConfig(() => brokerConfigs.recordFor(change, configDefaults));
  }

  async reassign(topic: string, wanted: readonly WantedMove[]): Promise<void> {
    await this.#options.topics.controller.reassign(topic, wanted);
  }

  async admitNode(newcomer: JoiningNode): Promise<NodeRegistration> {
    return await this.#options.nodes!.register(newcomer);
  }

  async removeNode(node: NodeId): Promise<void> {
    await this.#options.nodeKeeper!.remove(node);
  }

  async finishMoves(topic: string, moves: readonly WantedMove[]): Promise<void> {
    await this.#options.topics.controller.finishMoves(topic, moves);
  }

  async allocateProducerId(): Promise<ProducerId> {
    return await this.#options.producerIds.next();
  }

  async createToken(asked: NewToken): Promise<NewTokenAnswer> {
    return await this.#options.access.createToken(asked);
  }

  async revokeToken(id: string): Promise<void> {
    return await this.#options.access.revokeToken(id);
  }

  async setPasswords(user: string, passwords: readonly SaltedPassword[]): Promise<void> {
    return await this.#options.access.setPasswords(user, passwords);
  }

  async removePasswords(...args: Parameters<SecurityApi["removePasswords"]>): Promise<void> {
    return await this.#options.access.removePasswords(...args);
  }

  async createAcls(acls: readonly Acl[]): Promise<void> {
    return await this.#options.access.createAcls(acls);
  }

  async deleteAcls(filters: readonly AclFilter[]): Promise<readonly (readonly Acl[])[]> {
    return await this.#options.access.deleteAcls(filters);
  }

  async alterQuotas(changes: readonly QuotaChange[]): Promise<void> {
    await this.#options.access.alterQuotas(changes);
  }

  /** Records may make their topic, but not here: that would be for the controller. */
  #knowing(topic: string): BrokerApi {
    const { broker } = this.#options;
    if (broker.partitionCount(topic) !== null) return broker;
    throw new SentinelError("unknown_topic", `The topic ${topic} does not exist`);
  }
}

/** The code of an answer about a group; where it has several, of the first. */
function faultIn(answer: unknown): unknown {
  if (Array.isArray(answer)) return faultIn(answer[0]);
  return typeof answer === "object" && answer !== null && "error" in answer ? answer.error : answer;
}
