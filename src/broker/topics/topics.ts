/**
 * The broker's topics: what the table says, with the replicas that are open for it, and the operations that change both.
 * Changes run one at a time. Each is a record in the metadata log; when it is committed, `#reconcile` makes what is open
 * here equal to the table, on every node.
 *
 * A broker that is alone makes a partition's files before the record that announces them, and removes them after the
 * record that says so: a crash leaves directories that nobody knows, never a topic without its data. In a cluster the
 * record comes first, and each node then makes its own replicas.
 */
import { SentinelError } from "../../base/errors.ts";
import { makeUuid, type NodeId, type PartitionId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterMember } from "../../cluster/cluster_member.ts";
import type { MetadataLog, MetadataRecord } from "../../cluster/metadata_log.ts";
import { loadsOf, placeReplicas } from "../../cluster/placement.ts";
import type { PartitionStore } from "../../cluster/partition_store.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import { inParallel } from "../../storage/in_parallel.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { Scrubbing } from "../../storage/scrubbing.ts";
import { Turns } from "../../storage/turns.ts";
import { changedConfig } from "./config_change.ts";
import type { Access } from "../access/access.ts";
import type { ClusterNodes } from "../placement/cluster_nodes.ts";
import type { ProducerIds } from "../produce/producer_ids.ts";
import { keyOf, LocalPartitions, storageError } from "./local_partitions.ts";
import { assertReplicable, replicaCount, REPLICAS_DEFAULT } from "./replica_count.ts";
import { shownConfig, storedSettings, withKeptEngine } from "./storage_engine.ts";
import { normalizeTopicConfig, topicSettings } from "./topic_config.ts";
import type { TopicConfig, TopicConfigDefaults, TopicSettings } from "./topic_config.ts";
import { assertTopicName, collisionName } from "./topic_name.ts";
import {
  assignRecord,
  changeRecord,
  deleteRecord,
  type PartitionMove,
  type TopicEntry,
  topicRecord,
  TopicTable,
} from "./topic_table.ts";
import { whenAllLed } from "./when_all_led.ts";
import type { CreateTopicOptions, TopicChange, TopicPlan } from "../types.ts";

/** A topic that is there, with its replicas. */
export interface Topic {
  readonly entry: TopicEntry;
  /** The settings that differ from this broker's defaults. */
  readonly config: TopicConfig;
  readonly settings: TopicSettings;
  readonly replicas: readonly Replica[];
}

export interface TopicsOptions {
  readonly store: PartitionStore;
  readonly metadata: MetadataLog;
  /** These two are told of their records when the metadata log is replayed. */
  readonly producerIds: ProducerIds;
  readonly access: Access;
  /** These two are null where the broker is alone. */
  readonly nodes: ClusterNodes | null;
  readonly member: ClusterMember | null;
  readonly clock: Clock;
  readonly random: Random;
  readonly configDefaults: TopicConfigDefaults;
  /** Partitions of a topic that says nothing. */
  readonly partitionsDefault: number;
}

/** A partition and its nodes, the preferred leader first. */
export type WantedMove = readonly [PartitionId, readonly NodeId[] | null];

/** What opening found, for the start's lines. */
export interface OpenReport {
  segments: number;
  /** The largest end offset of all partitions. */
  offsetMax: number;
  cutBytes: number;
  readonly setAside: string[];
  readonly offline: SentinelError[];
}

export class Topics {
  /** Called with the name of a topic that has come, has changed, or is gone. Must not throw. */
  readonly onChange = new Set<(name: string) => void>();
  /** Set in a cluster: has a topic made if it is missing, and resolves when it is known here. */
  onMissing: ((name: string, options: CreateTopicOptions) => Promise<void>) | null = null;
  readonly #options: TopicsOptions;
  readonly #table: TopicTable;
  readonly #open = new Map<string, Topic>();
  readonly #mutex = new Mutex();
  readonly #local: LocalPartitions;
  /** Names without `.` and `_` differences, which Kafka holds for the same. */
  readonly #collisionNames = new Map<string, string>();

  /** Work on the files of a topic's name, one piece after another. */
  readonly #turns = new Turns();
  /** Partitions that were made and opened before the record that announces them. */
  readonly #prepared = new Map<string, readonly Replica[]>();
  #isOpen = false;
  #closed: SentinelError | null = null;

  constructor(options: TopicsOptions) {
    this.#options = options;
    this.#table = new TopicTable(options.member?.founders[0]?.id);
    this.#local = new LocalPartitions(options);
    this.#local.onRemake = (name) => this.#settleAgain(name);
  }

