import { SentinelError } from "../../../base/errors.ts";
import type { NodeId } from "../../../base/ids.ts";
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { isInternalTopic } from "../../../metadata/internal_topics.ts";
import { assertTopicName } from "../../../metadata/topic_name.ts";
import type { PartitionDescription, TopicDescription } from "../../../partitions/types.ts";
import { UUID_NONE } from "../../../schema/schema_reader.ts";
import { OPERATIONS_OMITTED, operationsOn, operationsOnCluster } from "../acl_codes.ts";
import { toApiError, withoutRepeats } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { reachableNodes } from "../endpoints.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { metadataApi, type MetadataRequest, type MetadataResponse } from "../wire/messages/metadata.ts";

type RequestedTopic = NonNullable<MetadataRequest["topics"]>[number];
type TopicResponse = MetadataResponse["topics"][number];
type PartitionResponse = TopicResponse["partitions"][number];

/** The first version with `allowAutoTopicCreation`. Older versions always allow auto-creation. */
const AUTO_CREATION_FLAG_VERSION = 4;
/** The first version in which null requests all topics. In v0, an empty list does. */
const NULL_IS_ALL_VERSION = 1;

/** The first version that supports lookup by topic id. The field itself exists from v10 on. */
const BY_ID_VERSION = 12;

/**
 * Metadata (API 3). Returns the brokers and the requested topics, or all topics. A missing topic is created if both the
 * request and the broker config allow auto-creation.
 */
export const metadataHandler = defineHandler(metadataApi, {
  async handle(request, context) {
    if (context.apiVersion < BY_ID_VERSION && request.topics?.some(isById) === true) {
      throw new SentinelError(
        "invalid_request",
        `Metadata v${context.apiVersion} does not support lookup by topic id`,
      );
    }
    const topics: TopicResponse[] = [];
    // A name takes precedence over an id, and no name contains a slash.
    for (const topic of withoutRepeats(topicsOf(request, context), ({ name, topicId }) => name ?? `/${topicId}`)) {
      topics.push(await describe(topic, request, context));
    }
    return { ...clusterPart(request, context), topics };
  },
  fail: (request, { errorCode }, context) => ({
    ...clusterPart(request, context),
    errorCode,
    // The name is not nullable in versions without lookup by id, so use an empty string.
    topics: (request.topics ?? []).map(({ name, topicId }) => unknown(name ?? "", topicId, errorCode)),
  }),
});

function isById({ name, topicId }: RequestedTopic): boolean {
  return name === null || topicId !== UUID_NONE;
}

function topicsOf({ topics }: MetadataRequest, { broker, apiVersion }: RequestContext): readonly RequestedTopic[] {
  const isAll = topics === null || (topics.length === 0 && apiVersion < NULL_IS_ALL_VERSION);
  if (isAll) return broker.topicNames({ withInternal: true }).map((name) => ({ name, topicId: UUID_NONE }));
  // The Java consumer looks up the topics of a regex subscription by id, with an empty name instead of null.
  return topics.map((topic) => topic.name === "" && isById(topic) ? { ...topic, name: null } : topic);
}

function clusterPart(
  request: MetadataRequest,
  context: Pick<RequestContext, "broker" | "nodeId" | "listener">,
): Omit<MetadataResponse, "topics"> {
  const { broker } = context;
  const cluster = broker.describeCluster();
  return {
    brokers: reachableNodes(context).map(({ id, host, port, rack = null }) => ({ nodeId: id, host, port, rack })),
    clusterId: cluster.clusterId,
    controllerId: controllerFor(context),
    clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
      ? operationsOnCluster(broker)
      : OPERATIONS_OMITTED,
  };
}

/**
 * Returns the controller id to advertise, or this node's id while no controller is known. That is safe because any node
 * accepts a metadata change and waits for a controller to apply it.
 */
export function controllerFor({ broker, nodeId }: Pick<RequestContext, "broker" | "nodeId">): NodeId {
  const { controller } = broker.describeCluster();
  return controller < 0 ? nodeId : controller;
}

async function describe(
  { name, topicId }: RequestedTopic,
  request: MetadataRequest,
  context: RequestContext,
): Promise<TopicResponse> {
  const { broker, apiVersion } = context;
  if (name === null) {
    const found = broker.topicNameById(topicId);
    const topic = found === null ? null : broker.describeTopic(found);
    return topic === null ? unknown(null, topicId, KAFKA_ERRORS.UNKNOWN_TOPIC_ID) : known(topic, request, broker);
  }
  try {
    // Kafka assigns leaders when it creates partitions, so clients treat a new topic without one as an error.
    const electing = broker.waitForFirstLeaders(name);
    if (electing !== null) await electing;
    const topic = broker.describeTopic(name);
    if (topic !== null) return known(topic, request, broker);
    const mayCreate = apiVersion < AUTO_CREATION_FLAG_VERSION || request.allowAutoTopicCreation;
    assertTopicName(name);
    if (!mayCreate || isInternalTopic(name)) {
      throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
    }
    return known(await broker.getOrCreateTopic(name), request, broker);
  } catch (thrown) {
    return unknown(name, topicId, toApiError(thrown, context.onInternalError).errorCode);
  }
}

function known(topic: TopicDescription, request: MetadataRequest, broker: BrokerApi): TopicResponse {
  return {
    errorCode: KAFKA_ERRORS.NONE,
    name: topic.name,
    topicId: topic.topicId,
    isInternal: isInternalTopic(topic.name),
    partitions: topic.partitions.map(partitionMetadata),
    topicAuthorizedOperations: request.includeTopicAuthorizedOperations
      ? operationsOn("topic", topic.name, broker)
      : OPERATIONS_OMITTED,
  };
}

/** As in Kafka, the name is null for an unknown topic that was requested by id. */
function unknown(name: string | null, topicId: string, errorCode: number): TopicResponse {
  return { errorCode, name, topicId, isInternal: false, partitions: [] };
}

/**
 * Builds a partition entry for Metadata and DescribeTopicPartitions. A partition whose only replica is offline is
 * reported as having no leader.
 */
export function partitionMetadata({
  partition,
  leader,
  epoch,
  replicas,
  isr,
  down = [],
  offline,
}: PartitionDescription): PartitionResponse {
  const isLost = offline !== undefined && replicas.length === 1;
  const leaderId = isLost ? null : leader;
  const isrNodes = isLost ? [] : isr;
  return {
    errorCode: leaderId === null ? KAFKA_ERRORS.LEADER_NOT_AVAILABLE : KAFKA_ERRORS.NONE,
    partitionIndex: partition,
    leaderId: leaderId ?? -1,
    leaderEpoch: Math.max(0, epoch),
    replicaNodes: replicas,
    isrNodes,
    offlineReplicas: isLost ? replicas : down,
  };
}
