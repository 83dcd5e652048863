/**
 * Encodes the records of consumer groups in Kafka's format. Kafka also stores partition metadata, target assignments and
 * resolved patterns (key types 4, 6, 7 and 16). Sentinel computes these when it loads a group, and ignores such records.
 */
import type { TimestampMs } from "../../../base/ids.ts";
import {
  consumerGroupMetadataKey,
  consumerGroupMetadataValue,
  memberAssignmentKey,
  memberAssignmentValue,
  memberMetadataKey,
  memberMetadataValue,
} from "../../../schema/internal/consumer_group.ts";
import { isSchemaError, type MessageValue } from "../../../schema/message_schema.ts";
import { byTopicId, partitionKey } from "./partition_keys.ts";
import type { AssignedPartitions, ConsumerRecord, MemberAssignment, MemberMetadata } from "./types.ts";

const GROUP_KEY = 3;
const MEMBER_KEY = 5;
const ASSIGNMENT_KEY = 8;
export const CONSUMER_KEYS: readonly number[] = [GROUP_KEY, MEMBER_KEY, ASSIGNMENT_KEY];
const VERSION = 0;
/** Kafka's MemberState. */
const MEMBER_STATES = { stable: 0, unrevokedPartitions: 1, unreleasedPartitions: 2 } as const;

type Invalid = { readonly invalidReason: string };
type StoredPartitions = MessageValue<typeof memberAssignmentValue>["assignedPartitions"];

/** `key` does not include the key type. */
export function encodeConsumerRecord(
  record: ConsumerRecord,
): { keyType: number; key: Uint8Array; value: Uint8Array | null } {
  const groupId = record.group;
  switch (record.type) {
    case "consumerGroup":
      return {
        keyType: GROUP_KEY,
        key: consumerGroupMetadataKey.encode({ groupId }, VERSION),
        value: record.value && consumerGroupMetadataValue.encodeVersioned(record.value, VERSION),
      };
    case "consumerMember":
      return {
        keyType: MEMBER_KEY,
        key: memberMetadataKey.encode({ groupId, memberId: record.memberId }, VERSION),
        value: record.value && encodeMember(record.value),
      };
    case "consumerAssignment":
      return {
        keyType: ASSIGNMENT_KEY,
        key: memberAssignmentKey.encode({ groupId, memberId: record.memberId }, VERSION),
        value: record.value && encodeAssignment(record.value),
      };
  }
}

/** `keyType` is one of `CONSUMER_KEYS`. */
export function decodeConsumerRecord(
  keyType: number,
  key: Uint8Array,
  bytes: Uint8Array | null,
  timestampMs: TimestampMs,
): ConsumerRecord | Invalid {
  if (keyType === GROUP_KEY) {
    const read = consumerGroupMetadataKey.decode(key, VERSION);
    if (isSchemaError(read)) return { invalidReason: read.error };
    const value = bytes && decodeGroup(bytes);
    return isInvalid(value) ? value : { type: "consumerGroup", group: read.groupId, value, timestampMs };
  }
  const read = (keyType === MEMBER_KEY ? memberMetadataKey : memberAssignmentKey).decode(key, VERSION);
  if (isSchemaError(read)) return { invalidReason: read.error };
  const ids = { group: read.groupId, memberId: read.memberId };
  if (keyType === MEMBER_KEY) {
    const value = bytes && decodeMember(bytes);
    return isInvalid(value) ? value : { type: "consumerMember", ...ids, value };
  }
  const value = bytes && decodeAssignment(bytes);
  return isInvalid(value) ? value : { type: "consumerAssignment", ...ids, value };
}

function isInvalid(value: object | null): value is Invalid {
  return value !== null && "invalidReason" in value;
}

function decodeGroup(bytes: Uint8Array): { epoch: number } | Invalid {
  const read = consumerGroupMetadataValue.decodeVersioned(bytes);
  if (isSchemaError(read)) return { invalidReason: read.error };
  return read.epoch < 0 ? { invalidReason: `Invalid group epoch ${read.epoch}` } : { epoch: read.epoch };
}

function encodeMember({ topicNames, topicRegex, assignor, classic, ...rest }: MemberMetadata): Uint8Array {
  return memberMetadataValue.encodeVersioned({
    ...rest,
    subscribedTopicNames: topicNames,
    subscribedTopicRegex: topicRegex,
    serverAssignor: assignor,
    classicMemberMetadata: classic &&
      { sessionTimeoutMs: classic.sessionTimeoutMs, supportedProtocols: classic.protocols },
  }, VERSION);
}

function decodeMember(bytes: Uint8Array): MemberMetadata | Invalid {
  const read = memberMetadataValue.decodeVersioned(bytes);
  if (isSchemaError(read)) return { invalidReason: read.error };
  const { instanceId, rackId, clientId, clientHost, rebalanceTimeoutMs, classicMemberMetadata: classic } = read;
  if (classic?.supportedProtocols.length === 0) return { invalidReason: "A classic member has no protocol" };
  return {
    instanceId,
    rackId,
    clientId,
    clientHost,
    topicNames: [...new Set(read.subscribedTopicNames)].sort(),
    topicRegex: read.subscribedTopicRegex || null,
    rebalanceTimeoutMs,
    assignor: read.serverAssignor,
    classic: classic && {
      sessionTimeoutMs: classic.sessionTimeoutMs,
      // Copy the bytes so that they do not keep the whole batch in memory.
      protocols: classic.supportedProtocols.map(({ name, metadata }) => ({ name, metadata: metadata.slice() })),
    },
  };
}

function encodeAssignment({ epoch, previousEpoch, assigned, revoking, isWaiting }: MemberAssignment): Uint8Array {
  const { stable, unrevokedPartitions, unreleasedPartitions } = MEMBER_STATES;
  return memberAssignmentValue.encodeVersioned({
    memberEpoch: epoch,
    previousMemberEpoch: previousEpoch,
    state: revoking.size > 0 ? unrevokedPartitions : isWaiting ? unreleasedPartitions : stable,
    assignedPartitions: encodePartitions(assigned),
    partitionsPendingRevocation: encodePartitions(revoking),
  }, VERSION);
}

function decodeAssignment(bytes: Uint8Array): MemberAssignment | Invalid {
  const read = memberAssignmentValue.decodeVersioned(bytes);
  if (isSchemaError(read)) return { invalidReason: read.error };
  return {
    epoch: read.memberEpoch,
    previousEpoch: read.previousMemberEpoch,
    assigned: decodePartitions(read.assignedPartitions, read.memberEpoch),
    revoking: decodePartitions(read.partitionsPendingRevocation, read.memberEpoch),
    isWaiting: read.state === MEMBER_STATES.unreleasedPartitions,
  };
}

function encodePartitions(epochs: AssignedPartitions): StoredPartitions {
  return byTopicId(epochs.keys()).map(({ topicId, partitions }) => ({
    topicId,
    partitions,
    assignmentEpochs: partitions.map((partition) => epochs.get(partitionKey(topicId, partition))!),
  }));
}

/** Kafka stores assignment epochs since version 4.3. The member epoch is a safe substitute. */
function decodePartitions(stored: StoredPartitions, memberEpoch: number): AssignedPartitions {
  return new Map(
    stored.flatMap(({ topicId, partitions, assignmentEpochs }) =>
      partitions.map((partition, at) =>
        [partitionKey(topicId, partition), assignmentEpochs?.[at] ?? memberEpoch] as const
      )
    ),
  );
}
