/**
 * CreateTopics (API 19). Each topic succeeds or fails independently. Validation order and error messages follow Kafka's
 * ReplicationControlManager.
 */
import type { NodeId } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { CreateTopicOptions, TopicDescription, TopicPlan } from "../../../partitions/types.ts";
import { configValue } from "../configs.ts";
import { type AdminError, adminError } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { repeated } from "../errors.ts";
import { nodesOf, validateAssignments } from "../replica_assignment.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  createTopicsApi,
  type CreateTopicsRequest,
  type CreateTopicsResponse,
} from "../wire/messages/create_topics.ts";
import { withTimeout } from "../../../base/async.ts";

type RequestedTopic = CreateTopicsRequest["topics"][number];
type TopicResult = CreateTopicsResponse["topics"][number];

export const createTopicsHandler = defineHandler(createTopicsApi, {
  async handle(request, context) {
    if (totalPartitions(request, context.broker.partitionsDefault) > LIMITS.createdPartitionsMax) {
      const errorMessage = "Excessively large number of partitions per request.";
      return failAll(request, { errorCode: KAFKA_ERRORS.POLICY_VIOLATION, errorMessage });
    }
    const duplicates = repeated(request.topics.map(({ name }) => name));
    const unique = request.topics.filter(({ name }) => !duplicates.has(name));
    const topics = await Promise.all(unique.map((topic) => createTopic(topic, request, context)));
    for (const name of duplicates) {
      topics.push(failed(name, { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage: "Duplicate topic name." }));
    }
    return { throttleTimeMs: 0, topics };
  },
  fail: (request, error) => failAll(request, error),
});

function failAll(request: CreateTopicsRequest, error: AdminError): CreateTopicsResponse {
  return {
    throttleTimeMs: 0,
    topics: [...new Set(request.topics.map(({ name }) => name))].map((name) => failed(name, error)),
  };
}

/** Counts the partitions of all topics in the request. Kafka limits the total because it creates them atomically. */
function totalPartitions(request: CreateTopicsRequest, partitionsDefault: number): number {
  let partitions = 0;
  for (const { assignments, numPartitions } of request.topics) {
    if (assignments.length > 0) partitions += assignments.length;
    else partitions += numPartitions === -1 ? partitionsDefault : Math.max(0, numPartitions);
  }
  return partitions;
}

async function createTopic(
  topic: RequestedTopic,
  { timeoutMs, validateOnly }: CreateTopicsRequest,
  context: RequestContext,
): Promise<TopicResult> {
  const { broker, clock } = context;
  try {
    const error = validateNotReserved(topic.name) ?? validateNoNullConfigs(topic, context) ??
      validateLayout(topic, context);
    if (error !== null) return failed(topic.name, error);
    const options = optionsOf(topic);
    const plan = validateOnly
      ? await withTimeout(clock, timeoutMs, () => broker.checkNewTopic(topic.name, options))
      : planOf(await withTimeout(clock, timeoutMs, () => broker.createTopic(topic.name, options)));
    return created(topic.name, plan, context);
  } catch (thrown) {
    return failed(topic.name, adminError(thrown, context));
  }
}

function optionsOf({ numPartitions, replicationFactor, assignments, configs }: RequestedTopic): CreateTopicOptions {
  const inOrder = assignments.toSorted((one, other) => one.partitionIndex - other.partitionIndex);
  return {
    ...(numPartitions === -1 ? {} : { partitions: numPartitions }),
    replicas: replicationFactor,
    ...(inOrder.length === 0 ? {} : { assignment: inOrder.map(({ brokerIds }) => brokerIds) }),
    config: Object.fromEntries(configs.map(({ name, value }) => [name, value ?? ""])),
  };
}

function validateNotReserved(name: string): AdminError | null {
  if (name !== "__cluster_metadata") return null;
  const errorMessage = `Creation of internal topic ${name} is prohibited.`;
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

/**
 * Kafka validates the name, then null config values, then the configs, and finally the counts. Passing these always
 * valid counts to `checkNewTopic` lets it throw for an earlier step before a later step's error is returned.
 */
const VALID_COUNTS = { partitions: 1, replicas: 1 };

function validateNoNullConfigs({ name, configs }: RequestedTopic, { broker }: RequestContext): AdminError | null {
  const names = configs.filter(({ value }) => value === null).map((config) => config.name);
  if (names.length === 0) return null;
  broker.checkNewTopic(name, VALID_COUNTS);
  const errorMessage = `Null value not supported for topic configs: ${names.join(",")}`;
  return { errorCode: KAFKA_ERRORS.INVALID_CONFIG, errorMessage };
}

function validateLayout(topic: RequestedTopic, { broker }: RequestContext): AdminError | null {
  const nodes = nodesOf(broker);
  const error = topic.assignments.length > 0
    ? validateManualAssignment(topic, nodes)
    : validateCounts(topic, nodes.size);
  if (error !== null) {
    const { config } = optionsOf(topic);
    broker.checkNewTopic(topic.name, { ...VALID_COUNTS, ...(config === undefined ? {} : { config }) });
  }
  return error;
}

function validateManualAssignment(
  { numPartitions, replicationFactor, assignments }: RequestedTopic,
  nodes: ReadonlySet<NodeId>,
): AdminError | null {
  const prefix = "A manual partition assignment was specified, but";
  const errorCode = KAFKA_ERRORS.INVALID_REQUEST;
  if (replicationFactor !== -1) return { errorCode, errorMessage: `${prefix} replication factor was not set to -1.` };
  if (numPartitions !== -1) return { errorCode, errorMessage: `${prefix} numPartitions was not set to -1.` };
  const errorMessage = validateAssignments(assignments, nodes);
  return errorMessage === null ? null : { errorCode: KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, errorMessage };
}

function validateCounts({ numPartitions, replicationFactor }: RequestedTopic, nodes: number): AdminError | null {
  if (replicationFactor < -1 || replicationFactor === 0) {
    const errorMessage = "Replication factor must be larger than 0, or -1 to use the default value.";
    return { errorCode: KAFKA_ERRORS.INVALID_REPLICATION_FACTOR, errorMessage };
  }
  if (numPartitions < -1 || numPartitions === 0) {
    const errorMessage = "Number of partitions was set to an invalid non-positive value.";
    return { errorCode: KAFKA_ERRORS.INVALID_PARTITIONS, errorMessage };
  }
  if (replicationFactor <= nodes) return null;
  const errorMessage =
    `Unable to replicate the partition ${replicationFactor} time(s): The target replication factor of ` +
    `${replicationFactor} cannot be reached because only ${nodes} broker(s) are registered or some brokers have all ` +
    "their log directories cordoned.";
  return { errorCode: KAFKA_ERRORS.INVALID_REPLICATION_FACTOR, errorMessage };
}

function planOf({ topicId, partitions, config }: TopicDescription): TopicPlan {
  return { topicId, partitions: partitions.length, replicas: partitions[0]!.replicas.length, config };
}

function created(
  name: string,
  { topicId, partitions, replicas, config }: TopicPlan,
  context: RequestContext,
): TopicResult {
  return {
    name,
    topicId,
    errorCode: KAFKA_ERRORS.NONE,
    errorMessage: null,
    numPartitions: partitions,
    replicationFactor: replicas,
    // The response includes configs from v5 on (KIP-525).
    configs: context.apiVersion < 5 ? [] : context.broker.describeConfig(config).map(configValue),
  };
}

function failed(name: string, { errorCode, errorMessage }: AdminError): TopicResult {
  return { name, errorCode, errorMessage, numPartitions: -1, replicationFactor: -1, configs: [] };
}
