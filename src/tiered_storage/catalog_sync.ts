/**
 * Maintains the catalog. Every node verifies who owns the bucket, and the controller saves topics and committed
 * offsets.
 */
import { inParallel } from "../base/async.ts";
import { type ErrorCode, isPlatformError, SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import { isInternalTopic } from "../metadata/internal_topics.ts";
import { isTiered, REMOTE_STORAGE, tieredStorageConflict, withGuaranteedMinIsr } from "../metadata/topic_config.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import { isCorruption } from "../storage/corruption.ts";
import {
  CATALOG,
  type Catalog,
  CATALOG_KEY,
  emptyManifest,
  endOf,
  folderOf,
  MANIFEST,
  type Manifest,
  MANIFEST_NAME,
  VersionedObject,
} from "./manifests.ts";
import type { TieredStorage } from "./tiered_storage.ts";

export class CatalogSync {
  /** A restore was requested or is in progress, and this node has not yet seen it complete. */
  isRestoring: boolean;
  readonly #tier: TieredStorage;
  /** The ids of the topics that have already been logged as excluded from tiered storage. */
  #loggedExclusions = new Set<string>();
  #saved = { metadataOffset: -1, groupsMs: -Infinity };

  constructor(tier: TieredStorage) {
    this.#tier = tier;
    this.isRestoring = tier.settings.restore;
  }

  get entries(): TopicEntry[] {
    return [...this.#tier.topics.values()].map(({ entry }) => entry).filter(({ name }) => !isInternalTopic(name));
  }

  /**
   * Claims the bucket for this cluster. Returns false if the claim or a restore is not complete yet, and the caller
   * must retry. Fails with `invalid_config` if this is the wrong bucket.
   */
  async claim(): Promise<boolean> {
    const tier = this.#tier;
    const { clusterId, settings, bucket } = tier;
    const bucketError = (detail: string) => new SentinelError("invalid_config", `${bucket.name} ${detail}`);
    const object = this.#catalogObject();
    // Read the topics before the catalog. In between, another node may claim the bucket and create topics.
    const { entries } = this;
    let catalog = await object.load();
    if (catalog === null) {
      if (settings.restore) throw bucketError(`has no ${CATALOG_KEY}: there is nothing to restore`);
      const tiered = entries.find(isTiered);
      if (tiered !== undefined && !settings.bucketReinitialize) {
        throw bucketError(
          `is empty, but topic ${tiered.name} uses tiered storage. If its bucket is lost, add --bucket-reinitialize`,
        );
      }
      return await object.swap({ clusterId, isRestoring: false, metadataOffset: 0, topics: [], groups: [] });
    }
    if (catalog.clusterId !== clusterId) {
      const owner = `belongs to cluster ${catalog.clusterId}, but this is cluster ${clusterId}`;
      if (!settings.restore) {
        throw bucketError(`${owner}. Use another prefix, or sentinel restore if that cluster is lost`);
      }
      if (entries.length > 0) throw bucketError(`${owner}, which has topics. Restore into an empty data directory`);
      catalog = { ...catalog, clusterId, isRestoring: true, metadataOffset: 0 };
      if (!tier.isController || !await object.swap(catalog)) return false;
    }
    this.isRestoring = catalog.isRestoring;
    if (catalog.isRestoring && tier.isController) {
      await restoreCatalog(tier, catalog);
      await object.swap({ ...catalog, isRestoring: false, metadataOffset: tier.broker.metadataOffset });
    }
    return !catalog.isRestoring;
  }

  /** Topics are saved whenever the metadata changes, and committed offsets once per upload interval. */
  get isDue(): boolean {
    return this.#tier.broker.metadataOffset !== this.#saved.metadataOffset || this.#areGroupsDue;
  }

  get #areGroupsDue(): boolean {
    const { clock, settings } = this.#tier;
    return clock.monotonicMs() - this.#saved.groupsMs >= settings.bucketUploadInterval * 1_000;
  }

  /** Runs only on the controller. */
  async save(): Promise<void> {
    const { broker, clock } = this.#tier;
    const object = this.#catalogObject();
    const before = await this.#loadOwn(object);
    await this.#enableTiering();
    const [nowMs, startedMs, areGroupsDue] = [clock.nowMs(), clock.monotonicMs(), this.#areGroupsDue];
    const { groups, error } = areGroupsDue ? await this.#groups(before.groups) : { groups: before.groups, error: null };
    const { metadataOffset } = broker;
    const topics = this.entries.map(({ name, topicId, partitions, assignment, config, engine, growsTo }) => {
      const replicas = growsTo ?? assignment?.[0]?.length ?? null;
      const restored = this.#tier.topics.brokerConfigs.configForRestore(name, config);
      return { name, topicId, partitions, replicas, config: { ...restored, "storage.engine": engine } };
    });
    const after = { ...before, metadataOffset, topics, groups };
    if (JSON.stringify(after) !== JSON.stringify(before)) await object.store(after);
    // Coordinators load briefly after a startup or an election. The next check retries.
    if (error === "coordinator_loading") return;
    if (error !== null) throw new SentinelError(error, `Cannot fetch the offsets of all groups: ${error}`);
    this.#saved = { metadataOffset, groupsMs: areGroupsDue ? startedMs : this.#saved.groupsMs };
    if (areGroupsDue) broker.counters.bucketSavedMs = nowMs;
  }

  /** The ids of the topics whose objects are still needed, by this cluster or by a restore from the catalog. */
  async liveTopics(): Promise<ReadonlySet<string>> {
    const { topics } = await this.#loadOwn(this.#catalogObject());
    return new Set([...topics, ...this.entries].filter(isTiered).map(({ topicId }) => topicId));
  }

  #catalogObject(): VersionedObject<Catalog> {
    return new VersionedObject(this.#tier, CATALOG_KEY, CATALOG);
  }

  async #loadOwn(object: VersionedObject<Catalog>): Promise<Catalog> {
    const { clusterId, broker } = this.#tier;
    const catalog = await object.load();
    const bucketError = (detail: string) => new SentinelError("storage_error", `${object.name} ${detail}`);
    if (catalog === null) throw bucketError("is missing");
    if (catalog.clusterId !== clusterId) throw bucketError(`was taken over by cluster ${catalog.clusterId}`);
    if (catalog.metadataOffset > broker.metadataOffset) throw bucketError("is newer than this node's metadata");
    return catalog;
  }

  /** Enables tiering for topics created before it was configured. Any topic alteration sets `remote.storage.enable`. */
  async #enableTiering(): Promise<void> {
    const undecided = this.entries.filter(({ config }) => config[REMOTE_STORAGE] === undefined);
    for (const entry of undecided) {
      const conflict = tieredStorageConflict(entry);
      if (conflict === null) await this.#tier.topics.controller.alter(entry.name, {});
      else if (!this.#loggedExclusions.has(entry.topicId)) {
        this.#tier.log("warn", `Topic ${entry.name} is excluded from tiered storage: it has ${conflict}`);
      }
    }
    this.#loggedExclusions = new Set(undecided.map(({ topicId }) => topicId));
  }

  /** Collects committed offsets. A group whose coordinator is unavailable keeps its previously saved offsets. */
  async #groups(before: Catalog["groups"]): Promise<{ groups: Catalog["groups"]; error: ErrorCode | null }> {
    const { broker: { routed: { groups } }, topics } = this.#tier;
    const all = new Map(before.map(({ groupId, offsets }) => [groupId, offsets]));
    const listed = await groups.list();
    let failure = listed.error;
    for (const { groupId } of listed.groups) all.set(groupId, all.get(groupId) ?? []);
    const ids = [...all.keys()];
    await inParallel(ids.length, async (at) => {
      const { error, offsets } = await groups.fetchOffsets(ids[at]!, null);
      const saved = offsets.flatMap(({ topic, partition, committed }) => {
        const topicId = committed?.topicId ?? topics.get(topic)?.entry.topicId;
        if (committed === null || topicId === undefined) return [];
        return [{ topicId, partition, offset: committed.offset, metadata: committed.metadata }];
      });
      if (error === null) all.set(ids[at]!, saved);
      failure ??= error;
    });
    const kept = [...all].flatMap(([groupId, offsets]) => offsets.length === 0 ? [] : [{ groupId, offsets }]);
    return { groups: kept, error: failure };
  }
}

