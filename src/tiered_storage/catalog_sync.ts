/** The catalog: each node looks whose bucket it is, and the controller keeps topics and groups' offsets there. */
import { inParallel } from "../base/async.ts";
import { type ErrorCode, isPlatformError, SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import { isInternalTopic } from "../metadata/internal_topics.ts";
import { bucketObstacle, isInBucket, REMOTE_STORAGE } from "../metadata/topic_config.ts";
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
  /** A restore was seen to be under way, or was asked for, and is not seen to be over. */
  isRestoring: boolean;
  readonly #tier: TieredStorage;
  /** Ids of the topics of which the log has said that they stay outside. */
  #told = new Set<string>();
  #saved = { metadataOffset: -1, groupsMs: -Infinity };

  constructor(tier: TieredStorage) {
    this.#tier = tier;
    this.isRestoring = tier.settings.restore;
  }

  get entries(): TopicEntry[] {
    return [...this.#tier.topics.values()].map(({ entry }) => entry).filter(({ name }) => !isInternalTopic(name));
  }

  /**
   * Makes the bucket this cluster's. False: another node is at it, ask again. Fails with `invalid_config` when it is the
   * wrong bucket.
   */
  async claim(): Promise<boolean> {
    const tier = this.#tier;
    const { clusterId, settings, bucket } = tier;
    const refusal = (detail: string) => new SentinelError("invalid_config", `${bucket.name} ${detail}`);
    const document = this.#document();
    // Before the catalog is read: afterwards another node may have claimed the bucket and made topics.
    const { entries } = this;
    let catalog = await document.load();
    if (catalog === null) {
      if (settings.restore) throw refusal(`has no ${CATALOG_KEY}: there is nothing to restore`);
      const needy = entries.find(isInBucket);
      if (needy !== undefined && !settings.bucketReinitialize) {
        throw refusal(
          `is empty, and ${needy.name} has its past in a bucket. If that one is lost, add --bucket-reinitialize`,
        );
      }
      return await document.swap({ clusterId, isRestoring: false, metadataOffset: 0, topics: [], groups: [] });
    }
    if (catalog.clusterId !== clusterId) {
      const owner = `belongs to the cluster ${catalog.clusterId}, and this is ${clusterId}`;
      if (!settings.restore) throw refusal(`${owner}. Use another prefix, or sentinel restore if that cluster is lost`);
      if (entries.length > 0) throw refusal(`${owner}, which has topics. Restore into an empty data directory`);
      catalog = { ...catalog, clusterId, isRestoring: true, metadataOffset: 0 };
      if (!tier.isController || !await document.swap(catalog)) return false;
    }
    this.isRestoring = catalog.isRestoring;
    if (catalog.isRestoring && tier.isController) {
      await restoreCatalog(tier, catalog);
      await document.swap({ ...catalog, isRestoring: false, metadataOffset: tier.broker.metadataOffset });
    }
    return !catalog.isRestoring;
  }

  /** Topics are saved when they have changed, offsets once in each interval. */
  get isDue(): boolean {
    return this.#tier.broker.metadataOffset !== this.#saved.metadataOffset || this.#areGroupsDue;
  }

  get #areGroupsDue(): boolean {
    const { clock, settings } = this.#tier;
    return clock.monotonicMs() - this.#saved.groupsMs >= settings.bucketUploadInterval * 1_000;
  }

  /** On the controller. */
  async save(): Promise<void> {
    const { broker, clock } = this.#tier;
    const document = this.#document();
    const before = await this.#loadOwn(document);
    await this.#bringTopicsIn();
    const [nowMs, begunMs, areGroupsDue] = [clock.nowMs(), clock.monotonicMs(), this.#areGroupsDue];
    const { groups, error } = areGroupsDue ? await this.#groups(before.groups) : { groups: before.groups, error: null };
    const { metadataOffset } = broker;
    const topics = this.entries.map(({ name, topicId, partitions, assignment, config, engine, growsTo }) => {
      const replicas = growsTo ?? assignment?.[0]?.length ?? null;
      const restored = this.#tier.topics.brokerConfigs.configForRestore(name, config);
      return { name, topicId, partitions, replicas, config: { ...restored, "storage.engine": engine } };
    });
    const after = { ...before, metadataOffset, topics, groups };
    if (JSON.stringify(after) !== JSON.stringify(before)) await document.store(after);
    // After a start or an election that takes a moment: the next look asks again.
    if (error === "coordinator_loading") return;
    if (error !== null) throw new SentinelError(error, `Not all groups can be asked: ${error}`);
    this.#saved = { metadataOffset, groupsMs: areGroupsDue ? begunMs : this.#saved.groupsMs };
    if (areGroupsDue) broker.counters.bucketSavedMs = nowMs;
  }

  /** The ids of the topics that need their objects: here, or after a restore. */
  async liveTopics(): Promise<ReadonlySet<string>> {
    const { topics } = await this.#loadOwn(this.#document());
    return new Set([...topics, ...this.entries].filter(isInBucket).map(({ topicId }) => topicId));
  }

  #document(): VersionedObject<Catalog> {
    return new VersionedObject(this.#tier, CATALOG_KEY, CATALOG);
  }

  async #loadOwn(document: VersionedObject<Catalog>): Promise<Catalog> {
    const { clusterId, broker } = this.#tier;
    const catalog = await document.load();
    const refusal = (detail: string) => new SentinelError("storage_error", `${document.name} ${detail}`);
    if (catalog === null) throw refusal("is gone");
    if (catalog.clusterId !== clusterId) throw refusal(`was taken over by the cluster ${catalog.clusterId}`);
    if (catalog.metadataOffset > broker.metadataOffset) throw refusal("is newer than this node's metadata");
    return catalog;
  }

  /** For those that are older than the bucket: any change of a topic sets `remote.storage.enable`. */
  async #bringTopicsIn(): Promise<void> {
    const undecided = this.entries.filter(({ config }) => config[REMOTE_STORAGE] === undefined);
    for (const entry of undecided) {
      const obstacle = bucketObstacle(entry);
      if (obstacle === null) await this.#tier.topics.controller.alter(entry.name, {});
      else if (!this.#told.has(entry.topicId)) {
        this.#tier.log("warn", `The records of ${entry.name} are not in the bucket: it has ${obstacle}`);
      }
    }
    this.#told = new Set(undecided.map(({ topicId }) => topicId));
  }

  /** A group whose coordinator does not answer stays as it was. */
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
 * Makes the topics and groups of a catalog in the cluster that has taken it over. No record is copied: each log begins on
 * the disk where its manifest ends. Every step can be done again, so a restore that was killed goes on at the next start.
 */