  /** Reads the metadata log and opens every partition. */
  async open(): Promise<OpenReport> {
    const { metadata, member, configDefaults } = this.#options;
    await metadata.follow((records) => this.#apply(records));
    await this.#removeDeleted();
    // What a node of a cluster knows at its start may be old: what it does not know may be new.
    const setAside = member === null ? await this.#cleanUp() : [];
    const report: OpenReport = { segments: 0, offsetMax: 0, cutBytes: 0, setAside, offline: [] };
    const entries = [...this.#table.entries()];
    this.#table.takeChanged();
    await inParallel(entries.length, async (at) => {
      const entry = entries[at]!;
      const settings = topicSettings(entry.config, configDefaults);
      this.#settleLater(this.#publish(entry, settings, await this.#local.openAll(entry, settings, report)));
    });
    this.#isOpen = true;
    // More may have been committed meanwhile.
    this.#reconcile();
    if (member !== null) metadata.keepShort(this);
    return report;
  }

  /** What a crash has left of deleted topics. */
  async #removeDeleted(): Promise<void> {
    const { store, member } = this.#options;
    for (const entry of this.#table.deletedEntries()) {
      // What is left in the tree of a broker that is alone goes with the sweep.
      if (member === null) await store.removeDirectories(keyOf(entry, 0), 0, entry.partitions);
      else await this.#local.removeTopic(entry);
    }
  }

  /** Removes or sets aside what the metadata do not know; the names of what was set aside. */
  async #cleanUp(): Promise<string[]> {
    const { metadata, store } = this.#options;
    const { setAside, isWhole } = await store.sweep(this.#table);
    // A snapshot forgets what was deleted: all of it must be gone by then.
    if (isWhole && metadata.isLongFor(this.size)) await metadata.snapshot(this.records());
    return setAside;
  }

  /** How many records a snapshot of the metadata would have, about. */
  get size(): number {
    return this.#table.size + this.#options.access.size;
  }

  /** All that the metadata log tells of. */
  records(): readonly MetadataRecord[] {
    const { producerIds, access, nodes } = this.#options;
    return [...this.#table.snapshot(), ...producerIds.snapshot(), ...access.snapshot(), ...nodes?.snapshot() ?? []];
  }

  get(name: string): Topic | undefined {
    return this.#open.get(name);
  }

  names(): string[] {
    return this.#table.names();
  }

  /** The name of the topic that has this id now, or null. */
  nameOf(topicId: string): string | null {
    return this.#table.nameOf(topicId) ?? null;
  }

  /**
   * Whether this incarnation of a topic was deleted; a null id stands for any. Another node may know a new topic before
   * this one does, so that in a cluster an id that nobody has heard of is not gone.
   */
  isGone(name: string, topicId: string | null): boolean {
    const entry = this.#table.get(name);
    if (entry !== undefined && (topicId === null || topicId === entry.topicId)) return false;
    return this.#options.member === null || (topicId !== null && this.#table.standingOf(topicId, 0) === "deleted");
  }

  /** Of the metadata log, which is no topic's. */
  get metadataScrubbing(): Scrubbing | null {
    return this.#options.metadata.scrubbing;
  }

  values(): IterableIterator<Topic> {
    return this.#open.values();
  }

  /** Fails with `topic_exists` and with what is wrong in the request. */
  create(name: string, options: CreateTopicOptions): Promise<Topic> {
    return this.#decide(() => this.#create(name, options));
  }

  /** The topic, made now when it is not there; two at once get the same. In a cluster the controller makes it. */
  async getOrCreate(name: string, options: CreateTopicOptions = {}): Promise<Topic> {
    return this.#open.get(name) ?? await this.getInTurn(name, options);
  }

  /** The same, behind all who asked before, also when it is there by now. */
  async getInTurn(name: string, options: CreateTopicOptions = {}): Promise<Topic> {
    if (this.onMissing === null) return await this.getOrCreateHere(name, options);
    await this.onMissing(name, options);
    await this.whenLed(name);
    return mustGet(this, name);
  }

  /** The same on a node that decides changes. */
  getOrCreateHere(name: string, options: CreateTopicOptions): Promise<Topic> {
    return this.#decide(async () => this.#open.get(name) ?? await this.#create(name, options));
  }

  /** The number of partitions that a topic made now would get. */
  get partitionsDefault(): number {
    return this.#options.partitionsDefault;
  }

  get configDefaults(): TopicConfigDefaults {
    return this.#options.configDefaults;
  }

  /** With a topic id only that incarnation. */
  delete(name: string, topicId?: string): Promise<void> {
    return this.#decide(async () => {
      const { entry } = mustGet(this, name);
      if (topicId !== undefined && topicId !== entry.topicId) {
        throw new SentinelError("unknown_topic", `The topic ${name} with the id ${topicId} does not exist`);
      }
      await this.#options.metadata.append([deleteRecord(entry)]);
      await this.#turns.whenDone(name);
    });
  }

