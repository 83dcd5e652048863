/**
 * The records of `__consumer_offsets`. They are byte-compatible with Kafka (`schema/internal/`), so Kafka's tools can
 * read them and a log written by Kafka can be loaded. The versions match Kafka 4.3: offsets use version 4 (version 1 if
 * they have their own expiry), and group metadata uses version 3. A null value is a tombstone. Leases use a record type
 * that Kafka does not define.
 */
import { formatUuid } from "../../base/ids.ts";
import { ByteReader } from "../../bytes/byte_reader.ts";
import { groupMetadataKey, groupMetadataValue } from "../../schema/internal/group_metadata.ts";
import { offsetCommitKey, offsetCommitValue } from "../../schema/internal/offset_commit.ts";
import { isSchemaError } from "../../schema/message_schema.ts";
import { CONSUMER_KEYS, decodeConsumerRecord, encodeConsumerRecord } from "./consumer/consumer_records.ts";
import { isConsumerRecord } from "./consumer/types.ts";
import { decodeLeaseRecord, encodeLeaseRecord, LEASE_KEY } from "./lease/lease_records.ts";
import { decodeQueueRecord, encodeQueueRecord, QUEUE_KEY } from "./lease/queue_record.ts";
import {
  decodePendingOffsetsRecord,
  encodePendingOffsetsRecord,
  PENDING_OFFSETS_KEY,
} from "./pending_offsets_record.ts";
import type { CommittedOffset, GroupRecord, StoredGroup } from "./types.ts";

/** Each key starts with an int16 record type. Kafka has used both 0 and 1 for offset commits. */
const OFFSET_KEYS: readonly number[] = [0, 1];
const OFFSET_KEY = 1;
const GROUP_KEY = 2;
const KEY_TYPE_BYTES = 2;
const KEY_VERSION = 0;
const OFFSET_VALUE = 4;
const OFFSET_VALUE_WITH_EXPIRY = 1;
const GROUP_VALUE = 3;
const NO_TOPIC_ID = formatUuid(new Uint8Array(16));
/**
 * Version 0.2.0 fails to load a negative offset, but it discards offsets of unknown topics. So a negative offset is
 * stored as its absolute value under this topic id, which no topic has, and an old node sees no committed offset. Its
 * own topic id and expiry are not stored: it points to no record, and it expires with the group's retention.
 */
const NEGATIVE_OFFSET_TOPIC_ID = formatUuid(new Uint8Array(16).fill(0xff));

export interface EncodedGroupRecord {
  readonly key: Uint8Array;
  readonly value: Uint8Array | null;
}

/** Why a record cannot be decoded. */
export interface GroupRecordError {
  readonly invalidReason: string;
}

export function encodeGroupRecord(record: GroupRecord): EncodedGroupRecord {
  if (record.type === "group") {
    const { group, value } = record;
    const key = withType(GROUP_KEY, groupMetadataKey.encode({ group }, KEY_VERSION));
    return { key, value: value === null ? null : encodeGroup(value) };
  }
  if (isConsumerRecord(record)) {
    const { keyType, key, value } = encodeConsumerRecord(record);
    return { key: withType(keyType, key), value };
  }
  if (record.type === "queue") {
    const { key, value } = encodeQueueRecord(record);
    return { key: withType(QUEUE_KEY, key), value };
  }
  if (record.type === "pending offsets") {
    const { key, value } = encodePendingOffsetsRecord(record);
    return { key: withType(PENDING_OFFSETS_KEY, key), value };
  }
  if (record.type !== "offset") {
    const { key, value } = encodeLeaseRecord(record);
    return { key: withType(LEASE_KEY, key), value };
  }
  const { group, topic, partition, value } = record;
  const key = withType(OFFSET_KEY, offsetCommitKey.encode({ group, topic, partition }, KEY_VERSION));
  return { key, value: value === null ? null : encodeOffset(value) };
}

/** Returns null for record types that Sentinel does not use, such as Kafka's target assignments. */
export function decodeGroupRecord(
  key: Uint8Array,
  value: Uint8Array | null,
  timestampMs = -1,
): GroupRecord | GroupRecordError | null {
  const reader = new ByteReader(key);
  const type = reader.int16();
  if (reader.error !== null) return { invalidReason: `Cannot read the record type from the key: ${reader.error}` };
  const body = key.subarray(KEY_TYPE_BYTES);
  if (type === GROUP_KEY) {
    const read = groupMetadataKey.decode(body, KEY_VERSION);
    if (isSchemaError(read)) return { invalidReason: read.error };
    const stored = value === null ? null : decodeGroup(value);
    return stored !== null && "invalidReason" in stored ? stored : { type: "group", group: read.group, value: stored };
  }
  if (CONSUMER_KEYS.includes(type)) return decodeConsumerRecord(type, body, value, timestampMs);
  if (type === LEASE_KEY) return decodeLeaseRecord(body, value);
  if (type === QUEUE_KEY) return decodeQueueRecord(body, value);
  if (type === PENDING_OFFSETS_KEY) return decodePendingOffsetsRecord(body, value);
  if (!OFFSET_KEYS.includes(type)) return null;
  const read = offsetCommitKey.decode(body, KEY_VERSION);
  if (isSchemaError(read)) return { invalidReason: read.error };
  const { group, topic, partition } = read;
  if (partition < 0) return { invalidReason: `Invalid partition ${partition} in an offset commit key` };
  const stored = value === null ? null : decodeOffset(value);
  if (stored !== null && "invalidReason" in stored) return stored;
  return { type: "offset", group, topic, partition, value: stored };
}