/**
 * Restore creates the catalog's topics and groups in the cluster that took over the bucket. No records are copied: each
 * local log starts where its manifest ends. Every step is idempotent, so an interrupted restore resumes at the next
 * startup.
 */

const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };

/** Runs only on the controller. */
async function restoreCatalog(tier: TieredStorage, { topics, groups }: Catalog): Promise<void> {
  // The bucket has no ACLs, and a client certificate needs no user. Deny access before any record becomes readable.
  await tier.broker.securityStore.enforceAcls();
  if (tier.settings.secretFile !== undefined) {
    tier.log("warn", "ACLs are not restored: users have no permissions until you create ACLs with sentinel acls add");
  }
  for (const [at, topic] of topics.entries()) {
    if (tier.topics.nameOf(topic.topicId) !== null) continue;
    await restoreTopic(tier, topic);
    const restored = `Restored topic ${topic.name} (${at + 1} of ${topics.length})`;
    if (isTiered(topic)) tier.log("info", restored);
    else tier.log("warn", `${restored} without records: it did not use tiered storage`);
  }
  await inParallel(groups.length, (at) => restoreGroup(tier, groups[at]!));
  tier.log("info", `Restored ${topics.length} topics and ${groups.length} groups from ${tier.bucket.name}`);
}

async function restoreTopic(tier: TieredStorage, topic: Catalog["topics"][number]): Promise<void> {
  const { name, topicId, partitions } = topic;
  const config = withGuaranteedMinIsr(topic.config);
  const firstOffsets: Offset[] = [];
  await inParallel(isTiered(topic) ? partitions : 0, async (partition) => {
    firstOffsets[partition] = await adoptManifest(tier, folderOf(topicId, partition));
  });
  const { nodes, down } = tier.broker.describeCluster();
  const others = [...nodes, ...down].filter(({ id }) => id !== tier.settings.nodeId);
  // With too few nodes, use the default replication factor, which grows as nodes join.
  const replicas = topic.replicas !== null && topic.replicas <= others.length + 1 ? topic.replicas : -1;
  try {
    await tier.topics.controller.restore(name, { partitions, config, replicas }, { topicId, firstOffsets });
  } catch (thrown) {
    // An earlier attempt created the topic, and this node had not applied that metadata record yet.
    const exists = thrown instanceof SentinelError && thrown.code === "topic_exists";
    if (!exists || tier.topics.nameOf(topicId) === null) throw thrown;
  }
}

