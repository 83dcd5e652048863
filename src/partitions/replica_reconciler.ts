/**
 * The reconciler: it makes this node's replicas equal to what the topic table says. It compares the table with the rows of
 * `node-state`, and a record only tells it at which topic to look. So the work is the same after a record, after a crash and
 * after a month away.
 *
 * A partition with a row is opened at once. Replicas are made and removed only when the metadata are current: after a
 * crash a node of a cluster may know less than it has acted on.
 */
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { NonLocalReplica, OfflineReplica } from "../cluster/offline_replica.ts";
import type { Replica } from "../cluster/replica.ts";
import { isSoleVoter } from "../cluster/vote_store.ts";
import type { Clock } from "../platform/clock.ts";
import { inParallel, KeyedMutex } from "../base/async.ts";
import { isDone, partitionsOf, ReplicaFiles, type ReplicaFilesOptions, storageError } from "./replica_files.ts";
import type { DynamicBrokerConfigs } from "../metadata/dynamic_broker_configs.ts";
import { shownConfig, type TopicConfigDefaults, type TopicSettings, topicSettings } from "../metadata/topic_config.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import type { OpenReport, Topic } from "./topic_registry.ts";

export interface ReplicaReconcilerOptions extends ReplicaFilesOptions {
  readonly clock: Clock;
  readonly configDefaults: TopicConfigDefaults;
  readonly brokerConfigs: DynamicBrokerConfigs;
  /** Something was set aside after the start. */
  readonly onError?: (error: SentinelError) => void;
}

/**
 * What is to be done about this node's replica of a partition. `rebuild`: it is lost, and others have the partition.
 * `leave`: it belongs elsewhere, and serves until its leader lets it go.
 */
type Plan = "open" | "make" | "rebuild" | "leave" | "remove" | "none";

const SALVAGING = "The replica is offline while the LSM store is salvaged";

export class ReplicaReconciler {
  /** See `Topics.onChange`. */
  readonly onChange = new Set<(name: string) => void>();
  /** Asks a partition's leader whether it has let this node go; see `NodeService.hasReleased`. Set when nodes can be asked. */
  askLeader: ((leader: NodeId, topicId: string, partition: PartitionId) => Promise<boolean>) | null = null;
  readonly #options: ReplicaReconcilerOptions;
  readonly #files: ReplicaFiles;
  readonly #topics = new Map<string, Topic>();
  /** The ids of these, and of those whose files are still being removed. */
  readonly #heldIds = new Set<string>();
  /** See `partitionsAddedMs`. */
  readonly #partitionsAddedMs = new Map<string, number>();
  /** Work on the files of a topic's name, one piece after another. */
  readonly #turns = new KeyedMutex();
  /** Partitions that were made and opened before the record that announces them, by the topic's name. */
  readonly #prepared = new Map<string, readonly Replica[]>();
  /** Replicas whose files are damaged or missing, and whose leaders have spoken since. */
  readonly #pendingRebuilds = new Set<string>();
  readonly #stop = Promise.withResolvers<void>();
  /** Resolves when the metadata are current and what they do not know is cleared away, or at a stop. */
  #swept: Promise<void> = Promise.resolve();
  #isOpen = false;
  #nextSalvageMs = -Infinity;

  constructor(options: ReplicaReconcilerOptions) {
    this.#options = options;
    this.#files = new ReplicaFiles(options);
  }

  /** By their names. */
  get topics(): ReadonlyMap<string, Topic> {
    return this.#topics;
  }

  /** The monotonic time at which this running node last saw the topic created or expanded. */
  partitionsAddedMs(name: string): number | undefined {
    return this.#partitionsAddedMs.get(name);
  }

  /** Whether the files of all topics are as the table says. */
  get isSettled(): boolean {
    return this.#turns.isIdle;
  }

  /** Resolves when the work on a topic's files that is due now has ended. */
  whenSettled(name: string): Promise<void> {
    return this.#turns.whenDone(name);
  }

