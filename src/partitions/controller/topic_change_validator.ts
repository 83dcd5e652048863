/** Validates topic requests and computes the resulting entries. All methods are synchronous and change no state. */
import { SentinelError } from "../../base/errors.ts";
import type { Owner } from "../../base/fair_share.ts";
import { type NodeId, type PartitionId, partitionName, randomUuid } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterMember } from "../../cluster/cluster_member.ts";
import { loadsOf, placeReplicas } from "../../cluster/replica_placement.ts";
import { type Clock, expiryTimeOf } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import { assertSafeInternalConfig, isInternalTopic } from "../../metadata/internal_topics.ts";
import type { CreateTopicOptions, TopicChange, TopicPlan } from "../types.ts";
import {
  changedConfig,
  normalizeTopicConfig,
  reportedConfig,
  storedSettings,
  type TopicConfigDefaults,
  topicSettings,
  withRemoteStorage,
  withUnchangedEngine,
} from "../../metadata/topic_config.ts";
import {
  assertReplicable,
  assertReplicaCount,
  REPLICAS_DEFAULT,
  replicationFactor,
} from "../../metadata/replication_factor.ts";
import { assertTopicName, collisionName } from "../../metadata/topic_name.ts";
import type { PartitionReassignment, ReassignmentRequest, TopicEntry, TopicTable } from "../../metadata/topic_table.ts";
import { replicaOf, type Topic } from "../topic_registry.ts";

export interface TopicChangeValidatorOptions {
  readonly table: TopicTable;
  /** Null on a standalone broker. */
  readonly member: Pick<ClusterMember, "nodes" | "successors" | "view" | "rackOf"> | null;
  /** The cluster's clock. */
  readonly clock: Clock;
  readonly random: Random;
  readonly configDefaults: TopicConfigDefaults;
  /** The partition count used when a request specifies none. */
  readonly partitionsDefault: number;
}

export class TopicChangeValidator {
  /** Topics and partitions that are being created and are not in the table yet. They count against the limits. */
  readonly pending = { topics: 0, partitions: 0 };
  readonly #options: TopicChangeValidatorOptions;
  readonly #table: TopicTable;

  constructor(options: TopicChangeValidatorOptions) {
    this.#options = options;
    this.#table = options.table;
  }

