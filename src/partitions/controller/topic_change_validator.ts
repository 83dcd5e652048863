/** What a request would make of the topics, or why it cannot be done. Nothing is changed here, and nothing waits. */
import { SentinelError } from "../../base/errors.ts";
import { type NodeId, type PartitionId, partitionName, randomUuid } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterMember } from "../../cluster/cluster_member.ts";
import { loadsOf, placeReplicas } from "../../cluster/replica_placement.ts";
import type { Random } from "../../platform/random.ts";
import { assertSafeInternalConfig, isInternalTopic } from "../../metadata/internal_topics.ts";
import type { CreateTopicOptions, TopicChange, TopicPlan } from "../types.ts";
import {
  changedConfig,
  normalizeTopicConfig,
  shownConfig,
  storedSettings,
  type TopicConfigDefaults,
  topicSettings,
  withKeptEngine,
  withRemoteStorage,
} from "../../metadata/topic_config.ts";
import { assertReplicable, REPLICAS_DEFAULT, replicationFactor } from "../../metadata/replication_factor.ts";
import { assertTopicName, collisionName } from "../../metadata/topic_name.ts";
import type { PartitionMove, TopicEntry, TopicTable, WantedMove } from "../../metadata/topic_table.ts";
import { replicaOf, type Topic } from "../topic_registry.ts";

export interface TopicChangeValidatorOptions {
  readonly table: TopicTable;
  /** Null: the broker is alone. */
  readonly member: Pick<ClusterMember, "nodes" | "view"> | null;
  readonly random: Random;
  readonly configDefaults: TopicConfigDefaults;
  /** Partitions of a topic that says nothing. */
  readonly partitionsDefault: number;
}

export class TopicChangeValidator {
  /** Topics that are being created and are not in the table yet. It counts against the limits. */
  readonly pending = { topics: 0, partitions: 0 };
  readonly #options: TopicChangeValidatorOptions;
  readonly #table: TopicTable;

  constructor(options: TopicChangeValidatorOptions) {
    this.#options = options;
    this.#table = options.table;
  }

