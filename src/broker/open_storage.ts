/**
 * What a broker stands on, opened from a data directory: the metadata log, the node's tree, and the topics with all their
 * partitions.
 */
import { SentinelError } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import { METADATA_LOG_SETTINGS, MetadataLog } from "../cluster/metadata_log.ts";
import { NodeTree } from "../cluster/node_tree.ts";
import { METADATA_TOPIC, METADATA_TOPIC_ID, PartitionStore } from "../cluster/partition_store.ts";
import type { Platform } from "../platform/platform.ts";
import { storeIdentity } from "../storage/data_directory.ts";
import type { DataDirectory } from "../storage/data_directory.ts";
import { Access } from "./access/access.ts";
import { ClusterNodes } from "./placement/cluster_nodes.ts";
import { ProducerIds } from "./produce/producer_ids.ts";
import { Topics } from "./topics/topics.ts";
import type { OpenReport } from "./topics/topics.ts";
import type { BrokerHooks } from "./types.ts";

export interface OpenStorage {
  readonly topics: Topics;
  readonly metadata: MetadataLog;
  readonly producerIds: ProducerIds;
  readonly access: Access;
  /** Null: the broker is alone. */
  readonly nodes: ClusterNodes | null;
  /** Closed by the broker, behind everything that uses it. */
  readonly tree: NodeTree;
  readonly report: OpenReport;
}

/** Recovers every partition. A failure leaves nothing open. */
export async function openStorage(
  { disk, clock, random }: Platform,
  settings: Settings,
  directory: DataDirectory,
  member: ClusterMember | null,
  { onError, onFirstAcl, ruleOf }: BrokerHooks,
): Promise<OpenStorage> {
  const { data: path, flushIntervalMs, partitions: partitionsDefault, durability, segmentBytesMin } = settings;
  const { directoryId } = directory;
  const told = onError === undefined ? {} : { onError };
  const tree = new NodeTree({ disk, clock, path, directoryId, memtableBytes: settings.treeMemtableBytes, ...told });
  const replicated = ruleOf === undefined ? { member } : { member, ruleOf };
  const store = new PartitionStore({ node: settings.nodeId, disk, clock, path, flushIntervalMs, tree, ...replicated });
  try {
    await tree.openExisting();
    const log = await store.openMetadataLog(directory.isNew, { durability: "fsync", log: METADATA_LOG_SETTINGS });
    if (directory.isNew) await storeIdentity(disk, path, directory);
    const metadata = new MetadataLog(log, clock);
    const producerIds = new ProducerIds(metadata, clock.nowMs());
    const access = new Access({
      metadata,
      clock,
      random,
      asks: settings.secretFile !== undefined,
      ...(onFirstAcl === undefined ? {} : { onFirstAcl }),
    });
    const configDefaults = { durability, engine: settings.storageEngine, segmentBytesMin };
    const nodes = member === null ? null : new ClusterNodes({ member, metadata });
    const parts = { store, metadata, producerIds, access, nodes, member, clock, random };
    const topics = new Topics({ ...parts, partitionsDefault, configDefaults });
    return { topics, metadata, producerIds, access, nodes, tree, report: await openTopics(topics) };
  } catch (thrown) {
    await tree.close();
    throw thrown;
  }
}

/** For whoever has opened it without a broker. */
export async function closeStorage({ topics, tree }: OpenStorage): Promise<void> {
  try {
    await topics.close(new SentinelError("shutting_down", "The data directory is closed"));
  } finally {
    await tree.close();
  }
}

/**
 * Makes the logs of a broker that has stood alone the only replicas of their partitions. The identity is written last:
 * after a crash before that, the directory is still that of a broker that stands alone.
 */
export async function becomeFirstNode(
  platform: Platform,
  settings: Settings,
  directory: DataDirectory,
  member: ClusterMember,
): Promise<void> {
  const alone = await openStorage(platform, settings, directory, null, {});
  const entries = [...alone.topics.values()].map(({ entry }) => entry);
  await closeStorage(alone);
  const logs = [{ name: METADATA_TOPIC, topicId: METADATA_TOPIC_ID, partitions: 1 }, ...entries];
  const made = logs.flatMap(({ name: topic, topicId, partitions }) =>
    Array.from({ length: partitions }, (_, partition) => ({ topic, topicId, partition, nodes: [member.node] }))
  );
  await member.noteMade(made, alone.metadata.appliedOffset);
  await storeIdentity(platform.disk, settings.data, directory);
}

/** A start that fails leaves no descriptor open: the caller may try again in this process. */
async function openTopics(topics: Topics): Promise<OpenReport> {
  try {
    return await topics.open();
  } catch (thrown) {
    await topics.close(new SentinelError("shutting_down", "The broker could not start")).catch(() => {});
    throw thrown;
  }
}
