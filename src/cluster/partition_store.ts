/**
 * The partitions of a data directory: making, opening, setting aside and removing them. Those of engine `log` have a
 * directory each, those of engine `lsm` lie in the node's tree.
 */
import { asSentinelError, isPlatformError, PlatformError, SentinelError } from "../base/errors.ts";
import { parseUuid, partitionName } from "../base/ids.ts";
import type { NodeId, Offset, PartitionId } from "../base/ids.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import { loadPartitionMetadata, storePartitionMetadata } from "../storage/partition_metadata.ts";
import { createLog, type LogLocation, type RecoveryReport } from "../storage/segments/recover_segments.ts";
import { openSegmentLog } from "../storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../storage/tail_cache.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import { ProducerBudget } from "../storage/producer_budget.ts";
import type { ClusterMember } from "./cluster_member.ts";
import type { CommitRule } from "./commit_rule.ts";
import { LocalReplica } from "./local_replica.ts";
import { LsmPartitions, type Standing } from "./lsm_partitions.ts";
import type { NodeTree } from "./node_tree.ts";
import { OfflineReplica } from "./offline_replica.ts";
import type { Replica, ReplicaSettings } from "./replica.ts";

/** Of a deleted topic, until its files are gone. A partition's own directory ends with its number. */
const DELETED_SUFFIX = ".deleted";
const STRAY_SUFFIX = "-stray";
/** Kafka's id of the metadata topic. */
export const METADATA_TOPIC_ID = "AAAAAAAAAAAAAAAAAAAAAQ";
export const METADATA_TOPIC = "__cluster_metadata";
const PARTITION_DIRECTORY_REGEXP = /^(.+)-(\d{1,10})$/;

export interface PartitionStoreOptions {
  readonly node: NodeId;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly path: string;
  readonly flushIntervalMs: number;
  readonly tree: NodeTree;
  /** Null: the node is alone. */
  readonly member: ClusterMember | null;
  readonly ruleOf?: RuleOf;
}

/** For tests: the commit rule of a partition, in place of the one that it would have; null: that one. */
export type RuleOf = (topic: string, partition: PartitionId, log: PartitionLog) => CommitRule | null;

/** How a topic's partitions are stored, from its making to its end. */
export type StorageEngine = "log" | "lsm";

/** One incarnation of a topic. */
export interface StoredTopic {
  readonly topic: string;
  readonly topicId: string;
  readonly engine: StorageEngine;
}

interface PartitionPlace extends StoredTopic {
  readonly partition: PartitionId;
}

export interface PartitionKey extends PartitionPlace {
  /** Those that have its replicas; null: the node is alone. */
  readonly nodes: readonly NodeId[] | null;
}

export interface OpenedPartition {
  readonly replica: Replica;
  readonly report: RecoveryReport | null;
  /** Its files are damaged or missing: no later start will find them well. */
  readonly isLost: boolean;
}

/** What the metadata say: for a directory by the topic's name, for the tree by its id alone. */
export interface KnownPartitions {
  /** `topicId` empty: it cannot be read. */
  isDirectoryKnown(topic: string, partition: PartitionId, topicId: string): boolean;
  standingOf(topicId: string, partition: PartitionId): Standing;
}

export class PartitionStore {
  readonly #options: PartitionStoreOptions;
  readonly #tailCaches = new TailCacheBudget();
  readonly #producers = new ProducerBudget();
  readonly #inTree: LsmPartitions;

  constructor(options: PartitionStoreOptions) {
    this.#options = options;
    this.#inTree = new LsmPartitions(options.tree, options.clock);
  }