  /** Opens the replicas of the topics that the table has now. */
  async open(): Promise<OpenReport> {
    const { table, member, metadata, state } = this.#options;
    const entries = [...table.entries()];
    table.takeChanged();
    for (const { topicId } of entries) this.#heldIds.add(topicId);
    const isCurrent = member === null || metadata.appliedOffset >= state.metadataOffset;
    await this.#files.adopt(entries, (entry) => this.#settingsOf(entry));
    if (!isCurrent) this.#swept = this.#sweepLater();
    const setAside = isCurrent ? await this.#sweep() : [];
    const report: OpenReport = { segments: 0, offsetMax: 0, truncatedBytes: 0, setAside, offline: [] };
    await inParallel(entries.length, async (at) => {
      const entry = entries[at]!;
      const settings = this.#settingsOf(entry);
      const opened = await this.#open(entry, this.#planned(entry, "open", "leave"), settings, report);
      this.#publish(entry, settings, (partition) => opened.get(partition));
      this.#settleLater(entry.name);
    });
    this.#isOpen = true;
    // More may have been committed meanwhile.
    this.follow();
    return report;
  }

  /** The table has changed. Topics are as it says at once, and their files follow. */
  follow(): void {
    if (!this.#isOpen) return;
    const { table } = this.#options;
    for (const name of table.takeChanged()) {
      const entry = table.get(name);
      const topic = this.#topics.get(name);
      if (topic !== undefined && topic.entry.topicId !== entry?.topicId) this.#end(topic);
      if (entry !== undefined) this.#take(entry);
    }
  }

  /**
   * For a broker that is alone: makes and opens partitions `from` and up, and then lets `commit` write the record that
   * announces them. All of it happens or nothing: a full disk leaves no half topic.
   */
  async prepare(entry: TopicEntry, from: PartitionId, commit: () => Promise<void>): Promise<void> {
    // The record of an earlier try may be stored. New files must not take the place of its files.
    if (this.#options.metadata.failure !== null) throw this.#options.metadata.failure;
    const wanted = partitionsOf(entry, from);
    let added: readonly Replica[] = [];
    try {
      await this.#files.create(entry, wanted);
      const opened = await this.#open(entry, wanted, this.#settingsOf(entry));
      added = wanted.map((partition) => opened.get(partition)!);
      const failed = added.find((replica) => replica.failure !== null);
      if (failed !== undefined) throw failed.failure;
      this.#prepared.set(entry.name, added);
      await commit();
    } catch (thrown) {
      this.#prepared.delete(entry.name);
      await closeAll(added, new SentinelError("storage_error", notMade(entry)));
      // After a failed sync it is unknown whether the record is there: the next start decides what the files are.
      if (this.#options.metadata.failure === null) await this.#files.remove(entry, from);
      throw storageError(thrown, notMade(entry));
    }
  }

  /** Rebuilds a corrupt replica in the background. `group` is `<topic id>-<partition>`. */
  rebuild(group: string): void {
    const name = this.#options.table.nameOf(group.slice(0, group.lastIndexOf("-")));
    if (name === undefined) return;
    this.#pendingRebuilds.add(group);
    this.#settleLater(name);
  }

  /** Salvages the open LSM store in the background, unless no peer could replace what it has lost. */
  salvageLsmStore(): void {
    const { store, clock, onError, node } = this.#options;
    const hasPeers = this.#lsmTopics.some(({ entry }) =>
      partitionsOf(entry).some((partition) => {
        const row = this.#files.rowOf(entry, partition);
        return row !== null && !isSoleVoter(row, node);
      })
    );
    if (!hasPeers || this.#files.stopped !== null || clock.monotonicMs() < this.#nextSalvageMs) return;
    this.#nextSalvageMs = Infinity;
    const offline = (topic: Topic, partition: PartitionId): Replica =>
      new OfflineReplica(topic.entry.name, partition, new SentinelError("storage_error", SALVAGING));
    const abortIfStopped = (): void => {
      if (this.#files.stopped !== null) throw this.#files.stopped;
    };
    const closeReplicas = async (): Promise<void> => {
      await this.#replaceLsmReplicas(offline);
      // After a stop, the replicas may not have been closed.
      abortIfStopped();
    };
    const salvaged = store.salvageLsmStore(closeReplicas, abortIfStopped);
    // No topic has this name.
    this.#turns.enqueue("", async () => {
      const delayMs = await salvaged.then(() => 0, (thrown: unknown) => {
        onError?.(asSentinelError(storageError(thrown, "The LSM store could not be salvaged")));
        return LIMITS.lsmSalvageRetryMs;
      });
      await this.#replaceLsmReplicas(({ entry }, partition) => this.#remote(entry, partition));
      for (const { entry } of this.#lsmTopics) this.#settleLater(entry.name);
      this.#nextSalvageMs = clock.monotonicMs() + delayMs;
    });
  }

  get #lsmTopics(): Topic[] {
    return [...this.#topics.values()].filter(({ entry }) => entry.engine === "lsm");
  }

  /** Closes this node's replicas in the LSM store, and puts others in their place. */
  async #replaceLsmReplicas(replacement: (topic: Topic, partition: PartitionId) => Replica): Promise<void> {
    await Promise.all(this.#lsmTopics.map(({ entry }) =>
      this.#turns.run(entry.name, async () => {
        const topic = this.#current(entry);
        if (topic === null) return;
        const local = topic.replicas.filter((replica) => !(replica instanceof NonLocalReplica));
        await closeAll(local, new SentinelError("storage_error", SALVAGING));
        for (const { partition } of local) this.#options.member?.view.lead(entry.topicId, partition, null);
        this.#put(entry, new Map(local.map(({ partition }) => [partition, replacement(topic, partition)])));
      })
    ));
  }

  /** Begins no more work on files: it fails with `reason`, and the next start does what is left. */
  stop(reason: SentinelError): void {
    this.#files.stopped = reason;
    this.#stop.resolve();
  }

  /** After `stop`: closes every log, whatever becomes of the others. Fails with the first failure. */
  async close(reason: SentinelError): Promise<void> {
    await this.#swept;
    while (!this.isSettled) await this.#turns.whenAllDone();
    const failures = await closeAll([...this.#topics.values()].flatMap((topic) => topic.replicas), reason);
    if (failures.length > 0) throw storageError(failures[0], "A log could not be closed");
  }

  // -- Topics, at once ------------------------------------------------------------------------------------------------

  #take(entry: TopicEntry): void {
    const { name } = entry;
    this.#heldIds.add(entry.topicId);
    const hasGrown = entry.partitions > (this.#topics.get(name)?.entry.partitions ?? 0);
    // A broker config change can commit before the record that adds the prepared partitions.
    const prepared = hasGrown ? this.#prepared.get(name) ?? [] : [];
    if (hasGrown) {
      this.#prepared.delete(name);
      this.#partitionsAddedMs.set(name, this.#options.clock.monotonicMs());
    }
    const there = [...this.#topics.get(name)?.replicas ?? [], ...prepared];
    const topic = this.#publish(entry, this.#settingsOf(entry), (partition) => there[partition]);
    for (const replica of there) configure(replica, topic);
    if (prepared.length > 0) {
      // Nobody has to wait for these rows: the record says as much, and a start makes up for them.
      const partitions = prepared.map(({ partition }) => partition);
      this.#turns.enqueue(name, async () => void await isDone(() => this.#files.putRows(entry, partitions)));
    } else this.#settleLater(name);
    this.#tell(name);
  }

  /** A topic was deleted: its logs are closed and its files removed. */
  #end({ entry, replicas }: Topic): void {
    const { name, topicId, partitions } = entry;
    this.#topics.delete(name);
    this.#partitionsAddedMs.delete(name);
    this.#turns.enqueue(name, async () => {
      const gone = new SentinelError("unknown_topic", `The topic ${name} was deleted`);
      await Promise.all(replicas.map((replica) => isDone(() => replica.close(gone))));
      this.#options.member?.view.forget(topicId, partitions);
      await this.#swept;
      await this.#files.remove(entry);
      this.#heldIds.delete(topicId);
    });
    this.#tell(name);
  }

  /** A partition that has no replica here is on other nodes. */
  #publish(entry: TopicEntry, settings: TopicSettings, replicaOf: (at: PartitionId) => Replica | undefined): Topic {
    const replicas = partitionsOf(entry).map((partition) => replicaOf(partition) ?? this.#remote(entry, partition));
    const topic: Topic = { entry, config: shownConfig(entry, this.#options.configDefaults), settings, replicas };
    this.#topics.set(entry.name, topic);
    return topic;
  }

  /** Puts replicas into their topic. False: the topic is gone, and the replicas are the caller's to close. */
  #put(entry: TopicEntry, replicas: ReadonlyMap<PartitionId, Replica>): boolean {
    const topic = this.#current(entry);
    if (topic === null) return false;
    for (const replica of replicas.values()) configure(replica, topic);
    this.#publish(topic.entry, topic.settings, (partition) => replicas.get(partition) ?? topic.replicas[partition]);
    this.#tell(entry.name);
    return true;
  }

  /** This incarnation of a topic as it is now; null: it is gone, or the broker stops. */
  #current({ name, topicId }: TopicEntry): Topic | null {
    const topic = this.#topics.get(name);
    return this.#files.stopped === null && topic?.entry.topicId === topicId ? topic : null;
  }

  #tell(name: string): void {
    for (const changed of [...this.onChange]) changed(name);
  }

  #remote({ name, topicId }: TopicEntry, partition: PartitionId): Replica {
    return new NonLocalReplica(name, partition, () => this.#options.member?.view.leaderOf(topicId, partition) ?? null);
  }

  #settingsOf({ name, config }: TopicEntry): TopicSettings {
    const { brokerConfigs, configDefaults } = this.#options;
    return topicSettings({ ...brokerConfigs.inheritedBy(name), ...config }, configDefaults);
  }

  // -- Files, in turn -------------------------------------------------------------------------------------------------

  /** While a partition moves, nobody removes a replica: its leader may still need it. */
  #planOf(entry: TopicEntry, partition: PartitionId): Plan {
    const isWanted = this.#files.nodesOf(entry, partition).includes(this.#options.node);
    const row = this.#files.rowOf(entry, partition);
    if (row === null) return isWanted ? "make" : "none";
    if (row.isRemoved) return "remove";
    if (!isWanted && (entry.moves.get(partition) ?? null) === null) return "leave";
    return this.#pendingRebuilds.has(row.group) ? "rebuild" : "open";
  }

  #planned(entry: TopicEntry, ...plans: Plan[]): PartitionId[] {
    return partitionsOf(entry).filter((partition) => plans.includes(this.#planOf(entry, partition)));
  }

  #settleLater(name: string): void {
    const topic = this.#topics.get(name);
    if (topic === undefined || this.#files.stopped !== null) return;
    const isSettled = topic.replicas.every((replica, partition) => {
      const plan = this.#planOf(topic.entry, partition);
      return plan === "none" || (plan === "open" && !(replica instanceof NonLocalReplica));
    });
    if (isSettled) return;
    this.#turns.enqueue(name, async () => {
      await this.#swept;
      const current = this.#current(topic.entry);
      if (current === null || await this.#settle(current) || this.#files.stopped !== null) return;
      // There may be room on the disk later, or a leader.
      this.#options.clock.after(LIMITS.replicaRetryMs, () => this.#settleLater(name));
    });
  }

  /** Removes, makes and opens replicas. False: something is left to do; what could not be made is offline until then. */
  async #settle(topic: Topic): Promise<boolean> {
    const { entry, replicas, settings } = topic;
    let isComplete = await this.#leave(topic, this.#planned(entry, "leave", "remove"));
    const closed = this.#planned(entry, "open").filter((partition) => replicas[partition] instanceof NonLocalReplica);
    const missing = this.#planned(entry, "make");
    const failure = await this.#make(entry, missing);
    for (const partition of this.#planned(entry, "rebuild")) {
      const reason = new SentinelError(
        "storage_error",
        `${partitionName(entry.name, partition)} is being rebuilt here`,
      );
      await isDone(() => replicas[partition]!.close(reason));
      if (await isDone(() => this.#files.rebuild(entry, partition))) {
        this.#pendingRebuilds.delete(partitionName(entry.topicId, partition));
        closed.push(partition);
      } else isComplete = false;
    }
    const opened = await this.#open(entry, failure === null ? [...closed, ...missing] : closed, settings);
    if (failure !== null) {
      for (const partition of missing) opened.set(partition, new OfflineReplica(entry.name, partition, failure));
    }
    if (opened.size > 0 && !this.#put(entry, opened)) {
      const reason = new SentinelError("unknown_topic", `The topic ${entry.name} is not there any more`);
      await closeAll([...opened.values()], reason);
    }
    return isComplete && failure === null;
  }

  /** Makes all of these replicas, or none and says why. */
  async #make(entry: TopicEntry, partitions: readonly PartitionId[]): Promise<SentinelError | null> {
    try {
      await this.#files.create(entry, partitions);
      await this.#files.putRows(entry, partitions);
      return null;
    } catch (thrown) {
      const failure = asSentinelError(storageError(thrown, notMade(entry)));
      if (failure.code === "internal") throw thrown;
      for (const partition of partitions) await this.#files.remove(entry, partition, partition + 1);
      return failure;
    }
  }

  /** The partitions have moved to other nodes. False: some files are left. */
  async #leave({ entry, replicas }: Topic, partitions: readonly PartitionId[]): Promise<boolean> {
    if (partitions.length === 0) return true;
    const gone = new Map<PartitionId, Replica>();
    await inParallel(partitions.length, async (at) => {
      const [partition, replica] = [partitions[at]!, replicas[partitions[at]!]!];
      const { leaderMessages } = replica;
      if (!await this.#isReleased(entry, partition) || replica.leaderMessages !== leaderMessages) return;
      gone.set(partition, this.#remote(entry, partition));
      const moved = `${partitionName(entry.name, partition)} has moved to other nodes`;
      await replica.close(new SentinelError("not_leader", moved)).catch(() => {});
    });
    if (gone.size > 0) this.#put(entry, gone);
    let isComplete = gone.size === partitions.length;
    for (const partition of gone.keys()) {
      this.#options.member?.view.lead(entry.topicId, partition, null);
      this.#pendingRebuilds.delete(partitionName(entry.topicId, partition));
      if (!await this.#files.remove(entry, partition, partition + 1)) isComplete = false;
    }
    // While the leader was asked, the metadata may have brought a partition back.
    if (isComplete) this.#settleLater(entry.name);
    return isComplete;
  }

  /** The metadata alone cannot say it: a leader may know older or newer ones than this node, and count on the replica. */
  async #isReleased(entry: TopicEntry, partition: PartitionId): Promise<boolean> {
    if (this.#files.rowOf(entry, partition)?.isRemoved) return true;
    const leader = this.#options.member?.view.leaderOf(entry.topicId, partition) ?? null;
    if (leader === null || this.askLeader === null || this.#files.stopped !== null) return false;
    return await this.askLeader(leader.node, entry.topicId, partition).catch(() => false);
  }

  async #open(
    entry: TopicEntry,
    partitions: readonly PartitionId[],
    settings: TopicSettings,
    report: OpenReport | null = null,
  ): Promise<Map<PartitionId, Replica>> {
    const replicas = new Map<PartitionId, Replica>();
    await inParallel(partitions.length, async (at) => {
      const partition = partitions[at]!;
      const opened = await this.#files.open(entry, partition, settings);
      replicas.set(partition, opened.replica);
      if (report === null) return;
      report.segments += opened.report?.segments ?? 0;
      report.truncatedBytes += opened.report?.truncatedBytes ?? 0;
      report.offsetMax = Math.max(report.offsetMax, opened.replica.endOffset);
      if (opened.replica.failure !== null) report.offline.push(opened.replica.failure);
    });
    return replicas;
  }

  #sweep(): Promise<string[]> {
    return this.#files.sweep((topicId) => this.#heldIds.has(topicId) && !this.#options.table.hasPartition(topicId, 0));
  }

  async #sweepLater(): Promise<void> {
    const { metadata, state, onError } = this.#options;
    const { promise: stop } = this.#stop;
    // Metadata that cannot be read never become current.
    await Promise.race([metadata.whenApplied(state.metadataOffset).catch(() => stop), stop]);
    if (this.#files.stopped !== null) return;
    await isDone(async () => {
      for (const name of await this.#sweep()) {
        onError?.(new SentinelError("storage_error", strayDirectoryMessage(name)));
      }
    });
  }
}

/** For the broker's log. */
export function strayDirectoryMessage(name: string): string {
  return `Set aside the directory ${name}: it belongs to no topic of this broker`;
}

function configure(replica: Replica, { entry, settings }: Topic): void {
  replica.configure(settings.replica);
  const nodes = entry.assignment?.[replica.partition];
  if (nodes !== undefined) replica.setMembers?.(nodes);
}

/** Returns what went wrong. */
async function closeAll(replicas: readonly Replica[], reason: SentinelError): Promise<unknown[]> {
  const failures: unknown[] = [];
  await inParallel(replicas.length, async (at) => {
    await replicas[at]!.close(reason).catch((thrown: unknown) => failures.push(thrown));
  });
  return failures;
}

function notMade({ name }: TopicEntry): string {
  return `The partitions of ${name} could not be made`;
}
