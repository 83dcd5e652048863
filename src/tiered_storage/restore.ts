/**
 * Makes the topics and groups of a catalog in the cluster that has taken it over. No record is copied: each log begins on
 * the disk where its manifest ends. Every step can be done again, so a restore that was killed goes on at the next start.
 */
import { isPlatformError, SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import { isInBucket } from "../metadata/remote_storage.ts";
import { isCorruption } from "../storage/corruption.ts";
import { inParallel } from "../base/in_parallel.ts";
import type { BucketTier } from "./tiered_storage.ts";
import { BucketDocument, type Catalog, emptyManifest, endOf, folderOf, MANIFEST, MANIFEST_NAME } from "./manifests.ts";
import type { Manifest } from "./manifests.ts";

const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };

/** On the controller. */
export async function restoreCatalog(tier: BucketTier, { topics, groups }: Catalog): Promise<void> {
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

async function restoreTopic(tier: BucketTier, topic: Catalog["topics"][number]): Promise<void> {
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
async function takeOver(tier: BucketTier, folder: string): Promise<Offset> {
  const { clusterId } = tier;
  const document = new BucketDocument(tier, folder + MANIFEST_NAME, MANIFEST);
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
async function visibleEndOf(tier: BucketTier, folder: string, manifest: Manifest): Promise<Offset> {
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
async function restoreGroup({ broker, topics }: BucketTier, { groupId, offsets }: Catalog["groups"][number]) {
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
