import { SentinelError } from "../../../base/errors.ts";
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { isInternalTopic } from "../../../metadata/internal_topics.ts";
import { assertTopicName } from "../../../metadata/topic_name.ts";
import { UUID_NONE } from "../../../schema/schema_reader.ts";
import { operationsOn } from "../acl_codes.ts";
import { toApiError } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  describeTopicPartitionsApi,
  type DescribeTopicPartitionsRequest,
  type DescribeTopicPartitionsResponse,
} from "../wire/messages/describe_topic_partitions.ts";
import { partitionMetadata } from "./metadata.ts";

type TopicResponse = DescribeTopicPartitionsResponse["topics"][number];
type Cursor = NonNullable<DescribeTopicPartitionsResponse["nextCursor"]>;

/** Kafka's max.request.partition.size.limit. */
const PARTITIONS_MAX = 2_000;

/**
 * DescribeTopicPartitions (API 75, KIP-966). Returns one page of partitions, sorted by topic name and starting at the
 * request's cursor.
 */
export const describeTopicPartitionsHandler = defineHandler(describeTopicPartitionsApi, {
  handle(request, context) {
    const limit = Math.min(request.responsePartitionLimit, PARTITIONS_MAX);
    if (limit <= 0) {
      throw new SentinelError("invalid_request", `The response partition limit must be positive, but is ${limit}`);
    }
    const topics: TopicResponse[] = [];
    let remaining = limit;
    for (const name of namesOf(request, context)) {
      const from = request.cursor?.topicName === name ? request.cursor.partitionIndex : 0;
      if (remaining <= 0) return { topics, nextCursor: { topicName: name, partitionIndex: from } };
      const { topic, next } = describe(name, from, remaining, request.cursor !== null, context);
      if (topic !== null) topics.push(topic);
      remaining -= topic?.partitions.length ?? 0;
      if (next !== null) return { topics, nextCursor: next };
    }
    return { topics };
  },
  fail: (request, { errorCode }) => ({
    topics: request.topics.map(({ name }) => ({ errorCode, name, topicId: UUID_NONE, partitions: [] })),
  }),
});

/** An empty topic list selects all topics. Topics before the cursor are skipped because earlier pages covered them. */
function namesOf({ topics, cursor }: DescribeTopicPartitionsRequest, { broker }: RequestContext): string[] {
  const names = topics.length === 0
    ? broker.topicNames({ withInternal: true })
    : [...new Set(topics.map(({ name }) => name))].sort();
  return cursor === null ? names : names.filter((name) => name >= cursor.topicName);
}

function describe(
  name: string,
  from: number,
  limit: number,
  isLaterPage: boolean,
  context: RequestContext,
): { topic: TopicResponse | null; next: Cursor | null } {
  const { broker } = context;
  const mayDescribe = broker.security.allowed(["describe"], "topic", name).length > 0;
  if (!mayDescribe) return { topic: failed(name, KAFKA_ERRORS.TOPIC_AUTHORIZATION_FAILED, broker), next: null };
  const found = broker.describeTopic(name);
  if (found === null) {
    // Omit a topic that was deleted after an earlier page returned some of its partitions.
    if (isLaterPage && from > 0) return { topic: null, next: null };
    return { topic: missing(name, context), next: null };
  }
  const partitions = found.partitions.slice(Math.max(0, from), Math.max(0, from) + limit);
  const end = Math.max(0, from) + partitions.length;
  const topic = {
    errorCode: KAFKA_ERRORS.NONE,
    name,
    topicId: found.topicId,
    isInternal: isInternalTopic(name),
    partitions: partitions.map((partition) => ({
      ...partitionMetadata(partition),
      eligibleLeaderReplicas: [],
      lastKnownElr: [],
    })),
    topicAuthorizedOperations: operationsOn("topic", name, broker),
  };
  return { topic, next: end < found.partitions.length ? { topicName: name, partitionIndex: end } : null };
}

function missing(name: string, { broker, onInternalError }: RequestContext): TopicResponse {
  try {
    assertTopicName(name);
    throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
  } catch (thrown) {
    const { errorCode } = toApiError(thrown, onInternalError);
    return failed(name, errorCode, broker);
  }
}

function failed(name: string, errorCode: number, broker: BrokerApi): TopicResponse {
  const topicAuthorizedOperations = operationsOn("topic", name, broker);
  return { errorCode, name, topicId: UUID_NONE, partitions: [], topicAuthorizedOperations };
}