const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };

/** On the controller. */
async function restoreCatalog(tier: TieredStorage, { topics, groups }: Catalog): Promise<void> {
  for (const [at, topic] of topics.entries()) {
    if (tier.topics.nameOf(topic.topicId) !== null) continue;
    await restoreTopic(tier, topic);
    const restored = `Restored topic ${topic.name} (${at + 1} of ${topics.length})`;
    if (isInBucket(topic)) tier.log("info", restored);
    else tier.log("warn", `${restored} without records: they were not in the bucket`);
  }
  await inParallel(groups.length, (at) => restoreGroup(tier, groups[at]!));
  tier.log("info", `Restored ${topics.length} topics and ${groups.length} groups from ${tier.bucket.name}`);
}

async function restoreTopic(tier: TieredStorage, topic: Catalog["topics"][number]): Promise<void> {
  const { name, topicId, partitions, config } = topic;
  const firstOffsets: Offset[] = [];
  await inParallel(isInBucket(topic) ? partitions : 0, async (partition) => {
    firstOffsets[partition] = await takeOver(tier, folderOf(topicId, partition));
  });
  const { nodes, down } = tier.broker.describeCluster();
  const others = [...nodes, ...down].filter(({ id }) => id !== tier.settings.nodeId);
  // With too few nodes: as a topic that says no number, and gets more replicas when more nodes come.
  const replicas = topic.replicas !== null && topic.replicas <= others.length + 1 ? topic.replicas : -1;
  try {
    await tier.topics.controller.restore(name, { partitions, config, replicas }, { topicId, firstOffsets });
  } catch (thrown) {
    // An earlier attempt created the topic, and this node had not applied that metadata record yet.
    const exists = thrown instanceof SentinelError && thrown.code === "topic_exists";
    if (!exists || tier.topics.nameOf(topicId) === null) throw thrown;
  }
}

/** From now on the old cluster can add nothing. Epochs begin anew. Returns where the past ends. */
async function takeOver(tier: TieredStorage, folder: string): Promise<Offset> {
  const { clusterId } = tier;
  const document = new VersionedObject(tier, folder + MANIFEST_NAME, MANIFEST);
  const manifest = await document.load() ?? emptyManifest("", 0);
  if (manifest.clusterId === clusterId) return endOf(manifest);
  const end = await visibleEndOf(tier, folder, manifest);
  const segments = manifest.segments
    .filter((_, at, all) => (all[at - 1]?.endOffset ?? manifest.startOffset) < end)
    .map((segment) => ({ ...segment, endOffset: Math.min(segment.endOffset, end) }));
  await document.store({ ...manifest, segments, clusterId, epoch: 0, epochs: [{ epoch: 0, startOffset: 0 }] });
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

/** A group may have read more than was uploaded. Those offsets will be given to new records, which it must not skip. */
async function restoreGroup({ broker, topics }: TieredStorage, { groupId, offsets }: Catalog["groups"][number]) {
  const positions = offsets.flatMap(({ topicId, partition, offset, metadata }) => {
    const entry = topics.get(topics.nameOf(topicId) ?? "")?.entry;
    if (entry === undefined || partition >= entry.partitions) return [];
    const end = entry.firstOffsets?.[partition] ?? 0;
    return [{ topic: entry.name, partition, offset: Math.min(offset, end), leaderEpoch: -1, metadata }];
  });
  const { groups } = broker.routed;
  await groups.whenLoaded(groupId);
  const known = await groups.fetchOffsets(groupId, positions);
  const missing = positions.filter((_, at) => known.offsets[at]?.committed === null);
  const outcomes = missing.length === 0 ? [] : await groups.commitOffsets(groupId, NO_MEMBER, missing);
  const error = known.error ?? outcomes.find(({ error }) => error !== null)?.error;
  if (error) throw new SentinelError(error, `The offsets of the group ${groupId} are not stored: ${error}`);
}
