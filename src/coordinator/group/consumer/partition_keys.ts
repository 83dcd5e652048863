/** Identifies partitions by topic id, so that a recreated topic is not mistaken for the deleted one. */
import type { PartitionId } from "../../../base/ids.ts";
import type { TopicPartition } from "../types.ts";
import type { NamedTopicPartitions, PartitionKey, TopicCatalog, TopicIdPartitions } from "./types.ts";

export function partitionKey(topicId: string, partition: PartitionId): PartitionKey {
  return `${topicId}:${partition}`;
}

export function topicIdOf(key: PartitionKey): string {
  return key.slice(0, key.lastIndexOf(":"));
}

export function partitionOf(key: PartitionKey): PartitionId {
  return Number(key.slice(key.lastIndexOf(":") + 1));
}

export function keysOf(topics: readonly TopicIdPartitions[]): Set<PartitionKey> {
  return new Set(topics.flatMap(({ topicId, partitions }) => partitions.map((each) => partitionKey(topicId, each))));
}

/** Omits the partitions that do not exist. */
export function keysByName(partitions: readonly TopicPartition[], catalog: TopicCatalog): Set<PartitionKey> {
  const keys = new Set<PartitionKey>();
  for (const { topic, partition } of partitions) {
    const known = catalog.get(topic);
    if (known !== undefined && partition >= 0 && partition < known.partitions) {
      keys.add(partitionKey(known.topicId, partition));
    }
  }
  return keys;
}

/** Groups partitions by topic, in ascending order within each topic. */
export function byTopicId(keys: Iterable<PartitionKey>): TopicIdPartitions[] {
  return [...Map.groupBy(keys, topicIdOf)].map(([topicId, ofTopic]) => ({
    topicId,
    partitions: ofTopic.map(partitionOf).sort((left, right) => left - right),
  }));
}

/** Like `byTopicId`, but adds the names and omits deleted topics. */
export function byTopicName(keys: Iterable<PartitionKey>, catalog: TopicCatalog): NamedTopicPartitions[] {
  return byTopicId(keys).flatMap((each) => {
    const topic = catalog.nameOf(each.topicId);
    return topic === null ? [] : { ...each, topic };
  });
}

export function topicPartitionsOf(topics: readonly NamedTopicPartitions[]): TopicPartition[] {
  return topics.flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition })));
}