  /**
   * Makes an empty partition. Durable after `syncEntries`; what a crash leaves of it is set aside at the next start, or
   * removed where it is in the tree.
   */
  async create(key: PartitionKey): Promise<void> {
    if (key.engine === "lsm") return await this.#inTree.create(key);
    const location = this.#locate(key);
    await this.#setAside(location.directory);
    await createLog(location);
    await storePartitionMetadata(this.#options.disk, location.directory, key.topicId);
  }

  /**
   * Makes a replica again that is damaged or missing here, while others have the partition. The replica that was here is gone
   * for good: a crash in between must not leave its name to an empty log. What there is of its files is set aside.
   */
  async createAgain(key: PartitionKey, metadataOffset: Offset): Promise<void> {
    const { topic, topicId, partition, nodes } = key;
    await this.#options.member!.noteMade([{ topic, topicId, partition, nodes: nodes! }], metadataOffset, "later");
    if (key.engine === "lsm") await this.#inTree.remove(topicId, partition, partition + 1);
    await this.create(key);
    await this.syncEntries(key.engine);
  }

  /** Makes it durable that partitions are there: after creating, before the topic is announced. */
  async syncEntries(engine: StorageEngine): Promise<void> {
    if (engine === "lsm") return await this.#inTree.sync();
    await this.#options.disk.syncDirectory(this.#options.path);
  }

  /** Opens a partition; one that is damaged or missing comes back offline, saying why. */
  async open(key: PartitionKey, settings: ReplicaSettings): Promise<OpenedPartition> {
    try {
      const { log, report } = await this.#openLog(key, settings);
      return { replica: this.#replicaOf(key, log, settings), report, isLost: false };
    } catch (thrown) {
      if (thrown instanceof Error && thrown.name === "AssertionError") throw thrown;
      const error = thrown instanceof SentinelError ? thrown : new SentinelError(
        "storage_error",
        `The log of ${partitionName(key.topic, key.partition)} cannot be opened: ${
          thrown instanceof Error ? thrown.message : thrown
        }`,
        { cause: thrown },
      );
      // What a device refuses now it may give at the next start.
      const isRefused = [thrown, error.cause].some((each) =>
        each instanceof PlatformError && !isPlatformError(each, "not_found")
      );
      const replica = new OfflineReplica(key.topic, key.partition, asSentinelError(error));
      return { replica, report: null, isLost: !isRefused };
    }
  }

  #replicaOf(key: Omit<PartitionKey, "engine">, log: PartitionLog, settings: ReplicaSettings): Replica {
    const { node, clock, flushIntervalMs, member, ruleOf } = this.#options;
    const { topic, topicId, partition, nodes } = key;
    const replicated = nodes === null ? null : { topic, topicId, partition, nodes };
    const joined = replicated === null ? null : member?.join(replicated, log) ?? null;
    const rule = ruleOf?.(topic, partition, log) ?? joined;
    const replica = new LocalReplica(log, {
      ...{ node, topic, partition, clock, settings, flushIntervalMs },
      ...(rule === null ? {} : { rule }),
      ...(replicated === null
        ? {}
        : { join: (wanted) => member?.join({ ...replicated, nodes: wanted }, log, [node]) ?? null }),
    });
    if (replicated !== null) member?.announce(replicated, replica);
    return replica;
  }

  async #openLog(
    key: PartitionKey,
    settings: ReplicaSettings,
  ): Promise<{ readonly log: PartitionLog; readonly report: RecoveryReport | null }> {
    if (key.engine === "lsm") {
      const budgets = { tail: this.#tailCaches, producers: this.#producers };
      return { log: await this.#inTree.open(key, settings.log, budgets), report: null };
    }
    const location = this.#locate(key);
    const topicId = await loadPartitionMetadata(this.#options.disk, location.directory);
    if (topicId !== key.topicId) {
      const found = topicId === null ? "has no readable partition.metadata" : `belongs to topic id ${topicId}`;
      throw new SentinelError("storage_error", `The directory ${location.directory} ${found}, not to ${key.topicId}`);
    }
    return await openSegmentLog(location, settings.log, this.#tailCaches, this.#producers);
  }

  /** Removes what there is of partitions `from` and up, to before `to`, of a topic that nobody knows any more. */
  async remove(topic: StoredTopic, from: PartitionId, to: PartitionId): Promise<void> {
    await this.#inTree.remove(topic.topicId, from, to);
    await this.removeDirectories(topic, from, to);
  }

  /** The same for what lies in directories of its own: a start finds the rest by itself. */
  async removeDirectories(topic: StoredTopic, from: PartitionId, to: PartitionId): Promise<void> {
    if (topic.engine === "lsm") return;
    // What one is refused must not keep the others: the first failure is told when all were tried.
    const failures: unknown[] = [];
    for (let partition = from; partition < to; partition += 1) {
      try {
        await this.#removeDirectory({ ...topic, partition });
      } catch (thrown) {
        failures.push(thrown);
      }
    }
    if (failures.length > 0) throw failures[0];
  }

  /**
   * Removes a partition's files, unless the directory is another incarnation's. The rename comes first: a crash in
   * between leaves a name that no topic has.
   */
  async #removeDirectory(key: PartitionPlace): Promise<void> {
    const { disk, path } = this.#options;
    const { directory } = this.#locate(key);
    const topicId = await loadPartitionMetadata(disk, directory);
    if (topicId !== null && topicId !== key.topicId) return;
    const removed = `${path}/${key.topicId}-${key.partition}${DELETED_SUFFIX}`;
    await removeTree(disk, removed);
    try {
      await disk.rename(directory, removed);
    } catch (thrown) {
      if (isPlatformError(thrown, "not_found")) return;
      throw thrown;
    }
    await disk.syncDirectory(path);
    await removeTree(disk, removed);
  }

  /**
   * Cleans up at the start: finishes removals, sets aside every partition directory that nobody knows. What is set aside
   * is never read again and never removed by itself. Returns the names set aside; `isWhole`: nothing of a deleted topic is
   * left, so that it can be forgotten.
   */
  async sweep(known: KnownPartitions): Promise<{ readonly setAside: string[]; readonly isWhole: boolean }> {
    const { disk, path } = this.#options;
    const { setAside, isWhole } = await this.#inTree.sweep(known.standingOf);
    const isKnown = known.isDirectoryKnown;
    for (const name of await disk.list(path)) {
      if (name.endsWith(DELETED_SUFFIX)) {
        await removeTree(disk, `${path}/${name}`);
        continue;
      }
      const match = PARTITION_DIRECTORY_REGEXP.exec(name);
      if (match === null || match[1] === METADATA_TOPIC) continue;
      const topicId = await loadPartitionMetadata(disk, `${path}/${name}`);
      if (topicId !== null && isKnown(match[1]!, Number(match[2]), topicId)) continue;
      // Damage is told when the partition is opened, not hidden by moving it away.
      if (topicId === null && isKnown(match[1]!, Number(match[2]), "")) continue;
      await this.#setAside(`${path}/${name}`);
      setAside.push(name);
    }
    return { setAside, isWhole };
  }

  /** The metadata log: made when `isNew`, else it must be there. In a cluster all nodes have a replica. */
  async openMetadataLog(isNew: boolean, settings: ReplicaSettings): Promise<Replica> {
    const { disk, clock, path } = this.#options;
    const location: LogLocation = {
      disk,
      clock,
      directory: `${path}/${METADATA_TOPIC}-0`,
      identity: identityOf(METADATA_TOPIC_ID, 0),
    };
    if (isNew) {
      await removeTree(disk, location.directory);
      await createLog(location);
      await storePartitionMetadata(disk, location.directory, METADATA_TOPIC_ID);
      await disk.syncDirectory(path);
    } else if (await disk.status(location.directory) === null) {
      throw new SentinelError("storage_error", `The metadata log ${location.directory} is missing`);
    }
    const { log } = await openSegmentLog(location, settings.log, this.#tailCaches);
    const { member } = this.#options;
    const key = { topic: METADATA_TOPIC, topicId: METADATA_TOPIC_ID, partition: 0 };
    if (member === null) return this.#replicaOf({ ...key, nodes: null }, log, settings);
    const founders = member.founders.map(({ id }) => id);
    if (isNew) await member.noteMade([{ ...key, nodes: founders }], 0, member.hasJoined ? "later" : "first");
    // Who has it now, the log itself says.
    return this.#replicaOf({ ...key, nodes: [] }, log, settings);
  }

  #locate(key: PartitionPlace): LogLocation {
    const { disk, clock, path } = this.#options;
    const directory = `${path}/${partitionName(key.topic, key.partition)}`;
    return { disk, clock, directory, identity: identityOf(key.topicId, key.partition) };
  }

  async #setAside(directory: string): Promise<void> {
    const { disk, path } = this.#options;
    if (await disk.status(directory) === null) return;
    const found = directory.slice(path.length + 1);
    if (!(await disk.list(path)).includes(found)) {
      const detail = `${path} has ${found} under another spelling: its file system ignores case. Choose another name`;
      throw new SentinelError("invalid_topic", detail);
    }
    for (let attempt = 0;; attempt += 1) {
      const name = `${directory.slice(0, path.length + 1 + 200)}.${attempt}${STRAY_SUFFIX}`;
      if (await disk.status(name) !== null) continue;
      await disk.rename(directory, name);
      await disk.syncDirectory(path);
      return;
    }
  }
}

function identityOf(topicId: string, partition: PartitionId): Uint8Array {
  const identity = new Uint8Array(20);
  identity.set(parseUuid(topicId) ?? new Uint8Array(16));
  new DataView(identity.buffer).setUint32(16, partition);
  return identity;
}

async function removeTree(disk: Disk, directory: string): Promise<void> {
  const status = await disk.status(directory);
  if (status === null) return;
  if (status.kind === "directory") {
    for (const name of await disk.list(directory)) await removeTree(disk, `${directory}/${name}`);
  }
  await disk.remove(directory);
}
