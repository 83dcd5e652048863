/**
 * Maintains the catalog. Every node verifies who owns the bucket, and the controller saves the metadata and runs a
 * restore.
 */
import { inParallel } from "../base/async.ts";
import { isPlatformError, SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import { decodeBase64, encodeBase64 } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { isInternalTopic, isRestorable, OFFSETS_TOPIC } from "../metadata/internal_topics.ts";
import type { MetadataRecord } from "../metadata/metadata_log.ts";
import { hasBackup, isTiered, REMOTE_STORAGE, withGuaranteedMinIsr } from "../metadata/topic_config.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import { isCorruption } from "../storage/corruption.ts";
import type { BucketCipher } from "./bucket_cipher.ts";
import { adoptBackup } from "./log_backup.ts";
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
import { rewriteGroups } from "./restore_groups.ts";
import type { TieredStorage } from "./tiered_storage.ts";

type CatalogTopic = Catalog["topics"][number];

export class CatalogSync {
  /** A restore was requested or is in progress, and this node has not yet seen it complete. */
  isRestoring: boolean;
  /** Whether this node may take the bucket over from another cluster. */
  mayRestore = false;
  /** The catalog reflects the metadata log below this offset, as saved by this node. */
  savedOffset: Offset = -1;
  readonly #tier: TieredStorage;
  /** The plaintext of `Catalog.metadata` as this node last saved it. The ciphertext differs each time. */
  #saved: { readonly text: string; readonly metadata: string } | null = null;
  #hasLegacyGroups = false;

  constructor(tier: TieredStorage) {
    this.#tier = tier;
    this.isRestoring = tier.settings.restore;
  }

  get entries(): TopicEntry[] {
    return [...this.#tier.topics.values()].map(({ entry }) => entry).filter(({ name }) => isRestorable(name));
  }

  /**
   * Claims the bucket for this cluster. Returns false if the claim or a restore is not complete yet, and the caller
   * must retry. Fails with `invalid_config` if this is the wrong bucket.
   */
  async claim(): Promise<boolean> {
    const tier = this.#tier;
    const { clusterId, settings, bucket, ownership } = tier;
    const bucketError = (detail: string) => new SentinelError("invalid_config", `${bucket.name} ${detail}`);
    const object = this.#catalogObject();
    // Read the topics before the catalog. In between, another node may claim the bucket and create topics.
    const entries = this.entries.filter(({ name }) => !isInternalTopic(name));
    let catalog = await object.load();
    if (catalog === null) {
      if (settings.restore) throw bucketError(`has no ${CATALOG_KEY}: there is nothing to restore`);
      const tiered = entries.find(isTiered);
      if (tiered !== undefined && !settings.bucketReinitialize) {
        throw bucketError(
          `is empty, but topic ${tiered.name} uses tiered storage. If its bucket is lost, add --bucket-reinitialize`,
        );
      }
      catalog = { clusterId, isRestoring: false, metadataOffset: 0, topics: [], groups: [] };
      if (!await object.swap(catalog)) return false;
    }
    if (catalog.clusterId !== clusterId) {
      // An earlier attempt may have replaced the owner already.
      if (!await ownership.takeOver(false)) {
        const owner = `belongs to cluster ${catalog.clusterId}, but this is cluster ${clusterId}`;
        if (!this.mayRestore) {
          throw bucketError(`${owner}. Use another prefix, or sentinel restore if that cluster is lost`);
        }
        if (entries.length > 0) throw bucketError(`${owner}, which has topics. Restore into an empty data directory`);
        // With the wrong secret, fail before the old cluster is displaced.
        metadataToRestore(tier, catalog);
      }
      this.isRestoring = true;
      catalog = { ...catalog, clusterId, isRestoring: true, metadataOffset: 0 };
      if (!tier.isController || !await ownership.takeOver(true) || !await object.swap(catalog)) return false;
    }
    const { displacedLeaseMs } = await ownership.confirm(catalog.isRestoring);
    tier.watchOwner();
    this.isRestoring = catalog.isRestoring;
    if (catalog.isRestoring && tier.isController) {
      await tier.waitForLease(displacedLeaseMs);
      await restoreCatalog(tier, catalog);
      await object.swap({ ...catalog, isRestoring: false, metadataOffset: tier.broker.metadataOffset });
    }
    return !catalog.isRestoring;
  }

  /** The catalog is saved whenever the metadata changes. */
  get isDue(): boolean {
    const { broker } = this.#tier;
    return broker.metadataOffset !== this.savedOffset || (this.#hasLegacyGroups && broker.counters.bucketSavedMs > 0);
  }

  /** Runs only on the controller. */
  async save(): Promise<void> {
    const { broker, cipher } = this.#tier;
    const object = this.#catalogObject();
    const before = await this.#loadOwn(object);
    await this.#enableTiering();
    const { metadataOffset } = broker;
    const topics = this.entries.map((entry): CatalogTopic => {
      const { name, topicId, partitions, assignment, engine, growsTo, owner } = entry;
      const replicas = growsTo ?? assignment?.[0]?.length ?? null;
      const inherited = this.#tier.topics.brokerConfigs.configForRestore(name, entry.config);
      const optional = { ...owner !== undefined && { owner }, ...hasBackup(entry) && { hasBackup: true as const } };
      return { name, topicId, partitions, replicas, config: { ...inherited, "storage.engine": engine }, ...optional };
    });
    const text = JSON.stringify(broker.portableMetadata());
    const metadata = this.#saved?.text === text
      ? this.#saved.metadata
      : encodeBase64(cipher.encrypt(new TextEncoder().encode(text), CATALOG_KEY));
    const groups = broker.counters.bucketSavedMs > 0 ? [] : before.groups;
    await object.store({ ...before, metadataOffset, topics, metadata, groups });
    this.#saved = { text, metadata };
    this.#hasLegacyGroups = groups.length > 0;
    this.savedOffset = metadataOffset;
  }

  /** The folders (`topics/<id>` and `backups/<id>`) that this cluster, or a restore from the catalog, still needs. */
  async liveFolders(): Promise<ReadonlySet<string>> {
    const { topics } = await this.#loadOwn(this.#catalogObject());
    const backedUp = [...topics.filter((topic) => topic.hasBackup), ...this.entries.filter(hasBackup)];
    return new Set([
      ...[...topics, ...this.entries].filter(isTiered).map(({ topicId }) => `topics/${topicId}`),
      ...backedUp.map(({ topicId }) => `backups/${topicId}`),
    ]);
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
    const undecided = this.entries.filter((entry) => entry.config[REMOTE_STORAGE] === undefined && !hasBackup(entry));
    for (const { name } of undecided) await this.#tier.topics.controller.alter(name, {});
  }
}

/** Returns null if the catalog has no metadata. Fails with `invalid_config` if it was encrypted with another secret. */
export function decryptMetadata(bucket: ObjectStore, cipher: BucketCipher, catalog: Catalog): MetadataRecord[] | null {
  if (catalog.metadata === undefined) return null;
  const bytes = cipher.decrypt(decodeBase64(catalog.metadata) ?? new Uint8Array(), CATALOG_KEY);
  if (bytes !== null) return JSON.parse(decodeUtf8(bytes)!);
  const detail = `The users and ACLs in ${bucket.name} are encrypted with another secret. Use the --secret-file of ` +
    "the cluster that wrote them, or restore without them by adding --bucket-discard-credentials";
  throw new SentinelError("invalid_config", detail);
}

function metadataToRestore({ bucket, cipher, settings }: TieredStorage, catalog: Catalog): MetadataRecord[] | null {
  return settings.bucketDiscardCredentials ? null : decryptMetadata(bucket, cipher, catalog);
}

/**
 * Restore creates the catalog's metadata and topics in the cluster that took over the bucket. A tiered log starts where
 * its manifest ends, and the replicas of other logs copy their backup. Every step is idempotent, so an interrupted
 * restore resumes at the next startup.
 */

const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };

/** Runs only on the controller. */
async function restoreCatalog(tier: TieredStorage, catalog: Catalog): Promise<void> {
  // Access control comes first, before any record becomes readable.
  const records = metadataToRestore(tier, catalog);
  if (records !== null) await tier.broker.importMetadata(records);
  else {
    // A client certificate needs no user, and would have full access without ACLs.
    await tier.broker.securityStore.enforceAcls();
    if (tier.settings.secretFile !== undefined) {
      tier.log("warn", "ACLs are not restored: users have no permissions until you create ACLs with sentinel acls add");
    }
  }
  // Coordinators discard the state of topics that they do not know, so their own topics come last.
  const rank = ({ name }: CatalogTopic): number => name === OFFSETS_TOPIC ? 2 : isInternalTopic(name) ? 1 : 0;
  const topics = [0, 1, 2].flatMap((each) => catalog.topics.filter((topic) => rank(topic) === each));
  const ends = new Map<string, readonly Offset[]>();
  for (const [at, topic] of topics.entries()) {
    const endOffsets = await adoptTopic(tier, topic, ends);
    ends.set(topic.name, endOffsets);
    if (tier.topics.nameOf(topic.topicId) !== null) continue;
    await restoreTopic(tier, topic, endOffsets);
    const restored = `Restored topic ${topic.name} (${at + 1} of ${topics.length})`;
    if (isTiered(topic) || topic.hasBackup) tier.log("info", restored);
    else tier.log("warn", `${restored} without records: it was excluded from the backup`);
  }
  await inParallel(catalog.groups.length, (at) => restoreGroup(tier, catalog.groups[at]!));
  tier.log("info", `Restored ${topics.length} topics from ${tier.bucket.name}`);
}

/** Returns the end offset of each restored partition. `ends` has those of the topics that were adopted before. */
async function adoptTopic(
  tier: TieredStorage,
  topic: CatalogTopic,
  ends: ReadonlyMap<string, readonly Offset[]>,
): Promise<Offset[]> {
  const { name, topicId, partitions } = topic;
  const endOf = (of: string, partition: number) => ends.get(of)?.[partition];
  const rewrite = name === OFFSETS_TOPIC ? rewriteGroups(tier.platform.compression, endOf) : null;
  const endOffsets = new Array<Offset>(partitions).fill(0);
  await inParallel(partitions, async (partition) => {
    if (isTiered(topic)) endOffsets[partition] = await adoptManifest(tier, folderOf(topicId, partition));
    else if (topic.hasBackup) endOffsets[partition] = await adoptBackup(tier, topicId, partition, rewrite);
  });
  return endOffsets;
}

async function restoreTopic(tier: TieredStorage, topic: CatalogTopic, endOffsets: readonly Offset[]): Promise<void> {
  const { name, topicId, partitions, owner } = topic;
  const { controller } = tier.topics;
  const config = withGuaranteedMinIsr(topic.config);
  const { nodes, down } = tier.broker.describeCluster();
  const others = [...nodes, ...down].filter(({ id }) => id !== tier.settings.nodeId);
  // With too few nodes, use the default replication factor, which grows as nodes join.
  const replicas = topic.replicas !== null && topic.replicas <= others.length + 1 ? topic.replicas : -1;
  const preserved = {
    topicId,
    ...owner !== undefined && { owner },
    ...isTiered(topic) && { firstOffsets: endOffsets },
    ...topic.hasBackup && { restoredBy: tier.clusterId },
  };
  // Each new controller creates an empty offsets topic, unless there is one.
  const empty = isInternalTopic(name) ? tier.topics.get(name)?.entry.topicId : undefined;
  if (empty !== undefined && empty !== topicId) await controller.delete(name, empty);
  try {
    await controller.restore(name, { partitions, config, replicas }, preserved);
  } catch (thrown) {
    if (!(thrown instanceof SentinelError && thrown.code === "topic_exists")) throw thrown;
    // An earlier attempt created the topic, and this node had not applied that metadata record yet.
    if (tier.topics.nameOf(topicId) !== null) return;
    throw isInternalTopic(name) ? new SentinelError("not_leader", `${name} was created during its restore`) : thrown;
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
 * Restores the offsets in a catalog of version 0.2, clamped to the restored log end as in `restore_groups.ts`.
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