  /** What a new topic would be. */
  made(name: string, options: CreateTopicOptions): TopicEntry {
    assertTopicName(name);
    const twin = this.#table.twinOf(name);
    if (twin === name) throw new SentinelError("topic_exists", `Topic '${name}' already exists.`);
    if (twin !== undefined) {
      throw new SentinelError("invalid_topic", `Topic '${name}' collides with existing topic: ${twin}`);
    }
    // Internal topics are created on first use, which an existing topic with a colliding name would prevent.
    if (!isInternalTopic(name) && isInternalTopic(collisionName(name))) {
      throw new SentinelError("invalid_topic", `Topic '${name}' collides with internal topic: ${collisionName(name)}`);
    }
    const { configDefaults } = this.#options;
    const config = normalizeTopicConfig(options.config ?? {}, configDefaults);
    const stored = withRemoteStorage(name, {}, storedSettings(config, configDefaults), configDefaults);
    const wanted = options.assignment?.[0]?.length ?? options.replicas ?? -1;
    const nodes = this.#options.member?.nodes.length ?? 1;
    const replicas = replicationFactor(name, wanted, nodes, topicSettings(stored.config, configDefaults));
    const partitions = options.assignment?.length ?? options.partitions ?? this.#options.partitionsDefault;
    this.#assertPartitionCount(partitions, partitions);
    if (this.#table.size + this.pending.topics >= LIMITS.topicsMax) {
      throw new SentinelError("overloaded", `There are ${LIMITS.topicsMax} topics, which is the limit`);
    }
    const topicId = randomUuid((into) => this.#options.random.fill(into));
    const assignment = this.#options.member === null ? null : options.assignment ?? this.#place(partitions, replicas);
    const growth = assignment !== null && wanted === -1 && nodes < REPLICAS_DEFAULT
      ? { growsTo: REPLICAS_DEFAULT }
      : {};
    return { name, topicId, partitions, ...stored, assignment, moves: new Map(), ...growth };
  }

  /** The same, as it would be described. */
  plan(name: string, options: CreateTopicOptions): TopicPlan {
    const entry = this.made(name, options);
    const { topicId, partitions, assignment } = entry;
    const replicas = assignment?.[0]?.length ?? 1;
    return { topicId, partitions, replicas, config: shownConfig(entry, this.#options.configDefaults) };
  }

  /** What a change would make of a topic. */
  changed(
    entry: TopicEntry,
    { partitions: wanted, added, config: changes = {}, replacesConfig = false }: TopicChange,
  ): TopicEntry {
    const { name } = entry;
    const { configDefaults } = this.#options;
    const before = shownConfig(entry, configDefaults);
    const changed = changedConfig(before, { changes, replacesAll: replacesConfig }, configDefaults);
    const after = storedSettings(normalizeTopicConfig(changed, configDefaults), configDefaults);
    assertSafeInternalConfig(name, entry.config, after.config);
    const partitions = wanted ?? entry.partitions;
    if (partitions < entry.partitions) {
      throw new SentinelError(
        "invalid_partitions",
        `The topic ${name} currently has ${entry.partitions} partition(s); ${partitions} would not be an increase.`,
      );
    }
    this.#assertPartitionCount(partitions, partitions - entry.partitions);
    const stored = withRemoteStorage(name, entry.config, withKeptEngine(name, entry, after, changes), configDefaults);
    if (entry.assignment === null) return { ...entry, partitions, ...stored };
    const replicas = entry.assignment[0]!.length;
    if (replicas > 1) assertReplicable(name, topicSettings(stored.config, configDefaults));
    // The request was validated against the partition count at that time, which a concurrent request may have raised.
    if (added !== undefined && added.length !== partitions - entry.partitions) {
      const detail = `Topic ${name} now has ${entry.partitions} partition(s), so growing it to ${partitions} needs ` +
        `${partitions - entry.partitions} assignment(s), not ${added.length}. Describe the topic and retry`;
      throw new SentinelError("invalid_partitions", detail);
    }
    const placed = added ?? this.#place(partitions - entry.partitions, replicas);
    return { ...entry, partitions, ...stored, assignment: [...entry.assignment, ...placed] };
  }

  /** The moves that bring partitions to these nodes; null: back to where they were. */
  begunMoves(topic: Topic, wanted: readonly WantedMove[]): PartitionMove[] {
    return wanted.flatMap(([partition, nodes]) => this.#moveOf(topic, partition, nodes) ?? []);
  }

  /** Those of these moves that are still under way, as they are when they are over. */
  finishedMoves(entry: TopicEntry, finished: readonly WantedMove[]): PartitionMove[] {
    return finished.flatMap(([partition, nodes]) => {
      const condition = (entry.moves.get(partition) ?? null) !== null &&
        String(entry.assignment?.[partition]) === String(nodes);
      return condition ? [{ partition, nodes: nodes!, before: null }] : [];
    });
  }

  #moveOf(topic: Topic, partition: PartitionId, wanted: readonly NodeId[] | null): PartitionMove | null {
    const { entry, settings } = topic;
    const { leader } = replicaOf(topic, partition);
    const before = entry.moves.get(partition) ?? null;
    const current = entry.assignment?.[partition] ?? [];
    const nodes = wanted ?? before;
    const id = partitionName(entry.name, partition);
    if (nodes === null) throw new SentinelError("invalid_parameter", `${id} is not being moved`);
    if (entry.assignment === null || String(nodes) === String(current)) return null;
    // Only a leader can take it there. There is one when enough of the first replicas were made.
    if (leader === null) {
      throw new SentinelError("not_leader", `${id} has no leader now, and cannot be moved without one`);
    }
    if (nodes.some((node) => !current.includes(node))) assertReplicable(entry.name, settings);
    return { partition, nodes, before: before ?? current };
  }

  #place(partitions: number, replicas: number): NodeId[][] {
    const { nodes, view } = this.#options.member!;
    const placed = [...this.#table.entries()].flatMap(({ assignment }) => assignment ?? []);
    return placeReplicas(partitions, replicas, loadsOf(nodes, (id) => view.isUp(id), placed));
  }

  #assertPartitionCount(partitions: number, added: number): void {
    if (!Number.isInteger(partitions) || partitions < 1 || partitions > LIMITS.topicPartitionsMax) {
      const detail = `${partitions} partitions were asked for; a topic can have 1 to ${LIMITS.topicPartitionsMax}`;
      throw new SentinelError("invalid_partitions", detail);
    }
    if (this.#table.partitionCount + this.pending.partitions + added > LIMITS.brokerPartitionsMax) {
      const detail = `${added} more partitions would pass the broker's limit of ${LIMITS.brokerPartitionsMax}`;
      throw new SentinelError("invalid_partitions", detail);
    }
  }
}
