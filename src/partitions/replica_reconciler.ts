/**
 * Reconciles this node's replicas with the topic table. It compares the table with the rows of `node-state`; a metadata
 * record only indicates which topic to examine. The same logic therefore handles a single change, a crash and a long
 * outage.
 *
 * A partition that has a row is opened immediately. Replicas are created and removed only when the metadata is current,
 * because after a crash a cluster node's metadata can be older than the changes that it has already acted on.
 */
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { NonLocalReplica, OfflineReplica } from "../cluster/offline_replica.ts";
import { METADATA_GROUP } from "../cluster/partition_store.ts";
import type { Replica } from "../cluster/replica.ts";
import { isSoleVoter } from "../cluster/vote_store.ts";
import { isTransient } from "../storage/write_errors.ts";
import type { Clock } from "../platform/clock.ts";
import { inParallel, KeyedMutex } from "../base/async.ts";
import { partitionsOf, ReplicaFiles, type ReplicaFilesOptions, storageError, tryStorageWork } from "./replica_files.ts";
import type { DynamicBrokerConfigs } from "../metadata/dynamic_broker_configs.ts";
import { STREAMS_TOPIC } from "../metadata/internal_topics.ts";
import {
  keepingHistory,
  reportedConfig,
  type TopicConfigDefaults,
  type TopicSettings,
  topicSettings,
} from "../metadata/topic_config.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import type { OpenReport, Topic } from "./topic_registry.ts";

export interface ReplicaReconcilerOptions extends ReplicaFilesOptions {
  readonly clock: Clock;
  readonly configDefaults: TopicConfigDefaults;
  readonly brokerConfigs: DynamicBrokerConfigs;
  /** Receives background errors, such as a directory being quarantined after startup. */
  readonly onError?: (error: SentinelError) => void;
}

/**
 * The action to take for this node's replica of a partition. `rebuild`: the replica is lost, and other nodes have the
 * data. `leave`: the partition was reassigned to other nodes, and the replica keeps serving until the leader releases
 * it.
 */
type Plan = "open" | "create" | "rebuild" | "leave" | "remove" | "none";

const SALVAGING = "The replica is offline while the LSM store is salvaged";

export class ReplicaReconciler {
  /** See `TopicRegistry.onChange`. */
  readonly onChange = new Set<(name: string) => void>();
  /**
   * Queries a partition's leader for whether it has released this node's replica (the `hasReleased` operation). Null
   * until peer RPC is available.
   */
  checkReleased: ((leader: NodeId, topicId: string, partition: PartitionId) => Promise<boolean>) | null = null;
  readonly #options: ReplicaReconcilerOptions;
  readonly #files: ReplicaFiles;
  readonly #topics = new Map<string, Topic>();
  /** The ids of the current topics, and of deleted topics whose files are still being removed. */
  readonly #heldIds = new Set<string>();
  /** See `partitionsAddedMs`. */
  readonly #partitionsAddedMs = new Map<string, number>();
  /** Serializes file operations per topic name. */
  readonly #topicLocks = new KeyedMutex();
  /** Replicas that were created and opened before their metadata record was committed, by topic name. */
  readonly #prepared = new Map<string, readonly Replica[]>();
  /** Replicas whose files are corrupt or missing, and that have since been contacted by a leader. */
  readonly #pendingRebuilds = new Set<string>();
  readonly #stop = Promise.withResolvers<void>();
  /** Resolves when the metadata is current and stray files have been cleaned up, or at shutdown. */
  #cleanedUp: Promise<void> = Promise.resolve();
  #isOpen = false;
  #nextSalvageMs = -Infinity;
  #nextViewCleanupMs = -Infinity;

  constructor(options: ReplicaReconcilerOptions) {
    this.#options = options;
    this.#files = new ReplicaFiles(options);
  }

  /** Keyed by topic name. */
  get topics(): ReadonlyMap<string, Topic> {
    return this.#topics;
  }

