/**
 * The consumer protocol: the subscriptions and assignments that members of a `consumer` group exchange through the
 * broker. The broker treats them as opaque, except to find the subscribed topics (whose offsets do not expire), to
 * describe assignments, and to serve native members and the classic members of a consumer group (KIP-848).
 */
import type { PartitionId } from "../../base/ids.ts";
import { ByteReader } from "../../bytes/byte_reader.ts";
import { consumerProtocolAssignment, consumerProtocolSubscription } from "../../schema/internal/consumer_protocol.ts";
import { isSchemaError } from "../../schema/message_schema.ts";
import type { TopicPartition } from "./types.ts";

export const CONSUMER_PROTOCOL_TYPE = "consumer";

const VERSION_BYTES = 2;
/** Every client can read version 0, and later versions only append fields. */
const WRITTEN_VERSION = 0;
/**
 * Like Kafka, read only the fields of version 0, whatever version is declared. Some clients (@platformatic/kafka)
 * declare a later version without sending its fields.
 */
const READ_VERSION = 0;
/** The first version in which a subscription lists the partitions that its member owns (KIP-429). */
const OWNED_PARTITIONS_VERSION = 1;

/** Returns the topics of a subscription, or null if it is malformed. */
export function readSubscription(metadata: Uint8Array): readonly string[] | null {
  if (!hasVersion(metadata)) return null;
  const read = consumerProtocolSubscription.decode(metadata.subarray(VERSION_BYTES), READ_VERSION);
  return isSchemaError(read) ? null : read.topics;
}

/** Returns the partitions that a member kept while rejoining. There are none with the eager protocol. */
export function readOwnedPartitions(metadata: Uint8Array): readonly TopicPartition[] {
  if (new ByteReader(metadata).int16() < OWNED_PARTITIONS_VERSION) return [];
  const read = consumerProtocolSubscription.decode(metadata.subarray(VERSION_BYTES), OWNED_PARTITIONS_VERSION);
  if (isSchemaError(read)) return [];
  return read.ownedPartitions.flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition })));
}

export function writeSubscription(topics: readonly string[]): Uint8Array {
  return consumerProtocolSubscription.encodeVersioned({ topics: [...topics] }, WRITTEN_VERSION);
}

/** Returns the partitions of an assignment, or null if it is malformed. An empty buffer is an empty assignment. */
export function readAssignment(assignment: Uint8Array): readonly TopicPartition[] | null {
  if (assignment.length === 0) return [];
  if (!hasVersion(assignment)) return null;
  const read = consumerProtocolAssignment.decode(assignment.subarray(VERSION_BYTES), READ_VERSION);
  if (isSchemaError(read)) return null;
  return read.assignedPartitions.flatMap(({ topic, partitions }) =>
    partitions.map((partition) => ({ topic, partition }))
  );
}

/** Whether an assignment carries data from a custom assignor, such as the task assignment of Kafka Streams. */
export function hasUserData(assignment: Uint8Array): boolean {
  if (!hasVersion(assignment)) return false;
  const read = consumerProtocolAssignment.decode(assignment.subarray(VERSION_BYTES), READ_VERSION);
  return !isSchemaError(read) && read.userData !== null && read.userData.length > 0;
}

export function writeAssignment(partitions: readonly TopicPartition[]): Uint8Array {
  const byTopic = new Map<string, PartitionId[]>();
  for (const { topic, partition } of partitions) {
    const listed = byTopic.get(topic);
    if (listed === undefined) byTopic.set(topic, [partition]);
    else listed.push(partition);
  }
  const assignedPartitions = [...byTopic].map(([topic, indexes]) => ({ topic, partitions: indexes }));
  return consumerProtocolAssignment.encodeVersioned({ assignedPartitions }, WRITTEN_VERSION);
}

function hasVersion(bytes: Uint8Array): boolean {
  const reader = new ByteReader(bytes);
  return reader.int16() >= 0 && reader.error === null;
}
