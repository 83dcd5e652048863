/** CreatePartitions (API 37). Increases the partition count of topics. Error messages follow Kafka's. */
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { type AdminError, adminError, NO_ADMIN_ERROR } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { repeated } from "../errors.ts";
import { nodesOf, validateReplicaList } from "../replica_assignment.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { createPartitionsApi, type CreatePartitionsRequest } from "../wire/messages/create_partitions.ts";
import { withTimeout } from "../../../base/async.ts";

const FORBIDDEN: AdminError = { errorCode: KAFKA_ERRORS.TOPIC_AUTHORIZATION_FAILED, errorMessage: null };

type RequestedTopic = CreatePartitionsRequest["topics"][number];

export const createPartitionsHandler = defineHandler(createPartitionsApi, {
  async handle(request, context) {
    const duplicates = repeated(request.topics.map(({ name }) => name));
    const unique = request.topics.filter(({ name }) => !duplicates.has(name));
    const results = [...duplicates].map((name) => ({
      name,
      errorCode: KAFKA_ERRORS.INVALID_REQUEST as number,
      errorMessage: "Duplicate topic name." as string | null,
    }));
    for (const result of await Promise.all(unique.map((topic) => createPartitions(topic, request, context)))) {
      results.push(result);
    }
    return { throttleTimeMs: 0, results };
  },
  fail: (request, error) => ({
    throttleTimeMs: 0,
    results: [...new Set(request.topics.map(({ name }) => name))].map((name) => ({ name, ...error })),
  }),
});

async function createPartitions(
  topic: RequestedTopic,
  { timeoutMs, validateOnly }: CreatePartitionsRequest,
  context: RequestContext,
): Promise<AdminError & { readonly name: string }> {
  const { broker, clock } = context;
  const { name, count, assignments } = topic;
  try {
    const current = broker.partitionCount(name);
    if (broker.security.allowed(["alter"], "topic", name).length === 0) return { name, ...FORBIDDEN };
    const error = validateCount(topic, current) ?? validateNewAssignments(topic, current!, broker);
    if (error !== null) return { name, ...error };
    const added = assignments?.map(({ brokerIds }) => brokerIds);
    const change = { partitions: count, ...(added === undefined ? {} : { added }) };
    await withTimeout<unknown>(
      clock,
      timeoutMs,
      () => validateOnly ? broker.checkTopicChange(name, change) : broker.alterTopic(name, change),
    );
    return { name, ...NO_ADMIN_ERROR };
  } catch (thrown) {
    return { name, ...adminError(thrown, context) };
  }
}

function validateCount({ name, count }: RequestedTopic, current: number | null): AdminError | null {
  if (current === null) return { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage: null };
  const errorCode = KAFKA_ERRORS.INVALID_PARTITIONS;
  if (count === current) return { errorCode, errorMessage: `Topic already has ${current} partition(s).` };
  if (count > current) return null;
  const errorMessage = `The topic ${name} currently has ${current} partition(s); ${count} would not be an increase.`;
  return { errorCode, errorMessage };
}

function validateNewAssignments(
  { name, count, assignments }: RequestedTopic,
  current: number,
  broker: BrokerApi,
): AdminError | null {
  if (assignments === null) return null;
  const errorCode = KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT;
  if (assignments.length !== count - current) {
    const errorMessage =
      `Attempted to add ${count - current} additional partition(s), but only ${assignments.length} ` +
      "assignment(s) were specified.";
    return { errorCode, errorMessage };
  }
  const nodes = nodesOf(broker);
  const replicas = broker.describeTopic(name)!.partitions[0]!.replicas.length;
  for (const { brokerIds } of assignments) {
    const errorMessage = validateReplicaList(brokerIds, nodes, replicas);
    if (errorMessage !== null) return { errorCode, errorMessage };
  }
  return null;
}