  /** The monotonic time at which this running node last saw the topic created or expanded. */
  partitionsAddedMs(name: string): number | undefined {
    return this.#partitionsAddedMs.get(name);
  }

  /** Whether no file operation is pending for any topic. */
  get isSettled(): boolean {
    return this.#topicLocks.isIdle;
  }

  /** Resolves when the currently queued file operations of a topic have finished. */
  whenSettled(name: string): Promise<void> {
    return this.#topicLocks.whenDone(name);
  }

  /** Opens the replicas of all topics in the table. */
  async open(): Promise<OpenReport> {
    const { table, member, metadata, state } = this.#options;
    const entries = [...table.entries()];
    table.drainChanged();
    for (const { topicId } of entries) this.#heldIds.add(topicId);
    const isCurrent = member === null || metadata.appliedOffset >= state.metadataOffset;
    await this.#files.adopt(entries, (entry) => this.#settingsOf(entry));
    if (!isCurrent) this.#cleanedUp = this.#cleanUpWhenCurrent();
    const strayDirectories = isCurrent ? await this.#cleanUp() : [];
    const report: OpenReport = { segments: 0, offsetMax: 0, truncatedBytes: 0, strayDirectories, offline: [] };
    await inParallel(entries.length, async (at) => {
      const entry = entries[at]!;
      const settings = this.#settingsOf(entry);
      const opened = await this.#open(entry, this.#planned(entry, "open", "leave"), settings, report);
      this.#publish(entry, settings, (partition) => opened.get(partition));
      this.#settleLater(entry.name);
    });
    this.#isOpen = true;
    // More records may have been committed in the meantime.
    this.follow();
    return report;
  }