  /** Validates a create request and returns the entry of the new topic. */
  validateCreate(name: string, options: CreateTopicOptions): TopicEntry {
    assertTopicName(name);
    const existing = this.#table.findColliding(name);
    if (existing === name) throw new SentinelError("topic_exists", `Topic '${name}' already exists.`);
    if (existing !== undefined) {
      throw new SentinelError("invalid_topic", `Topic '${name}' collides with existing topic: ${existing}`);
    }
    // Internal topics are created on first use, which an existing topic with a colliding name would prevent.
    if (!isInternalTopic(name) && isInternalTopic(collisionName(name))) {
      throw new SentinelError("invalid_topic", `Topic '${name}' collides with internal topic: ${collisionName(name)}`);
    }
    const { configDefaults } = this.#options;
    const config = normalizeTopicConfig(options.config ?? {}, configDefaults);
    const stored = withRemoteStorage(name, {}, storedSettings(config, configDefaults), configDefaults);
    const requested = options.assignment?.[0]?.length ?? options.replicas ?? -1;
    const nodes = this.#options.member?.nodes.length ?? 1;
    const replicas = replicationFactor(name, requested, nodes, topicSettings(stored.config, configDefaults));
    const partitions = options.assignment?.length ?? options.partitions ?? this.#options.partitionsDefault;
    const owner = options.owner ?? null;
    this.#assertPartitionCount(partitions, partitions, owner);
    const { topicShare } = this.#table;
    if (this.pending.topics >= topicShare.available(owner)) throw topicShare.error(owner, "Delete unused topics");
    const topicId = randomUuid((into) => this.#options.random.fill(into));
    const assignment = this.#options.member === null ? null : options.assignment ?? this.#place(partitions, replicas);
    const growth = assignment !== null && requested === -1 && nodes < REPLICAS_DEFAULT
      ? { growsTo: REPLICAS_DEFAULT }
      : {};
    return {
      name,
      topicId,
      partitions,
      ...stored,
      assignment,
      moves: new Map(),
      ...growth,
      ...(owner === null ? {} : { owner }),
    };
  }

  /** Like `validateCreate`, but returns the client-facing description. */
  plan(name: string, options: CreateTopicOptions): TopicPlan {
    const entry = this.validateCreate(name, options);
    const { topicId, partitions, assignment } = entry;
    const replicas = assignment?.[0]?.length ?? 1;
    return { topicId, partitions, replicas, config: reportedConfig(entry, this.#options.configDefaults) };
  }

  /** Validates a change and returns the updated entry. */
  validateAlter(
    entry: TopicEntry,
    { partitions: requested, added, config: changes = {}, replacesConfig = false }: TopicChange,
  ): TopicEntry {
    const { name } = entry;
    const { configDefaults } = this.#options;
    const before = reportedConfig(entry, configDefaults);
    const validateAlter = changedConfig(before, { changes, replacesAll: replacesConfig }, configDefaults);
    const after = storedSettings(normalizeTopicConfig(validateAlter, configDefaults), configDefaults);
    assertSafeInternalConfig(name, entry.config, after.config);
    const partitions = requested ?? entry.partitions;
    if (partitions < entry.partitions) {
      throw new SentinelError(
        "invalid_partitions",
        `The topic ${name} currently has ${entry.partitions} partition(s); ${partitions} would not be an increase.`,
      );
    }
    this.#assertPartitionCount(partitions, partitions - entry.partitions, entry.owner ?? null);
    const stored = withRemoteStorage(
      name,
      entry.config,
      withUnchangedEngine(name, entry, after, changes),
      configDefaults,
    );
    const growth = partitions > entry.partitions ? { previousCounts: this.#previousCountsAfter(entry) } : {};
    if (entry.assignment === null) return { ...entry, partitions, ...stored, ...growth };
    const replicas = entry.assignment[0]!.length;
    if (replicas > 1) assertReplicable(name, topicSettings(stored.config, configDefaults));
    // The request was validated against the partition count at that time, which a concurrent request may have raised.
    if (added !== undefined && added.length !== partitions - entry.partitions) {
      const detail = `Topic ${name} now has ${entry.partitions} partition(s), so growing it to ${partitions} needs ` +
        `${partitions - entry.partitions} assignment(s), not ${added.length}. Describe the topic and retry`;
      throw new SentinelError("invalid_partitions", detail);
    }
    const placed = added ?? this.#place(partitions - entry.partitions, replicas);
    return { ...entry, partitions, ...stored, ...growth, assignment: [...entry.assignment, ...placed] };
  }

  /** Adds the entry's current count, and drops those that have outlived the longest deduplication window. */
  #previousCountsAfter({ partitions, previousCounts = [] }: TopicEntry): NonNullable<TopicEntry["previousCounts"]> {
    const { clock } = this.#options;
    const oldestMs = expiryTimeOf(clock) - LIMITS.dedupWindowMsMax - LIMITS.dedupGrowthSlackMs;
    return [...previousCounts.filter(([, untilMs]) => untilMs > oldestMs), [partitions, clock.nowMs()]];
  }

  /**
   * Returns the reassignments that move partitions to the requested nodes. Null nodes cancel the reassignment in
   * progress.
   */
  startedReassignments(topic: Topic, requested: readonly ReassignmentRequest[]): PartitionReassignment[] {
    return requested.flatMap(([partition, nodes]) => this.#reassignmentOf(topic, partition, nodes) ?? []);
  }

  /** Returns a completion for each of these reassignments that is still in progress with the same target. */
  completedReassignments(entry: TopicEntry, finished: readonly ReassignmentRequest[]): PartitionReassignment[] {
    return finished.flatMap(([partition, nodes]) => {
      const isInProgress = (entry.moves.get(partition) ?? null) !== null &&
        String(entry.assignment?.[partition]) === String(nodes);
      return isInProgress ? [{ partition, nodes: nodes!, before: null }] : [];
    });
  }

  #reassignmentOf(
    topic: Topic,
    partition: PartitionId,
    requested: readonly NodeId[] | null,
  ): PartitionReassignment | null {
    const { entry, settings } = topic;
    const { leader } = replicaOf(topic, partition);
    const before = entry.moves.get(partition) ?? null;
    const current = entry.assignment?.[partition] ?? [];
    const nodes = requested ?? before;
    const id = partitionName(entry.name, partition);
    if (nodes === null) throw new SentinelError("invalid_parameter", `${id} has no reassignment in progress`);
    if (entry.assignment === null || String(nodes) === String(current)) return null;
    assertReplicaCount(nodes.length);
    // Only the leader can carry out a reassignment. A new partition elects one once a quorum of its replicas exists.
    if (leader === null) {
      throw new SentinelError("not_leader", `${id} cannot be reassigned because it currently has no leader`);
    }
    if (nodes.some((node) => !current.includes(node))) assertReplicable(entry.name, settings);
    return { partition, nodes, before: before ?? current };
  }

  #place(partitions: number, replicas: number): NodeId[][] {
    const member = this.#options.member!;
    if (partitions === 0) return [];
    if (replicas > member.nodes.length) {
      const detail = `Cannot add partitions with ${replicas} replicas: only ${member.nodes.length} node(s) can hold ` +
        "replicas. Add a node, or cancel the removal that is in progress";
      throw new SentinelError("invalid_replication_factor", detail);
    }
    const placed = [...this.#table.entries()].flatMap(({ assignment }) => assignment ?? []);
    // A successor can still disappear, so no quorum should depend on it.
    const isUp = (id: NodeId): boolean => member.view.isUp(id) && !member.successors.includes(id);
    const loads = loadsOf(member.nodes, isUp, placed, (id) => member.rackOf(id));
    return placeReplicas(partitions, replicas, loads);
  }

  #assertPartitionCount(partitions: number, added: number, owner: Owner): void {
    if (!Number.isInteger(partitions) || partitions < 1 || partitions > LIMITS.topicPartitionsMax) {
      const detail =
        `Invalid partition count ${partitions}: a topic can have 1 to ${LIMITS.topicPartitionsMax} partitions`;
      throw new SentinelError("invalid_partitions", detail);
    }
    const { partitionShare } = this.#table;
    if (added > 0 && this.pending.partitions + added > partitionShare.available(owner)) {
      const { message } = partitionShare.error(owner, "Delete unused topics");
      throw new SentinelError("invalid_partitions", `Cannot add ${added} partitions. ${message}`);
    }
  }
}
