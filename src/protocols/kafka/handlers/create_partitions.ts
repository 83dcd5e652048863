/** CreatePartitions (API 37): a topic's partitions can only become more. Faults in Kafka's words. */
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { adminError, type Fault, NO_FAULT } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { repeated } from "../errors.ts";
import { nodesOf, replicasFault } from "../replica_assignment.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { createPartitionsApi, type CreatePartitionsRequest } from "../wire/messages/create_partitions.ts";
import { withTimeout } from "../../../base/async.ts";

const FORBIDDEN: Fault = { errorCode: KAFKA_ERRORS.TOPIC_AUTHORIZATION_FAILED, errorMessage: null };

type AskedTopic = CreatePartitionsRequest["topics"][number];

export const createPartitionsHandler = defineHandler(createPartitionsApi, {
  async handle(request, context) {
    const twice = repeated(request.topics.map(({ name }) => name));
    const once = request.topics.filter(({ name }) => !twice.has(name));
    const results = [...twice].map((name) => ({
      name,
      errorCode: KAFKA_ERRORS.INVALID_REQUEST as number,
      errorMessage: "Duplicate topic name." as string | null,
    }));
    for (const result of await Promise.all(once.map((topic) => createPartitions(topic, request, context)))) {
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
  topic: AskedTopic,
  { timeoutMs, validateOnly }: CreatePartitionsRequest,
  context: RequestContext,
): Promise<Fault & { readonly name: string }> {
  const { broker, clock } = context;
  const { name, count, assignments } = topic;
  try {
    const current = broker.partitionCount(name);
    if (broker.access.allowed(["alter"], "topic", name).length === 0) return { name, ...FORBIDDEN };
    const fault = countFault(topic, current) ?? assignedFault(topic, current!, broker);
    if (fault !== null) return { name, ...fault };
    const added = assignments?.map(({ brokerIds }) => brokerIds);
    const change = { partitions: count, ...(added === undefined ? {} : { added }) };
    await withTimeout<unknown>(
      clock,
      timeoutMs,
      () => validateOnly ? broker.checkTopicChange(name, change) : broker.alterTopic(name, change),
    );
    return { name, ...NO_FAULT };
  } catch (thrown) {
    return { name, ...adminError(thrown, context) };
  }
}

function countFault({ name, count }: AskedTopic, current: number | null): Fault | null {
  if (current === null) return { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage: null };
  const errorCode = KAFKA_ERRORS.INVALID_PARTITIONS;
  if (count === current) return { errorCode, errorMessage: `Topic already has ${current} partition(s).` };
  if (count > current) return null;
  const errorMessage = `The topic ${name} currently has ${current} partition(s); ${count} would not be an increase.`;
  return { errorCode, errorMessage };
}

function assignedFault({ name, count, assignments }: AskedTopic, current: number, broker: BrokerApi): Fault | null {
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
    const errorMessage = replicasFault(brokerIds, nodes, replicas);
    if (errorMessage !== null) return { errorCode, errorMessage };
  }
  return null;
}