  /** Called after the table has changed. Updates the topics synchronously and their files asynchronously. */
  follow(): void {
    if (!this.#isOpen) return;
    const { table } = this.#options;
    for (const name of table.drainChanged()) {
      const entry = table.get(name);
      const topic = this.#topics.get(name);
      if (topic !== undefined && topic.entry.topicId !== entry?.topicId) this.#removeTopic(topic);
      if (entry !== undefined) this.#applyTopic(entry);
    }
  }

  /**
   * On a standalone broker, creates and opens the partitions from index `from` on, and then calls `commit` to write
   * their metadata record. The operation is atomic, so a full disk does not leave a partial topic.
   */
  async prepare(entry: TopicEntry, from: PartitionId, commit: () => Promise<void>): Promise<void> {
    // The record of an earlier attempt may have been stored, and its files must not be replaced.
    if (this.#options.metadata.failure !== null) throw this.#options.metadata.failure;
    const newPartitions = partitionsOf(entry, from);
    let added: readonly Replica[] = [];
    try {
      await this.#files.create(entry, newPartitions, this.#settingsOf(entry));
      const opened = await this.#open(entry, newPartitions, this.#settingsOf(entry));
      added = newPartitions.map((partition) => opened.get(partition)!);
      const failed = added.find((replica) => replica.failure !== null);
      if (failed !== undefined) throw failed.failure;
      this.#prepared.set(entry.name, added);
      await commit();
    } catch (thrown) {
      this.#prepared.delete(entry.name);
      await closeAll(added, new SentinelError("storage_error", creationFailedMessage(entry)));
      // After a failed fsync, the record may or may not be stored. Leave the files for the next startup to resolve.
      if (this.#options.metadata.failure === null) await this.#files.remove(entry, from);
      throw storageError(thrown, creationFailedMessage(entry));
    }
  }

  /** Rebuilds a corrupt replica in the background. `group` is `<topic id>-<partition>`. */
  rebuild(group: string): void {
    const name = this.#options.table.nameOf(group.slice(0, group.lastIndexOf("-")));
    if (name === undefined) return;
    this.#pendingRebuilds.add(group);
    this.#settleLater(name);
  }

  /**
   * Replaces an LSM store that is too corrupt to open, if it held only indexes, which are rebuilt from the logs. A store
   * with logs is replaced when the first of them is rebuilt from a peer.
   */
  replaceLsmStoreOfIndexes(): void {
    const { store, onError } = this.#options;
    if (!this.#hasNoLsmReplicas || this.#files.stopped !== null) return;
    // No topic has this name.
    this.#topicLocks.enqueue(
      "",
      () => store.replaceCorruptLsmStore().catch((thrown: unknown) => onError?.(asSentinelError(thrown))),
    );
  }

  /** False as well if a replica belongs to a topic that this node's metadata lacks, because its engine is unknown. */
  get #hasNoLsmReplicas(): boolean {
    const { state, table } = this.#options;
    return this.#isOpen &&
      state.rows().every(({ group }) =>
        group === METADATA_GROUP ||
        table.get(table.nameOf(group.slice(0, group.lastIndexOf("-"))) ?? "")?.engine === "log"
      ) && this.#lsmTopics.every(({ replicas }) => replicas.every((replica) => replica instanceof NonLocalReplica));
  }

  /** Salvages the open LSM store in the background, unless neither a peer nor a log could replace what it has lost. */
  salvageLsmStore(): void {
    const { store, clock, onError, node } = this.#options;
    const hasPeers = this.#options.member !== null &&
      this.#lsmTopics.some(({ entry }) =>
        partitionsOf(entry).some((partition) => {
          const row = this.#files.rowOf(entry, partition);
          return row !== null && !isSoleVoter(row, node);
        })
      );
    if (
      !(hasPeers || this.#hasNoLsmReplicas) || this.#files.stopped !== null || clock.monotonicMs() < this.#nextSalvageMs
    ) return;
    this.#nextSalvageMs = Infinity;
    const offline = (topic: Topic, partition: PartitionId): Replica =>
      new OfflineReplica(topic.entry.name, partition, new SentinelError("storage_error", SALVAGING));
    const abortIfStopped = (): void => {
      if (this.#files.stopped !== null) throw this.#files.stopped;
    };
    const closeReplicas = async (): Promise<void> => {
      await this.#replaceLsmReplicas(offline);
      // During shutdown, the replicas may not have been closed.
      abortIfStopped();
    };
    const salvaged = store.salvageLsmStore(closeReplicas, abortIfStopped);
    // No topic has this name.
    this.#topicLocks.enqueue("", async () => {
      const delayMs = await salvaged.then(() => 0, (thrown: unknown) => {
        onError?.(asSentinelError(storageError(thrown, "The LSM store could not be salvaged")));
        return LIMITS.lsmSalvageRetryMs;
      });
      await this.#replaceLsmReplicas(({ entry }, partition) => this.#nonLocalReplica(entry, partition));
      for (const { entry } of this.#lsmTopics) this.#settleLater(entry.name);
      this.#nextSalvageMs = clock.monotonicMs() + delayMs;
    });
  }

  get #lsmTopics(): Topic[] {
    return [...this.#topics.values()].filter(({ entry }) => entry.engine === "lsm");
  }

  /** Closes this node's replicas in the LSM store and substitutes the result of `replacement` for each. */
  async #replaceLsmReplicas(replacement: (topic: Topic, partition: PartitionId) => Replica): Promise<void> {
    await Promise.all(this.#lsmTopics.map(({ entry }) =>
      this.#topicLocks.run(entry.name, async () => {
        const topic = this.#current(entry);
        if (topic === null) return;
        const local = topic.replicas.filter((replica) => !(replica instanceof NonLocalReplica));
        await closeAll(local, new SentinelError("storage_error", SALVAGING));
        for (const { partition } of local) this.#options.member?.view.lead(entry.topicId, partition, null);
        this.#put(entry, new Map(local.map(({ partition }) => [partition, replacement(topic, partition)])));
      })
    ));
  }

  /** Fails new file operations with `reason`. The next startup completes the remaining work. */
  stop(reason: SentinelError): void {
    this.#files.stopped = reason;
    this.#stop.resolve();
  }

  /** Closes every log, even if some fail to close, and then throws the first failure. Call `stop` first. */
  async close(reason: SentinelError): Promise<void> {
    await this.#cleanedUp;
    while (!this.isSettled) await this.#topicLocks.whenAllDone();
    const replicas = [...this.#topics.values()].flatMap((topic) => topic.replicas);
    const failures = await closeAll(replicas, reason, LIMITS.shutdownWorkers);
    if (failures.length > 0) throw storageError(failures[0], "A log could not be closed");
  }

  // -- Topics (synchronous) -------------------------------------------------------------------------------------------

  #applyTopic(entry: TopicEntry): void {
    const { name } = entry;
    this.#heldIds.add(entry.topicId);
    const hasGrown = entry.partitions > (this.#topics.get(name)?.entry.partitions ?? 0);
    // A broker config change can commit before the record that adds the prepared partitions.
    const prepared = hasGrown ? this.#prepared.get(name) ?? [] : [];
    if (hasGrown) {
      this.#prepared.delete(name);
      this.#partitionsAddedMs.set(name, this.#options.clock.monotonicMs());
    }
    const existing = [...this.#topics.get(name)?.replicas ?? [], ...prepared];
    const topic = this.#publish(entry, this.#settingsOf(entry), (partition) => existing[partition]);
    for (const replica of existing) configure(replica, topic);
    if (prepared.length > 0) {
      // No request waits for these rows, because the next startup can recreate them from the metadata record.
      const partitions = prepared.map(({ partition }) => partition);
      this.#topicLocks.enqueue(
        name,
        async () => void await tryStorageWork(() => this.#files.putRows(entry, partitions)),
      );
    } else this.#settleLater(name);
    this.#notify(name);
  }

  /** Closes the logs of a deleted topic and removes its files. */
  #removeTopic({ entry, replicas }: Topic): void {
    const { name, topicId } = entry;
    this.#topics.delete(name);
    this.#partitionsAddedMs.delete(name);
    this.#topicLocks.enqueue(name, async () => {
      const removed = new SentinelError("unknown_topic", `The topic ${name} was deleted`);
      await Promise.all(replicas.map((replica) => tryStorageWork(() => replica.close(removed))));
      this.#forget(entry);
      await this.#cleanedUp;
      await this.#files.remove(entry);
      this.#heldIds.delete(topicId);
    });
    this.#notify(name);
  }

  /** Drops the in-memory state of a deleted topic, and what earlier deletions have left in the cluster view. */
  #forget({ topicId, partitions }: TopicEntry): void {
    const { member, table, clock } = this.#options;
    for (const group of this.#pendingRebuilds) if (group.startsWith(topicId)) this.#pendingRebuilds.delete(group);
    member?.view.forget(topicId, partitions);
    if (clock.monotonicMs() < this.#nextViewCleanupMs) return;
    this.#nextViewCleanupMs = clock.monotonicMs() + LIMITS.viewCleanupMsMin;
    member?.view.forgetUnknown((id) => table.nameOf(id) !== undefined);
  }

  /** Partitions without a local replica are represented by a `NonLocalReplica`. */
  #publish(entry: TopicEntry, settings: TopicSettings, replicaOf: (at: PartitionId) => Replica | undefined): Topic {
    const replicas = partitionsOf(entry).map((partition) =>
      replicaOf(partition) ?? this.#nonLocalReplica(entry, partition)
    );
    const topic: Topic = { entry, config: reportedConfig(entry, this.#options.configDefaults), settings, replicas };
    this.#topics.set(entry.name, topic);
    return topic;
  }

  /**
   * Installs replicas in their topic. Returns false if the topic no longer exists, in which case the caller must close
   * them.
   */
  #put(entry: TopicEntry, replicas: ReadonlyMap<PartitionId, Replica>): boolean {
    const topic = this.#current(entry);
    if (topic === null) return false;
    for (const replica of replicas.values()) configure(replica, topic);
    this.#publish(topic.entry, topic.settings, (partition) => replicas.get(partition) ?? topic.replicas[partition]);
    this.#notify(entry.name);
    return true;
  }

  /** Returns the current state of this topic incarnation, or null if it was deleted or the broker is shutting down. */
  #current({ name, topicId }: TopicEntry): Topic | null {
    const topic = this.#topics.get(name);
    return this.#files.stopped === null && topic?.entry.topicId === topicId ? topic : null;
  }

  #notify(name: string): void {
    for (const changed of [...this.onChange]) changed(name);
  }

  #nonLocalReplica({ name, topicId }: TopicEntry, partition: PartitionId): Replica {
    return new NonLocalReplica(name, partition, () => this.#options.member?.view.leaderOf(topicId, partition) ?? null);
  }

  #settingsOf({ name, config }: TopicEntry): TopicSettings {
    const { brokerConfigs, configDefaults } = this.#options;
    const settings = topicSettings({ ...brokerConfigs.inheritedBy(name), ...config }, configDefaults);
    return name === STREAMS_TOPIC ? keepingHistory(settings) : settings;
  }

  // -- Files (serialized per topic) -----------------------------------------------------------------------------------

  /** No replica is removed during a reassignment, because the leader may still need it. */
  #planOf(entry: TopicEntry, partition: PartitionId): Plan {
    const isAssigned = this.#files.nodesOf(entry, partition).includes(this.#options.node);
    const row = this.#files.rowOf(entry, partition);
    if (row === null) return isAssigned ? "create" : "none";
    if (row.isRemoved) return "remove";
    if (!isAssigned && (entry.moves.get(partition) ?? null) === null) return "leave";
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
      return plan === "none" || (plan === "open" && !needsOpening(replica));
    });
    if (isSettled) return;
    this.#topicLocks.enqueue(name, async () => {
      await this.#cleanedUp;
      // During `open`, the table can be ahead of `#topics`. Creating a deleted topic's replicas would displace those of
      // a newer topic with the same name.
      if (this.#options.table.nameOf(topic.entry.topicId) === undefined) return;
      const current = this.#current(topic.entry);
      if (current === null || await this.#settle(current) || this.#files.stopped !== null) return;
      // Retry later, when disk space or a leader may be available.
      this.#options.clock.after(LIMITS.replicaRetryMs, () => this.#settleLater(name));
    });
  }

  /**
   * Removes, creates and opens replicas. Returns false if work remains. Replicas that could not be created or opened
   * are offline until a retry succeeds.
   */
  async #settle(topic: Topic): Promise<boolean> {
    const { entry, replicas, settings } = topic;
    let isComplete = await this.#leave(topic, this.#planned(entry, "leave", "remove"));
    const closed = this.#planned(entry, "open").filter((partition) => needsOpening(replicas[partition]!));
    const missing = this.#planned(entry, "create");
    const failure = await this.#create(entry, missing);
    for (const partition of this.#planned(entry, "rebuild")) {
      const reason = new SentinelError(
        "storage_error",
        `${partitionName(entry.name, partition)} is being rebuilt on this node`,
      );
      await tryStorageWork(() => replicas[partition]!.close(reason));
      if (await tryStorageWork(() => this.#files.rebuild(entry, partition))) {
        this.#pendingRebuilds.delete(partitionName(entry.topicId, partition));
        closed.push(partition);
      } else isComplete = false;
    }
    const opened = await this.#open(entry, failure === null ? [...closed, ...missing] : closed, settings);
    if (failure !== null) {
      for (const partition of missing) opened.set(partition, new OfflineReplica(entry.name, partition, failure));
    }
    if (opened.size > 0 && !this.#put(entry, opened)) {
      const reason = new SentinelError("unknown_topic", `The topic ${entry.name} no longer exists`);
      await closeAll([...opened.values()], reason);
    }
    return isComplete && failure === null && ![...opened.values()].some(needsOpening);
  }

  /** Creates all of these replicas and returns null, or creates none and returns the error. */
  async #create(entry: TopicEntry, partitions: readonly PartitionId[]): Promise<SentinelError | null> {
    try {
      await this.#files.create(entry, partitions, this.#settingsOf(entry));
      await this.#files.putRows(entry, partitions);
      return null;
    } catch (thrown) {
      const failure = asSentinelError(storageError(thrown, creationFailedMessage(entry)));
      if (failure.code === "internal") throw thrown;
      for (const partition of partitions) await this.#files.remove(entry, partition, partition + 1);
      return failure;
    }
  }

  /** Removes the replicas of partitions that were reassigned to other nodes. Returns false if some remain. */
  async #leave({ entry, replicas }: Topic, partitions: readonly PartitionId[]): Promise<boolean> {
    if (partitions.length === 0) return true;
    const removed = new Map<PartitionId, Replica>();
    await inParallel(partitions.length, async (at) => {
      const [partition, replica] = [partitions[at]!, replicas[partitions[at]!]!];
      const { leaderMessages } = replica;
      if (!await this.#isReleased(entry, partition) || replica.leaderMessages !== leaderMessages) return;
      removed.set(partition, this.#nonLocalReplica(entry, partition));
      const moved = `${partitionName(entry.name, partition)} was reassigned to other nodes`;
      await replica.close(new SentinelError("not_leader", moved)).catch(() => {});
    });
    if (removed.size > 0) this.#put(entry, removed);
    let isComplete = removed.size === partitions.length;
    for (const partition of removed.keys()) {
      this.#options.member?.view.lead(entry.topicId, partition, null);
      this.#pendingRebuilds.delete(partitionName(entry.topicId, partition));
      if (!await this.#files.remove(entry, partition, partition + 1)) isComplete = false;
    }
    // A partition may have been assigned back to this node during the call to the leader.
    if (isComplete) this.#settleLater(entry.name);
    return isComplete;
  }

  /**
   * The local metadata is not sufficient: the leader's may be older or newer, and the leader may still depend on the
   * replica.
   */
  async #isReleased(entry: TopicEntry, partition: PartitionId): Promise<boolean> {
    if (this.#files.rowOf(entry, partition)?.isRemoved) return true;
    const leader = this.#options.member?.view.leaderOf(entry.topicId, partition) ?? null;
    if (leader === null || this.checkReleased === null || this.#files.stopped !== null) return false;
    return await this.checkReleased(leader.node, entry.topicId, partition).catch(() => false);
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

  #cleanUp(): Promise<string[]> {
    return this.#files.collectGarbage((topicId) =>
      this.#heldIds.has(topicId) && !this.#options.table.hasPartition(topicId, 0)
    );
  }

  async #cleanUpWhenCurrent(): Promise<void> {
    const { metadata, state, onError } = this.#options;
    const { promise: stop } = this.#stop;
    // Metadata that cannot be read never become current.
    await Promise.race([metadata.whenApplied(state.metadataOffset, Infinity).catch(() => stop), stop]);
    if (this.#files.stopped !== null) return;
    await tryStorageWork(async () => {
      for (const name of await this.#cleanUp()) {
        onError?.(new SentinelError("storage_error", strayDirectoryMessage(name)));
      }
    });
  }
}

/** The log message for a quarantined directory. */
export function strayDirectoryMessage(name: string): string {
  return `Quarantined the stray directory ${name}: it belongs to no topic of this broker`;
}

function needsOpening(replica: Replica): boolean {
  return replica instanceof NonLocalReplica || (replica instanceof OfflineReplica && isTransient(replica.failure));
}

function configure(replica: Replica, { entry, settings }: Topic): void {
  replica.configure(settings.replica);
  const nodes = entry.assignment?.[replica.partition];
  if (nodes !== undefined) replica.setMembers?.(nodes);
}

/** Returns the errors of the replicas that failed to close. */
async function closeAll(replicas: readonly Replica[], reason: SentinelError, workers?: number): Promise<unknown[]> {
  const failures: unknown[] = [];
  await inParallel(replicas.length, async (at) => {
    await replicas[at]!.close(reason).catch((thrown: unknown) => failures.push(thrown));
  }, workers);
  return failures;
}

function creationFailedMessage({ name }: TopicEntry): string {
  return `Failed to create the partitions of ${name}`;
}