function encodeOffset({ topicId, commitTimestampMs, expireTimestampMs, ...rest }: CommittedOffset): Uint8Array {
  if (rest.offset < 0) {
    const marked = { offset: -rest.offset, topicId: NEGATIVE_OFFSET_TOPIC_ID, expireTimestampMs: -1 };
    return encodeOffset({ ...rest, commitTimestampMs, ...marked });
  }
  return offsetCommitValue.encodeVersioned({
    ...rest,
    commitTimestamp: commitTimestampMs,
    expireTimestamp: expireTimestampMs,
    topicId: topicId ?? NO_TOPIC_ID,
  }, expireTimestampMs >= 0 ? OFFSET_VALUE_WITH_EXPIRY : OFFSET_VALUE);
}

function decodeOffset(value: Uint8Array): CommittedOffset | GroupRecordError {
  const read = offsetCommitValue.decodeVersioned(value);
  if (isSchemaError(read)) return { invalidReason: read.error };
  const { offset, leaderEpoch, metadata, commitTimestamp, expireTimestamp, topicId } = read;
  if (!Number.isSafeInteger(offset)) return { invalidReason: `Invalid committed offset ${offset}` };
  const isNegative = topicId === NEGATIVE_OFFSET_TOPIC_ID;
  return {
    offset: isNegative ? -offset : offset,
    leaderEpoch,
    metadata,
    commitTimestampMs: commitTimestamp,
    expireTimestampMs: expireTimestamp,
    topicId: isNegative || topicId === NO_TOPIC_ID ? null : topicId,
  };
}

function encodeGroup({ stateTimestampMs, members, ...rest }: StoredGroup): Uint8Array {
  return groupMetadataValue.encodeVersioned({
    ...rest,
    currentStateTimestamp: stateTimestampMs,
    members: members.map(({ instanceId, rebalanceTimeoutMs, sessionTimeoutMs, ...member }) => ({
      ...member,
      groupInstanceId: instanceId,
      rebalanceTimeout: rebalanceTimeoutMs,
      sessionTimeout: sessionTimeoutMs,
    })),
  }, GROUP_VALUE);
}

function decodeGroup(value: Uint8Array): StoredGroup | GroupRecordError {
  const read = groupMetadataValue.decodeVersioned(value);
  if (isSchemaError(read)) return { invalidReason: read.error };
  const { protocolType, generation, protocol, leader, currentStateTimestamp } = read;
  const members = read.members.map((member) => ({
    memberId: member.memberId,
    instanceId: member.groupInstanceId,
    clientId: member.clientId,
    clientHost: member.clientHost,
    // Version 0 has no rebalance timeout and uses the session timeout instead.
    rebalanceTimeoutMs: member.rebalanceTimeout === -1 ? member.sessionTimeout : member.rebalanceTimeout,
    sessionTimeoutMs: member.sessionTimeout,
    // Copy the bytes so that they do not keep the whole batch in memory.
    subscription: member.subscription.slice(),
    assignment: member.assignment.slice(),
  }));
  const invalid = validateMembers(members, generation);
  return invalid ?? { protocolType, generation, protocol, leader, stateTimestampMs: currentStateTimestamp, members };
}

/** Checks constraints that the schema cannot express and the state machine relies on. */
function validateMembers(members: StoredGroup["members"], generation: number): GroupRecordError | null {
  const ids = new Set(members.map(({ memberId }) => memberId));
  const instances = members.flatMap(({ instanceId }) => instanceId ?? []);
  if (ids.size !== members.length || new Set(instances).size !== instances.length) {
    return { invalidReason: "Duplicate member id or instance id in group metadata" };
  }
  return generation < 0 ? { invalidReason: `Invalid generation ${generation}` } : null;
}

function withType(type: number, body: Uint8Array): Uint8Array {
  const key = new Uint8Array(KEY_TYPE_BYTES + body.length);
  new DataView(key.buffer).setInt16(0, type);
  key.set(body, KEY_TYPE_BYTES);
  return key;
}
