/**
 * The consumer protocol: what members of a group of protocol type `consumer` say to each other through the broker. To the
 * broker it is opaque but for three uses: which topics a group reads (their positions do not expire), who has which
 * partition (for people), and members that speak native frames.
 */
import type { PartitionId } from "../../base/ids.ts";
import { ByteReader } from "../../bytes/byte_reader.ts";
import { consumerProtocolAssignment, consumerProtocolSubscription } from "../../schema/internal/consumer_protocol.ts";
import { isSchemaError } from "../../schema/message_schema.ts";
import type { TopicPartition } from "./types.ts";

export const CONSUMER_PROTOCOL_TYPE = "consumer";

const VERSION_BYTES = 2;
/** Every reader knows it, and later versions only add fields behind. */
const WRITTEN_VERSION = 0;
/**
 * Like Kafka, read only the fields of version 0, whatever version is declared. Some clients (@platformatic/kafka)
 * declare a later version without sending its fields.
 */
const READ_VERSION = 0;

/** The topics of a subscription, or null when it cannot be read. */
export function readSubscription(metadata: Uint8Array): readonly string[] | null {
  if (!hasVersion(metadata)) return null;
  const read = consumerProtocolSubscription.decode(metadata.subarray(VERSION_BYTES), READ_VERSION);
  return isSchemaError(read) ? null : read.topics;
}

export function writeSubscription(topics: readonly string[]): Uint8Array {
  return consumerProtocolSubscription.encodeVersioned({ topics: [...topics] }, WRITTEN_VERSION);
}

/** The partitions of an assignment, or null when it cannot be read. No bytes at all assign nothing. */
export function readAssignment(assignment: Uint8Array): readonly TopicPartition[] | null {
  if (assignment.length === 0) return [];
  if (!hasVersion(assignment)) return null;
  const read = consumerProtocolAssignment.decode(assignment.subarray(VERSION_BYTES), READ_VERSION);
  if (isSchemaError(read)) return null;
  return read.assignedPartitions.flatMap(({ topic, partitions }) =>
    partitions.map((partition) => ({ topic, partition }))
  );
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
