import type { BrokerApi } from "../../../broker/broker_api.ts";
import type { RequestCost } from "../../../broker/request_cost.ts";
import type { FetchedOffset, FetchedOffsets, FetchOffsetsOptions } from "../../../coordinator/group/groups_api.ts";
import type { TopicPartition } from "../../../coordinator/group/types.ts";
import { formatUuid } from "../../../base/ids.ts";
import { errorCodeOf, withoutRepeats } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { offsetFetchApi, type OffsetFetchRequest, type OffsetFetchResponse } from "../wire/messages/offset_fetch.ts";

/** The first version with a top-level error code. Older versions repeat a group error in every partition. */
const GROUP_ERROR_VERSION = 2;
/** The first version that fetches offsets for several groups in one request (KIP-709). */
const BATCH_VERSION = 8;
/** The first version that identifies topics by id. */
const TOPIC_ID_VERSION = 10;
const NO_TOPIC_ID = formatUuid(new Uint8Array(16));

type GroupRequest = OffsetFetchRequest["groups"][number];
type GroupResponse = NonNullable<OffsetFetchResponse["groups"]>[number];
type PartitionResponse = GroupResponse["topics"][number]["partitions"][number];

/**
 * OffsetFetch (API 9). Returns committed offsets. The offset is −1 if none was committed or the group does not exist.
 */
export const offsetFetchHandler = defineHandler(offsetFetchApi, {
  async handle(request, { apiVersion, broker, cost }) {
    // Kafka returns a negative offset as it was committed.
    const options = { includeNegative: true, requireStable: request.requireStable };
    if (apiVersion >= BATCH_VERSION) {
      const groups = withoutRepeats(request.groups, (group) => group.topics === null ? group.groupId : group);
      return {
        throttleTimeMs: 0,
        topics: [],
        groups: await Promise.all(groups.map((group) => groupResponse(group, options, apiVersion, broker, cost))),
      };
    }
    const { groupId, topics } = request;
    const wanted = topics === null
      ? null
      : topics.flatMap(({ name, partitionIndexes }) => partitionsOf(name, partitionIndexes));
    const fetched = await broker.groups.fetchOffsets(groupId, wanted, options);
    chargeMetadata(cost, fetched);
    const errorCode = errorCodeOf(fetched.error);
    if (fetched.error === null) return { throttleTimeMs: 0, errorCode, topics: byTopic(fetched.offsets), groups: [] };
    const isInPartitions = apiVersion < GROUP_ERROR_VERSION && topics !== null;
    const failed = isInPartitions
      ? topics.map(({ name, partitionIndexes }) => failedTopic(name, partitionIndexes, errorCode))
      : [];
    return { throttleTimeMs: 0, errorCode, topics: failed, groups: [] };
  },
  fail: ({ groups }, { errorCode }) => ({
    throttleTimeMs: 0,
    errorCode,
    topics: [],
    groups: groups.map(({ groupId }) => ({ groupId, topics: [], errorCode })),
  }),
});

async function groupResponse(
  { groupId, topics, memberId, memberEpoch }: GroupRequest,
  common: FetchOffsetsOptions,
  apiVersion: number,
  broker: BrokerApi,
  cost: RequestCost,
): Promise<GroupResponse> {
  const isById = apiVersion >= TOPIC_ID_VERSION;
  // An admin client names no member. Some send "" instead of null.
  const options = !memberId && memberEpoch < 0
    ? common
    : { ...common, member: { memberId: memberId ?? "", epoch: memberEpoch } };
  if (topics === null) {
    const fetched = await broker.groups.fetchOffsets(groupId, null, options);
    const committed = fetched.error === null ? byTopic(fetched.offsets) : [];
    // A topic whose id is unknown because it was deleted cannot appear in a response that identifies topics by id.
    const named = committed.map((topic) => ({ ...topic, topicId: topicIdOf(topic.name, fetched, broker) }));
    return {
      groupId,
      topics: isById ? named.filter(({ topicId }) => topicId !== NO_TOPIC_ID) : named,
      errorCode: errorCodeOf(fetched.error),
    };
  }
  const names = topics.map(({ name, topicId }) => (isById ? broker.topicNameById(topicId) : name));
  const wanted = topics.flatMap(({ partitionIndexes }, at) => {
    const name = names[at];
    return name == null ? [] : partitionsOf(name, partitionIndexes);
  });
  const fetched = await broker.groups.fetchOffsets(groupId, wanted, options);
  chargeMetadata(cost, fetched);
  if (fetched.error !== null) return { groupId, topics: [], errorCode: errorCodeOf(fetched.error) };
  let next = 0;
  const results = topics.map(({ name, topicId, partitionIndexes }, at) => {
    if (names[at] == null) return { ...failedTopic(name, partitionIndexes, KAFKA_ERRORS.UNKNOWN_TOPIC_ID), topicId };
    return { name, topicId, partitions: partitionIndexes.map(() => partitionResponse(fetched.offsets[next++]!)) };
  });
  return { groupId, topics: results, errorCode: 0 };
}

/** A partition can be requested many times, and the response repeats its metadata of up to 4 KiB each time. */
function chargeMetadata(cost: RequestCost, { offsets }: FetchedOffsets): void {
  // A character takes up to three bytes in UTF-8.
  cost.add(3 * offsets.reduce((sum, { committed }) => sum + (committed?.metadata.length ?? 0), 0));
}

function partitionsOf(topic: string, partitions: readonly number[]): TopicPartition[] {
  return partitions.map((partition) => ({ topic, partition }));
}

/** Groups offsets by topic, in order of first appearance. */
function byTopic(offsets: readonly FetchedOffset[]): { name: string; partitions: PartitionResponse[] }[] {
  const topics = new Map<string, PartitionResponse[]>();
  for (const offset of offsets) {
    const listed = topics.get(offset.topic);
    if (listed === undefined) topics.set(offset.topic, [partitionResponse(offset)]);
    else listed.push(partitionResponse(offset));
  }
  return [...topics].map(([name, partitions]) => ({ name, partitions }));
}

function partitionResponse({ partition, committed, error }: FetchedOffset): PartitionResponse {
  return {
    partitionIndex: partition,
    committedOffset: committed?.offset ?? -1,
    committedLeaderEpoch: committed?.leaderEpoch ?? -1,
    metadata: committed?.metadata ?? "",
    errorCode: errorCodeOf(error ?? null),
  };
}

function failedTopic(name: string, partitions: readonly number[], errorCode: number) {
  return {
    name,
    partitions: partitions.map((partition) => ({
      ...partitionResponse({ topic: name, partition, committed: null }),
      errorCode,
    })),
  };
}

function topicIdOf(name: string, { offsets }: FetchedOffsets, broker: BrokerApi): string {
  const stored = offsets.find(({ topic, committed }) => topic === name && committed?.topicId != null);
  return stored?.committed?.topicId ?? broker.describeTopic(name)?.topicId ?? NO_TOPIC_ID;
}