  alter(name: string, change: TopicChange): Promise<Topic> {
    return this.#decide(async () => {
      const { entry: before } = mustGet(this, name);
      const entry = this.checkChange(name, change);
      return await this.#change(entry, before.partitions, changeRecord(entry));
    });
  }

  /** What a change would make of a topic. Fails as `alter` would. */
  checkChange(
    name: string,
    { partitions: wanted, added, config: changes = {}, replacesConfig = false }: TopicChange,
  ): TopicEntry {
    const { entry } = mustGet(this, name);
    const { configDefaults } = this.#options;
    const before = shownConfig(entry, configDefaults);
    const changed = changedConfig(before, { changes, replacesAll: replacesConfig }, configDefaults);
    const after = storedSettings(normalizeTopicConfig(changed, configDefaults), configDefaults);
    const partitions = wanted ?? entry.partitions;
    if (partitions < entry.partitions) {
      throw new SentinelError(
        "invalid_partitions",
        `The topic ${name} currently has ${entry.partitions} partition(s); ${partitions} would not be an increase.`,
      );
    }
    this.#assertPartitionCount(partitions, partitions - entry.partitions);
    const stored = withKeptEngine(name, entry, after, changes);
    if (entry.assignment === null) return { ...entry, partitions, ...stored };
    const replicas = entry.assignment[0]!.length;
    if (replicas > 1) assertReplicable(name, topicSettings(stored.config, configDefaults));
    const placed = added ?? this.#place(partitions - entry.partitions, replicas);
    return { ...entry, partitions, ...stored, assignment: [...entry.assignment, ...placed] };
  }

  /**
   * Says where partitions belong from now on; null: where they were before the move that is under way. Their leaders take
   * them there.
   */
  reassign(name: string, wanted: readonly WantedMove[]): Promise<void> {
    return this.#decide(async () => {
      const topic = mustGet(this, name);
      const moves = wanted.flatMap(([partition, nodes]) => this.#moveOf(topic, partition, nodes) ?? []);
      if (moves.length > 0) await this.#options.metadata.append([assignRecord(topic.entry, moves)]);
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

  /** The leaders of these partitions say that their replicas are where they belong. */
  finishMoves(name: string, finished: readonly WantedMove[]): Promise<void> {
    return this.#decide(async () => {
      const { entry } = mustGet(this, name);
      const moves = finished.flatMap(([partition, nodes]) => {
        const isSo = (entry.moves.get(partition) ?? null) !== null &&
          String(entry.assignment?.[partition]) === String(nodes);
        return isSo ? [{ partition, nodes: nodes!, before: null }] : [];
      });
      if (moves.length > 0) await this.#options.metadata.append([assignRecord(entry, moves)]);
    });
  }

  /** Closes every log, whatever becomes of the others; later appends fail with `reason`. Fails with the first failure. */
  async close(reason: SentinelError): Promise<void> {
    this.#closed = reason;
    await this.#mutex.run(async () => {
      await this.#turns.whenAllDone();
      const replicas = [...this.#open.values()].flatMap((topic) => topic.replicas);
      const failures: unknown[] = [];
      await inParallel(replicas.length, async (at) => {
        await replicas[at]!.close(reason).catch((thrown: unknown) => failures.push(thrown));
      });
      await this.#options.metadata.close();
      if (failures.length > 0) throw storageError(failures[0], "A log could not be closed");
    });
  }

  /** What a new topic would be. Fails as `create` would. */
  checkNew(name: string, options: CreateTopicOptions): TopicEntry {
    assertTopicName(name);
    const twin = this.#collisionNames.get(collisionName(name));
    if (twin === name) throw new SentinelError("topic_exists", `Topic '${name}' already exists.`);
    if (twin !== undefined) {
      throw new SentinelError("invalid_topic", `Topic '${name}' collides with existing topic: ${twin}`);
    }
    const { configDefaults } = this.#options;
    const config = normalizeTopicConfig(options.config ?? {}, configDefaults);
    const stored = storedSettings(config, configDefaults);
    const wanted = options.assignment?.[0]?.length ?? options.replicas ?? -1;
    const nodes = this.#options.member?.nodes.length ?? 1;
    const replicas = replicaCount(name, wanted, nodes, topicSettings(stored.config, configDefaults));
    const partitions = options.assignment?.length ?? options.partitions ?? this.#options.partitionsDefault;
    this.#assertPartitionCount(partitions, partitions);
    if (this.#table.size >= LIMITS.topicsMax) {
      throw new SentinelError("overloaded", `There are ${this.#table.size} topics, which is the limit`);
    }
    const topicId = makeUuid((into) => this.#options.random.fill(into));
    const assignment = this.#options.member === null ? null : options.assignment ?? this.#place(partitions, replicas);
    const growth = assignment !== null && wanted === -1 && nodes < REPLICAS_DEFAULT
      ? { growsTo: REPLICAS_DEFAULT }
      : {};
    return { name, topicId, partitions, ...stored, assignment, moves: new Map(), ...growth };
  }

  /** The same, as it would be described. */
  plan(name: string, options: CreateTopicOptions): TopicPlan {
    const entry = this.checkNew(name, options);
    const { topicId, partitions, assignment } = entry;
    const replicas = assignment?.[0]?.length ?? 1;
    return { topicId, partitions, replicas, config: shownConfig(entry, this.#options.configDefaults) };
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  /** One change at a time, decided by all that is committed. */
  #decide<Result>(change: () => Promise<Result>): Promise<Result> {
    return this.#mutex.run(async () => {
      await this.#options.metadata.whenCurrent();
      return await change();
    });
  }

  #create(name: string, options: CreateTopicOptions): Promise<Topic> {
    const entry = this.checkNew(name, options);
    return this.#change(entry, 0, topicRecord(entry));
  }

  /** Commits the record; partitions `from` and up are new. */
  async #change(entry: TopicEntry, from: PartitionId, record: MetadataRecord): Promise<Topic> {
    const { metadata, member } = this.#options;
    if (member === null) await this.#prepare(entry, from, record);
    else {
      await metadata.append([record]);
      // Whoever asked waits for its leaders, and holds up no other change.
      await this.#turns.whenDone(entry.name);
    }
    return mustGet(this, entry.name);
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
    if (this.#table.partitionCount + added > LIMITS.brokerPartitionsMax) {
      const detail = `${added} more partitions would pass the broker's limit of ${LIMITS.brokerPartitionsMax}`;
      throw new SentinelError("invalid_partitions", detail);
    }
  }

  /** Makes and opens partitions `from` and up, then commits the record that says so: all of it, or nothing. */
  async #prepare(entry: TopicEntry, from: PartitionId, record: MetadataRecord): Promise<void> {
    const { metadata, configDefaults } = this.#options;
    await this.#local.create(entry, from);
    const wanted = Array.from({ length: entry.partitions - from }, (_, at) => from + at);
    const opened = await this.#local.open(entry, wanted, topicSettings(entry.config, configDefaults));
    const added = wanted.map((partition) => opened.get(partition)!);
    try {
      const failed = added.find((replica) => replica.failure !== null);
      if (failed !== undefined) throw failed.failure;
      this.#prepared.set(entry.name, added);
      await metadata.append([record]);
    } catch (thrown) {
      this.#prepared.delete(entry.name);
      const error = storageError(thrown, `The partitions of ${entry.name} could not be made`);
      const reason = new SentinelError("storage_error", `The partitions of ${entry.name} could not be made`);
      await Promise.all(added.map((replica) => replica.close(reason)));
      // After a failed sync nobody knows whether the record is there: the next start decides what the directories are.
      if (metadata.failure === null) await this.#local.removeOrLeave(entry, from);
      throw error;
    }
  }

  // -- What the metadata log says -------------------------------------------------------------------------------------

  #apply(records: readonly MetadataRecord[]): void {
    const { producerIds, access, nodes } = this.#options;
    for (const record of records) {
      const isTaken = producerIds.apply(record) || access.apply(record) || nodes?.apply(record) === true;
      if (!isTaken) this.#table.apply(record);
    }
    nodes?.follow();
    if (this.#isOpen) this.#reconcile();
  }

  /** Makes what is open here equal to what the table says. */
  #reconcile(): void {
    for (const name of this.#table.takeChanged()) {
      const entry = this.#table.get(name);
      const topic = this.#open.get(name);
      if (topic !== undefined && topic.entry.topicId !== entry?.topicId) this.#end(topic);
      if (entry !== undefined) this.#take(entry);
      for (const changed of [...this.onChange]) changed(name);
    }
  }

  #take(entry: TopicEntry): void {
    const settings = topicSettings(entry.config, this.#options.configDefaults);
    const known = this.#open.get(entry.name)?.replicas ?? [];
    const there = [...known, ...(this.#prepared.get(entry.name) ?? [])];
    this.#prepared.delete(entry.name);
    const replicas = Array.from({ length: entry.partitions }, (_, at) => there[at] ?? this.#local.remote(entry, at));
    for (const replica of known) replica.configure(settings.replica);
    for (const [partition, nodes] of entry.assignment?.entries() ?? []) replicas[partition]!.setMembers?.(nodes);
    this.#settleLater(this.#publish(entry, settings, replicas));
  }

  /** Makes, opens and removes this node's replicas, if that is needed. */
  #settleLater(topic: Topic): void {
    if (this.#local.isSettled(topic)) return;
    const { metadata, member } = this.#options;
    const settle = (): void => this.#turns.take(topic.entry.name, () => this.#settle(topic.entry));
    // After a crash the metadata may be older than the files: what they say is missing may be gone for good.
    const offset = member?.metadataOffset ?? 0;
    if (metadata.appliedOffset >= offset) settle();
    else metadata.whenApplied(offset).then(settle, () => {});
  }

  async #settle({ name, topicId }: TopicEntry): Promise<void> {
    const known = (): Topic | null => {
      const topic = this.#open.get(name);
      return this.#closed === null && topic?.entry.topicId === topicId ? topic : null;
    };
    const begun = known();
    if (begun === null) return;
    const isDone = await this.#local.settle(begun, (added) => {
      const topic = known();
      if (topic === null) return false;
      for (const [partition, replica] of added) {
        replica.configure(topic.settings.replica);
        const nodes = topic.entry.assignment?.[partition];
        if (nodes !== undefined) replica.setMembers?.(nodes);
      }
      const replicas = topic.replicas.map((replica, partition) => added.get(partition) ?? replica);
      this.#publish(topic.entry, topic.settings, replicas);
      for (const changed of [...this.onChange]) changed(name);
      return true;
    });
    // There may be room on the disk later.
    if (!isDone) this.#options.clock.after(LIMITS.makeReplicaAgainMs, () => this.#settleAgain(name));
  }

  #settleAgain(name: string): void {
    const topic = this.#open.get(name);
    if (this.#closed === null && topic !== undefined) this.#settleLater(topic);
  }

  /** A topic was deleted: its logs are closed and its files removed. */
  #end({ entry, replicas }: Topic): void {
    const { name } = entry;
    this.#open.delete(name);
    this.#collisionNames.delete(collisionName(name));
    const gone = new SentinelError("unknown_topic", `The topic ${name} was deleted`);
    this.#turns.take(name, async () => {
      await Promise.all(replicas.map((replica) => replica.close(gone)));
      await this.#local.removeTopic(entry);
    });
  }

  /** Whether the files of all topics are as the table says. */
  get isSettled(): boolean {
    return this.#turns.isIdle;
  }

  /** Resolves when the partitions of a new topic have leaders, or after some time without. */
  async whenLed(name: string): Promise<void> {
    const { member, clock } = this.#options;
    await this.#turns.whenDone(name);
    if (member !== null) await whenAllLed(this.#open.get(name)?.replicas ?? [], member.view, clock);
  }

  #publish(entry: TopicEntry, settings: TopicSettings, replicas: readonly Replica[]): Topic {
    const topic: Topic = { entry, config: shownConfig(entry, this.#options.configDefaults), settings, replicas };
    this.#open.set(entry.name, topic);
    this.#collisionNames.set(collisionName(entry.name), entry.name);
    return topic;
  }
}

/** The topic of this name; `unknown_topic` if there is none. */
export function mustGet(topics: Pick<Topics, "get">, name: string): Topic {
  const topic = topics.get(name);
  if (topic === undefined) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
  return topic;
}

/** The replica of a partition; `unknown_partition` names what there is. */
export function replicaOf(topic: Topic, partition: PartitionId): Replica {
  const replica = topic.replicas[partition];
  if (replica !== undefined) return replica;
  const { name, partitions } = topic.entry;
  throw new SentinelError(
    "unknown_partition",
    `Partition ${partition} does not exist (topic ${name} has ${partitions} partition${partitions === 1 ? "" : "s"})`,
  );
}
