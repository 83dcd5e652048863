/**
 * Creates, opens, quarantines and removes the partitions of a data directory. With the `log` engine each partition has
 * its own directory; with the `lsm` engine it is stored in the node's shared LSM store.
 */
import { asSentinelError, isPlatformError, SentinelError } from "../base/errors.ts";
import { type NodeId, type Offset, parseUuid, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import type { Random } from "../platform/random.ts";
import { isCorruption } from "../storage/corruption.ts";
import { readRecoveryPoint } from "../storage/recovery_point.ts";
import { inParallel } from "../base/async.ts";
import type { NodeState, StoredReplica } from "../storage/node_state.ts";
import { NEW_LOG } from "../storage/log_snapshot.ts";
import { loadPartitionMetadata, storePartitionMetadata } from "../storage/partition_metadata.ts";
import { type RecoveryReport } from "../storage/segments/recover_segments.ts";
import { createLog, type LogLocation } from "../storage/segments/create_log.ts";
import { openSegmentLog, type SegmentStorage } from "../storage/segments/segment_storage.ts";
import { Journal } from "../storage/segments/journal.ts";
import { journalRemedy } from "../storage/data_directory.ts";
import { copyPartition } from "../storage/lsm_log/partitions.ts";
import { TailCacheBudget } from "../storage/tail_cache.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import { ProducerBudget } from "../storage/producer_states.ts";
import type { ClusterMember } from "./cluster_member.ts";
import type { CommitPolicy } from "./commit_policy.ts";
import { LocalReplica } from "./local_replica.ts";
import { firstReplica, isSoleVoter, markSuspect, newReplica, recoveryGuardOf } from "./vote_store.ts";
import type { RemoteStorage } from "./remote_log.ts";
import { LsmPartitions, type PartitionStatus } from "./lsm_partitions.ts";
import type { SharedLsmStore } from "./shared_lsm_store.ts";
import { OfflineReplica } from "./offline_replica.ts";
import type { Replica, ReplicaSettings } from "./replica.ts";

/**
 * Marks the directory of a deleted partition until its files are removed. A live partition's directory ends with its
 * number.
 */
const DELETED_SUFFIX = ".deleted";
const STRAY_SUFFIX = "-stray";
/** Kafka's fixed id for the metadata topic. */
const METADATA_TOPIC_ID = "AAAAAAAAAAAAAAAAAAAAAQ";
export const METADATA_TOPIC = "__cluster_metadata";
export const METADATA_GROUP = partitionName(METADATA_TOPIC_ID, 0);
const METADATA_KEY = { topic: METADATA_TOPIC, topicId: METADATA_TOPIC_ID, partition: 0, engine: "log" } as const;
/** The files of a newly created log. */
const NEW_FILE_REGEXP = /^(?:0{20}\.\w+|recovery-point|(?:leader-epoch-checkpoint|partition\.metadata)(?:\.tmp)?)$/;
const PARTITION_DIRECTORY_REGEXP = /^(.+)-(\d{1,10})$/;

export interface PartitionStoreOptions {
  readonly node: NodeId;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly path: string;
  readonly flushIntervalMs: number;
  readonly random: Random;
  readonly lsm: SharedLsmStore;
  readonly directoryId: string;
  /** See `JournalOptions.sizeBytes`. */
  readonly journalBytes: number;
  readonly state: NodeState;
  /** Null on a single-node broker. */
  readonly member: ClusterMember | null;
  readonly commitPolicyOf?: CommitPolicyFactory;
  /** Writes to the broker's log. */
  readonly log?: ((level: "warn", message: string) => void) | undefined;
  /** Absent if the node has no tiered storage. */
  readonly tier?: RemoteStorage | undefined;
}

/** For tests: overrides a partition's commit policy. Returns null to use the default. */
export type CommitPolicyFactory = (topic: string, partition: PartitionId, log: PartitionLog) => CommitPolicy | null;

/** How a topic's partitions are stored. Fixed when the topic is created. */
export type StorageEngine = "log" | "lsm";

/** One incarnation of a topic. */
export interface StoredTopic {
  readonly topic: string;
  readonly topicId: string;
  readonly engine: StorageEngine;
}

interface PartitionRef extends StoredTopic {
  readonly partition: PartitionId;
}

export interface PartitionKey extends PartitionRef {
  /** The assigned nodes, or null on a single-node broker. */
  readonly nodes: readonly NodeId[] | null;
  /** The start offset of a new log. Default: 0. */
  readonly firstOffset?: Offset;
}

export interface OpenedPartition {
  readonly replica: Replica;
  readonly report: RecoveryReport | null;
}

interface OpenedLog {
  readonly log: PartitionLog;
  readonly storage?: SegmentStorage;
  readonly report: RecoveryReport | null;
}

/** Looks up partitions in the metadata: directories by topic name, LSM partitions by topic id only. */
export interface KnownPartitions {
  /** `topicId` is empty if it cannot be read. */
  isDirectoryKnown(topic: string, partition: PartitionId, topicId: string): boolean;
  statusOf(topicId: string, partition: PartitionId): PartitionStatus;
}

export class PartitionStore {
  readonly #options: PartitionStoreOptions;
  readonly #tailCaches = new TailCacheBudget();
  readonly #producers = new ProducerBudget();
  readonly #lsmPartitions: LsmPartitions;
  readonly #journal: Journal;

  constructor(options: PartitionStoreOptions) {
    this.#options = options;
    this.#lsmPartitions = new LsmPartitions(options.lsm, options.clock);
    this.#journal = new Journal({
      ...options,
      sizeBytes: options.journalBytes,
      isEnabled: () => options.member?.isEnabled("journal") ?? true,
      hasReplica: (group) => options.state.get(group) !== null,
    });
  }

  /** Opens the LSM store if there is one. All its partitions share one WAL, so a truncation makes them all suspect. */
  async openLsmStore(): Promise<void> {
    const { lsm, state, member } = this.#options;
    const onSuspectedLoss = async (): Promise<void> => {
      const others = (await this.#directories()).map(({ topicId, partition }) => partitionName(topicId, partition));
      const inDirectories = new Set([METADATA_GROUP, ...others]);
      await markSuspect(state, state.rows().map(({ group }) => group).filter((group) => !inDirectories.has(group)));
    };
    await lsm.openExisting(member === null ? undefined : { onSuspectedLoss });
  }

  /**
   * Replays the journal. All partition directories share it, so lost entries make them all suspect. Rejects if it is
   * corrupt and a partition has no other replica.
   */
  recoverJournal(): Promise<void> {
    const { state, member, node, path, log } = this.#options;
    return this.#journal.recover(async (corruption) => {
      if (member === null && corruption === null) return;
      const groups = (await this.#directories()).map(({ topicId, partition }) => partitionName(topicId, partition));
      if (member !== null) await markSuspect(state, groups);
      if (corruption === null) return;
      // Without the replica state, any partition could be unreplicated.
      const isOnlyCopy = (group: string): boolean =>
        state.wasLost || isSoleVoter(state.get(group) ?? { voters: [] }, node);
      if (member === null || groups.some(isOnlyCopy)) {
        const detail = `${corruption.message}. Partitions without another replica may have lost acknowledged ` +
          `records. ${journalRemedy(path)}`;
        throw new SentinelError("storage_error", detail, { details: corruption.details });
      }
      log?.("warn", `${corruption.message}. The replicas on this node are repaired from their leaders`);
    });
  }

  /** Call it after every log has been closed. */
  closeJournal(): Promise<void> {
    return this.#journal.close();
  }

  /**
   * Creates an empty partition. It is durable after `syncEntries`; the next startup removes a partially created one.
   */
  async create(key: PartitionKey): Promise<void> {
    if (key.engine === "lsm") {
      // A single broker leaves a corrupt store where it is: no peer has its partitions.
      if (this.#options.member !== null) await this.replaceCorruptLsmStore();
      return await this.#lsmPartitions.create(key);
    }
    const location = this.#locate(key);
    await this.#clearPath(location.directory);
    this.#journal.forget(location.directory);
    await createLog(location, { ...NEW_LOG, startOffset: key.firstOffset ?? 0 });
    await storePartitionMetadata(this.#options.disk, location.directory, key.topicId);
  }

  /** Fills a partition that `create` has just created. See `RemoteStorage.fillFromBackup`. */
  async fillFromBackup(key: PartitionKey, settings: ReplicaSettings, clusterId: string): Promise<void> {
    const { tier } = this.#options;
    if (tier === undefined) return;
    const { log } = await this.#openFiles(key, settings);
    try {
      await tier.fillFromBackup({ clusterId, topicId: key.topicId, partition: key.partition }, log);
    } finally {
      await log.close();
    }
  }

  /**
   * Moves the readable partitions into a new LSM store; see `SharedLsmStore.salvage`. The others are missing afterwards.
   * `closeReplicas` must close every log in the store. `onStep` may throw to abort.
   */
  async salvageLsmStore(closeReplicas: () => Promise<void>, onStep: () => void): Promise<void> {
    const { lsm, state, log } = this.#options;
    log?.("warn", "The LSM store has a corrupt table. Its replicas are offline while the intact ones are copied");
    await lsm.salvage(async (from, to) => {
      await closeReplicas();
      for (const { group } of state.rows()) {
        const dash = group.lastIndexOf("-");
        const place = { topicId: parseUuid(group.slice(0, dash))!, partition: Number(group.slice(dash + 1)) };
        await copyPartition(from, to, place, onStep);
      }
    }, (directory) => this.#clearPath(directory));
  }

  /** Quarantines the LSM store if it could not be opened because it is corrupt. Its next use creates an empty one. */
  async replaceCorruptLsmStore(): Promise<void> {
    const { lsm, member } = this.#options;
    if (!member?.isRecovering) await lsm.replaceIfCorrupt((directory) => this.#clearPath(directory));
  }

  /**
   * Reconstructs the lost replica state of a partition that is assigned only to this node. Returns null if the log
   * names other voters.
   */
  async onlyVoterOf(key: PartitionKey, settings: ReplicaSettings): Promise<StoredReplica | null> {
    const { node, member } = this.#options;
    // Errors are reported later, by `open`.
    const opened = member === null ? null : await this.#openLog(key, settings).catch(() => null);
    await opened?.log.close();
    return opened === null ? firstReplica([node]) : this.#onlyVoterIn(opened.log, [node]);
  }

  /** `initialNodes` is the partition's assignment at creation. */
  #onlyVoterIn(log: PartitionLog, initialNodes: readonly NodeId[]): StoredReplica | null {
    const voters = log.epochs.voterSets.at(-1)?.voters ?? firstReplica(initialNodes).voters;
    if (voters.length !== 1 || voters[0]!.node !== this.#options.node) return null;
    return { epoch: 0, votedFor: null, incarnation: voters[0]!.incarnation, voters };
  }

  /** Makes newly created partitions durable. Call it before the topic is announced. */
  async syncEntries(engine: StorageEngine): Promise<void> {
    if (engine === "lsm") return await this.#lsmPartitions.sync();
    await this.#options.disk.syncDirectory(this.#options.path);
  }

  /**
   * Opens a partition. A corrupt or missing partition is returned as an offline replica with the cause. In a cluster it
   * then waits for a leader; see `RaftDriver.markCorrupt`.
   */
  async open(key: PartitionKey, settings: ReplicaSettings): Promise<OpenedPartition> {
    try {
      const { log, storage, report } = await this.#openLog(key, settings);
      return { replica: this.#replicaOf(key, log, settings, storage), report };
    } catch (thrown) {
      if (thrown instanceof Error && thrown.name === "AssertionError") throw thrown;
      const error = thrown instanceof SentinelError ? thrown : new SentinelError(
        "storage_error",
        `The log of ${partitionName(key.topic, key.partition)} cannot be opened: ${
          thrown instanceof Error ? thrown.message : thrown
        }`,
        { cause: thrown },
      );
      if (isCorruptOrMissing(error)) await this.#markCorrupt(key);
      return { replica: new OfflineReplica(key.topic, key.partition, asSentinelError(error)), report: null };
    }
  }

  async #markCorrupt(key: PartitionRef): Promise<void> {
    const { disk, member } = this.#options;
    if (member === null) return;
    const { directory, identity } = this.#locate(key);
    const point = await readRecoveryPoint(disk, directory, identity).catch(() => null);
    member.markCorrupt(partitionName(key.topicId, key.partition), point?.endOffset ?? 0);
  }

  /**
   * Replaces a corrupt replica's closed log with an empty one, which the leader then fills. The old directory is
   * quarantined. The replica keeps its id and its vote record, and is suspect until it has caught up. It is marked
   * corrupt first, so that a crash at any step cannot leave a partial log that looks intact.
   */
  async rebuild(key: PartitionKey): Promise<void> {
    const { state, lsm } = this.#options;
    const group = partitionName(key.topicId, key.partition);
    await state.put(group, { ...state.get(group)!, integrity: "corrupt" });
    if (key.engine === "lsm") {
      if (this.#options.member !== null) await this.replaceCorruptLsmStore();
      await this.removeFromLsmStore(key, key.partition, key.partition + 1).catch((thrown: unknown) => {
        // A table that other partitions share is corrupt. The retry comes after the salvage.
        if (isCorruption(thrown)) lsm.onCorruption();
        throw thrown;
      });
    }
    await this.#limitQuarantinedCopies(key);
    await this.create(key);
    await this.syncEntries(key.engine);
    await state.put(group, { ...state.get(group)!, integrity: "suspect" });
    const name = partitionName(key.topic, key.partition);
    this.#options.log?.(
      "warn",
      `Rebuilding the replica of ${name} from the leader. ` +
        `Quarantined files are kept in ${this.#options.path}/*${STRAY_SUFFIX}`,
    );
  }

  #replicaOf(
    key: Omit<PartitionKey, "engine">,
    log: PartitionLog,
    settings: ReplicaSettings,
    storage?: SegmentStorage,
  ): Replica {
    const { node, clock, flushIntervalMs, member, commitPolicyOf, tier } = this.#options;
    const { topic, topicId, partition, nodes } = key;
    const replicated = nodes === null ? null : { topic, topicId, partition, nodes };
    const joined = replicated === null ? null : member?.join(replicated, log) ?? null;
    const policy = commitPolicyOf?.(topic, partition, log) ?? joined;
    const replica = new LocalReplica(log, {
      node,
      topic,
      partition,
      clock,
      settings,
      flushIntervalMs,
      createRemoteLog: tier && storage ? (replica) => tier.createRemoteLog({ topicId, replica, log, storage }) : null,
      fence: tier,
      ...(policy === null ? {} : { commitPolicy: policy }),
      ...(replicated === null
        ? {}
        : { join: (assigned) => member?.join({ ...replicated, nodes: assigned }, log, [node]) ?? null }),
    });
    if (replicated !== null) member?.announce(replicated, replica);
    return replica;
  }

  /**
   * A log that is marked corrupt is read completely. If that succeeds, the operator has restored its files or a rebuild
   * was interrupted, and the replica continues as a suspect.
   */
  async #openLog(key: PartitionKey, settings: ReplicaSettings): Promise<OpenedLog> {
    const { state, member } = this.#options;
    const group = partitionName(key.topicId, key.partition);
    const opened = await this.#openFiles(key, settings);
    if (state.get(group)?.integrity !== "corrupt" || member?.isRecovering === true) return opened;
    try {
      await readCompletely(opened.log);
      await state.put(group, { ...state.get(group)!, integrity: "suspect" });
      return opened;
    } catch (thrown) {
      await opened.log.close();
      throw thrown;
    }
  }

  async #openFiles(key: PartitionKey, settings: ReplicaSettings): Promise<OpenedLog> {
    if (key.engine === "lsm") {
      const budgets = { tail: this.#tailCaches, producers: this.#producers };
      return { log: await this.#lsmPartitions.open(key, settings.log, budgets), report: null };
    }
    const location = this.#locate(key);
    if (key.topicId === METADATA_TOPIC_ID) {
      if (await location.disk.status(location.directory) !== null) {
        return await openSegmentLog(location, settings.log, this.#tailCaches);
      }
      throw new SentinelError("storage_error", `The metadata log ${location.directory} is missing`);
    }
    const topicId = await loadPartitionMetadata(this.#options.disk, location.directory);
    if (topicId !== key.topicId) {
      const found = topicId === null
        ? "is missing, or has no readable partition.metadata"
        : `belongs to topic id ${topicId}, not to ${key.topicId}`;
      throw new SentinelError("storage_error", `The directory ${location.directory} ${found}`);
    }
    return await openSegmentLog(location, settings.log, this.#tailCaches, this.#producers);
  }

  /** Deletes all LSM keys of the partitions in `[from, to)`, for topics of either engine. */
  async removeFromLsmStore(
    { topicId, engine }: Pick<PartitionRef, "topicId" | "engine">,
    from: PartitionId,
    to: PartitionId,
  ): Promise<void> {
    // A store that failed to open still holds the records. Reporting success would drop their replica state, and no
    // later startup would delete them.
    const { failure } = this.#options.lsm;
    if (engine === "lsm" && failure !== null) throw failure;
    await this.#lsmPartitions.remove(topicId, from, to);
  }

  /**
   * Removes a partition's directory, unless it belongs to another topic with the same name. The directory is renamed
   * first, so a crash cannot leave a partial log under a valid partition name.
   */
  async removeDirectory(key: PartitionRef): Promise<void> {
    if (key.engine === "lsm") return;
    const { disk, path } = this.#options;
    const { directory } = this.#locate(key);
    const topicId = await loadPartitionMetadata(disk, directory);
    if (topicId !== null && topicId !== key.topicId) return;
    const removed = `${path}/${key.topicId}-${key.partition}${DELETED_SUFFIX}`;
    await removeRecursively(disk, removed);
    try {
      await disk.rename(directory, removed);
    } catch (thrown) {
      if (isPlatformError(thrown, "not_found")) return;
      throw thrown;
    }
    await disk.syncDirectory(path);
    this.#journal.forget(directory);
    await removeRecursively(disk, removed);
  }

  /**
   * Startup cleanup: finishes interrupted deletions and quarantines every unknown partition directory. A quarantined
   * (stray) directory is never read again and never deleted automatically. Returns the names of the strays.
   * `isComplete` is true if no data of a deleted topic remains, so the metadata can forget it.
   */
  async removeOrphans(known: KnownPartitions): Promise<{ readonly strays: string[]; readonly isComplete: boolean }> {
    const { disk, path } = this.#options;
    const { strays, isComplete } = await this.#lsmPartitions.removeOrphans(known.statusOf);
    for (const name of await disk.list(path)) {
      if (name.endsWith(DELETED_SUFFIX)) await removeRecursively(disk, `${path}/${name}`);
    }
    const found = (await this.#directories()).filter(({ topic, partition, topicId }) =>
      // Leave a corrupt directory in place, so that opening the partition reports the corruption.
      !known.isDirectoryKnown(topic, partition, topicId)
    );
    for (const place of found) {
      if (known.statusOf(place.topicId, place.partition) === "deleted") await this.removeDirectory(place);
      else if (await this.#quarantine(`${path}/${place.name}`)) strays.push(place.name);
    }
    return { strays, isComplete };
  }

  /** Every partition that has data on this node, as `<topic id>-<partition>`. */
  async groups(): Promise<string[]> {
    const named = (await this.#directories()).filter(({ topicId }) => topicId !== "");
    return [
      ...named.map(({ topicId, partition }) => partitionName(topicId, partition)),
      ...await this.#lsmPartitions.groups(),
    ];
  }

  /** The partition directories, except the metadata log's. The topic id is empty if it cannot be read. */
  async #directories(): Promise<(PartitionRef & { readonly name: string })[]> {
    const { disk, path } = this.#options;
    const found = (await disk.list(path)).flatMap((name) => {
      const [, topic = METADATA_TOPIC, partition] = PARTITION_DIRECTORY_REGEXP.exec(name) ?? [];
      const place = { name, topic, partition: Number(partition), topicId: "", engine: "log" as const };
      return topic === METADATA_TOPIC ? [] : [place];
    });
    await inParallel(found.length, async (at) => {
      found[at]!.topicId = await loadPartitionMetadata(disk, `${path}/${found[at]!.name}`) ?? "";
    });
    return found;
  }

  /**
   * Opens the metadata log, creating it first if `isNew`. In a cluster every node has a replica; a corrupt or missing
   * one is returned offline until `rebuildMetadataLog`. Fails instead if no other replica could repair it.
   */
  async openMetadataLog(isNew: boolean, settings: ReplicaSettings): Promise<Replica> {
    const { disk, path, node, member, state, random } = this.#options;
    // The log itself names the current replicas.
    const key = { ...METADATA_KEY, nodes: member === null ? null : [] };
    const location = this.#locate(key);
    const founders = member?.initialVoters.map(({ id }) => id) ?? [node];
    // Founders must agree on the first voter set, and older versions make all of up to `votersMax` founders voters.
    const initialVoters = founders.length > LIMITS.votersMax ? founders.slice(0, LIMITS.metadataVotersMax) : founders;
    const row = { group: METADATA_GROUP, since: 0, isRemoved: false };
    if (isNew) {
      await removeRecursively(disk, location.directory);
      await createLog(location);
      await storePartitionMetadata(disk, location.directory, METADATA_TOPIC_ID);
      await disk.syncDirectory(path);
      await state.putRows([{
        ...row,
        ...member?.hasJoined === true ? newReplica(random) : firstReplica(initialVoters),
      }]);
    }
    let log: PartitionLog;
    try {
      ({ log } = await this.#openLog(key, settings));
    } catch (thrown) {
      const stored = member === null || member.isRecovering ? null : state.get(METADATA_GROUP);
      if (stored === null || isSoleVoter(stored, node) || !isCorruptOrMissing(thrown)) throw thrown;
      await this.#markCorrupt(key);
      return new OfflineReplica(METADATA_TOPIC, 0, asSentinelError(thrown));
    }
    // After a crash the commit offset is stale. Recovery must see every topic for which this node has created replicas.
    const committed = Math.min(state.metadataOffset, log.endOffset);
    if (member?.isRecovering === true && committed > log.committedOffset) log.commitTo(committed);
    if (state.get(METADATA_GROUP) === null) {
      state.adopt({ ...row, ...this.#onlyVoterIn(log, initialVoters) ?? newReplica(random) });
    }
    return this.#replicaOf(key, log, settings);
  }

  /** Rebuilds the closed metadata log and opens it. See `rebuild`. */
  async rebuildMetadataLog(settings: ReplicaSettings): Promise<Replica> {
    const key = { ...METADATA_KEY, nodes: [] };
    await this.rebuild(key);
    return this.#replicaOf(key, (await this.#openLog(key, settings)).log, settings);
  }

  #locate(key: Pick<PartitionRef, "topic" | "topicId" | "partition">): LogLocation {
    const { disk, clock, path, state, member } = this.#options;
    const guard = member === null ? undefined : recoveryGuardOf(state, partitionName(key.topicId, key.partition));
    const directory = `${path}/${partitionName(key.topic, key.partition)}`;
    const identity = identityOf(key.topicId, key.partition);
    // The metadata log must be readable whatever happens to the journal.
    const journal = key.topicId === METADATA_TOPIC_ID ? undefined : this.#journal;
    return { disk, clock, directory, run: state.bootId, guard, identity, journal };
  }

  async #clearPath(directory: string): Promise<void> {
    const { disk, path } = this.#options;
    if (await disk.status(directory) === null) return;
    const found = directory.slice(path.length + 1);
    if (!(await disk.list(path)).includes(found)) {
      const detail = `Cannot create ${found}: ${path} is on a case-insensitive file system and has a directory ` +
        `whose name differs only in case. Choose another topic name`;
      throw new SentinelError("invalid_topic", detail);
    }
    await this.#quarantine(directory);
  }

  /**
   * Makes room for another quarantined copy of a replica by deleting the most recent one. That one was itself rebuilt from
   * a leader, whereas the first copies may hold records that no other replica had.
   */
  async #limitQuarantinedCopies(key: PartitionKey): Promise<void> {
    const { disk } = this.#options;
    const { directory } = this.#locate(key);
    // A retry of the rebuild may have quarantined the directory already.
    if (await disk.status(directory) === null || await isNewLog(disk, directory)) return;
    const copies: string[] = [];
    for (let attempt = 0;; attempt += 1) {
      const name = `${directory}.${attempt}${STRAY_SUFFIX}`;
      if (await disk.status(name) === null) break;
      if (await loadPartitionMetadata(disk, name) === key.topicId) copies.push(name);
    }
    if (copies.length >= LIMITS.quarantinedCopiesMax) await removeRecursively(disk, copies.at(-1)!);
  }

  /** Renames a directory to `*-stray`. A log that never had a record is deleted instead, and the result is false. */
  async #quarantine(directory: string): Promise<boolean> {
    const { disk, path } = this.#options;
    if (await isNewLog(disk, directory)) {
      await removeRecursively(disk, directory);
      return false;
    }
    for (let attempt = 0;; attempt += 1) {
      const name = `${directory.slice(0, path.length + 1 + 200)}.${attempt}${STRAY_SUFFIX}`;
      if (await disk.status(name) !== null) continue;
      await disk.rename(directory, name);
      await disk.syncDirectory(path);
      return true;
    }
  }
}

/** Whether a log could not be opened because its files are corrupt or missing. Other errors may be transient, or a bug. */
function isCorruptOrMissing(thrown: unknown): boolean {
  if (!(thrown instanceof SentinelError)) return isPlatformError(thrown, "not_found");
  return thrown.cause === undefined || isCorruptOrMissing(thrown.cause);
}

/** Fails with `storage_error` at the first corrupt batch. */
async function readCompletely(log: PartitionLog): Promise<void> {
  for (let next = log.startOffset; next < log.endOffset;) {
    const batches = await log.read(next, { maxBytes: LIMITS.segmentReadBytes, upTo: log.endOffset });
    next = batches.at(-1)?.endOffset ?? log.endOffset;
    for (const batch of batches) batch.refCount?.release();
  }
}

/** The bytes that the checksums of a log's checkpoint files include. */
export function identityOf(topicId: string, partition: PartitionId): Uint8Array {
  const identity = new Uint8Array(20);
  identity.set(parseUuid(topicId) ?? new Uint8Array(16));
  new DataView(identity.buffer).setUint32(16, partition);
  return identity;
}

async function isNewLog(disk: Disk, directory: string): Promise<boolean> {
  if ((await disk.status(directory))?.kind !== "directory") return false;
  for (const name of await disk.list(directory)) {
    if (!NEW_FILE_REGEXP.test(name)) return false;
    if (name.startsWith("0") && (await disk.status(`${directory}/${name}`))?.sizeBytes !== 0) return false;
  }
  return true;
}

export async function removeRecursively(disk: Disk, directory: string): Promise<void> {
  const status = await disk.status(directory);
  if (status === null) return;
  if (status.kind === "directory") {
    for (const name of await disk.list(directory)) await removeRecursively(disk, `${directory}/${name}`);
  }
  await disk.remove(directory);
}