/** Adopts a manifest, which fences the old cluster, and resets its leader epochs. Returns the remote log end offset. */
async function adoptManifest(tier: TieredStorage, folder: string): Promise<Offset> {
  const { clusterId } = tier;
  const object = new VersionedObject(tier, folder + MANIFEST_NAME, MANIFEST);
  const manifest = await object.load() ?? emptyManifest("", 0);
  if (manifest.clusterId === clusterId) return endOf(manifest);
  const end = await visibleEndOf(tier, folder, manifest);
  const segments = manifest.segments
    .filter((_, at, all) => (all[at - 1]?.endOffset ?? manifest.startOffset) < end)
    .map((segment) => ({ ...segment, endOffset: Math.min(segment.endOffset, end) }));
  await object.store({ ...manifest, segments, clusterId, epoch: 0, epochs: [{ epoch: 0, startOffset: 0 }] });
  return end;
}

/** Where the uploaded log ends without trailing Raft control batches. The restored log reuses their offsets. */
async function visibleEndOf(tier: TieredStorage, folder: string, manifest: Manifest): Promise<Offset> {
  const { segments, startOffset } = manifest;
  let end = endOf(manifest);
  for (; end > startOffset; end -= 1) {
    const at = segments.findIndex(({ endOffset }) => endOffset >= end);
    try {
      const [batch] = await tier.segments.withReader(folder, segments, at, (reader) => reader.read(end - 1, 1, end));
      if (batch?.isRaftControl !== true) break;
    } catch (thrown) {
      // One corrupt or missing segment must not prevent the restore. Fetches from that segment report it.
      if (isCorruption(thrown) || isPlatformError(thrown, "not_found")) break;
      throw thrown;
    }
  }
  return end;
}

/**
 * Clamps committed offsets to the restored log end. The group may have consumed records that were never uploaded, and
 * must not skip the new records that reuse those offsets.
 */
async function restoreGroup({ broker, topics }: TieredStorage, { groupId, offsets }: Catalog["groups"][number]) {
  const commits = offsets.flatMap(({ topicId, partition, offset, metadata }) => {
    const entry = topics.get(topics.nameOf(topicId) ?? "")?.entry;
    if (entry === undefined || partition >= entry.partitions) return [];
    const end = entry.firstOffsets?.[partition] ?? 0;
    return [{ topic: entry.name, partition, offset: Math.min(offset, end), leaderEpoch: -1, metadata }];
  });
  const { groups } = broker.routed;
  await groups.whenLoaded(groupId);
  const known = await groups.fetchOffsets(groupId, commits);
  const missing = commits.filter((_, at) => known.offsets[at]?.committed === null);
  const outcomes = missing.length === 0 ? [] : await groups.commitOffsets(groupId, NO_MEMBER, missing);
  const error = known.error ?? outcomes.find(({ error }) => error !== null)?.error;
  if (error) throw new SentinelError(error, `Cannot restore the offsets of group ${groupId}: ${error}`);
}
