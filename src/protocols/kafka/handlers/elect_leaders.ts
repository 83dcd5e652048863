/**
 * ElectLeaders (API 43). Without a majority of its replicas a partition has no leader that could be elected: an unclean
 * election never helps.
 */
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  electLeadersApi,
  type ElectLeadersRequest,
  type ElectLeadersResponse,
} from "../wire/messages/elect_leaders.ts";

type TopicAnswer = ElectLeadersResponse["replicaElectionResults"][number];
type PartitionAnswer = TopicAnswer["partitionResult"][number];

/** Kafka's ElectionType. */
const PREFERRED = 0;
const UNCLEAN = 1;

export const electLeadersHandler = defineHandler(electLeadersApi, {
  async handle(request, context) {
    const { apiVersion, broker } = context;
    const { electionType, timeoutMs, topicPartitions } = request;
    if (timeoutMs <= 0) return failAll(request, KAFKA_ERRORS.REQUEST_TIMED_OUT, null, apiVersion);
    if (electionType !== PREFERRED && electionType !== UNCLEAN) {
      return failAll(request, KAFKA_ERRORS.INVALID_REQUEST, `Unknown election type ${electionType}`, apiVersion);
    }
    const asked = topicPartitions ??
      broker.topicNames().map((topic) => ({ topic, partitions: partitionsOf(broker, topic) }));
    const replicaElectionResults = await Promise.all(asked.map(async ({ topic, partitions }) => {
      const results = await Promise.all(
        partitions.map((partition) => electLeader(context, topic, partition, electionType)),
      );
      // Where all are meant, Kafka names the topics, and leaves out the partitions that have the right leader.
      const isTold = ({ errorCode }: PartitionAnswer): boolean =>
        topicPartitions !== null || errorCode !== KAFKA_ERRORS.ELECTION_NOT_NEEDED;
      return { topic, partitionResult: results.filter(isTold) };
    }));
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, replicaElectionResults };
  },
  fail: (request, { errorCode, errorMessage }, { apiVersion }) => failAll(request, errorCode, errorMessage, apiVersion),
});

function failAll(
  { topicPartitions }: ElectLeadersRequest,
  errorCode: number,
  errorMessage: string | null,
  apiVersion: number,
): ElectLeadersResponse {
  return {
    throttleTimeMs: 0,
    // The first version has no room for the error of the whole.
    errorCode: apiVersion === 0 ? KAFKA_ERRORS.NONE : errorCode,
    replicaElectionResults: (topicPartitions ?? []).map(({ topic, partitions }): TopicAnswer => ({
      topic,
      partitionResult: partitions.map((partitionId) => ({ partitionId, errorCode, errorMessage })),
    })),
  };
}

const partitionsOf = (broker: BrokerApi, topic: string): number[] =>
  Array.from({ length: broker.partitionCount(topic) ?? 0 }, (_, partition) => partition);

async function electLeader(
  context: RequestContext,
  topic: string,
  partition: number,
  electionType: number,
): Promise<PartitionAnswer> {
  const answer = (errorCode: number, errorMessage: string | null): PartitionAnswer => ({
    partitionId: partition,
    errorCode,
    errorMessage,
  });
  const { broker } = context;
  const description = broker.describeTopic(topic);
  if (description === null) return answer(KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, `No such topic as ${topic}`);
  const found = description.partitions[partition];
  if (found === undefined) {
    return answer(KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, `No such partition as ${topic}-${partition}`);
  }
  const notNeeded = answer(KAFKA_ERRORS.ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.");
  const why = found.offline ?? "it is down, or has not caught up";
  if (electionType === UNCLEAN) {
    if (found.leader !== null && found.offline === undefined) return notNeeded;
    const detail = `Eligible topic partition leaders are not available: ${why}`;
    return answer(KAFKA_ERRORS.ELIGIBLE_LEADERS_NOT_AVAILABLE, detail);
  }
  switch (await broker.placement.electPreferred(topic, partition)) {
    case "elected":
      return answer(KAFKA_ERRORS.NONE, null);
    case "leads_already":
      return notNeeded;
    case "not_available":
      return answer(KAFKA_ERRORS.PREFERRED_LEADER_NOT_AVAILABLE, `The preferred leader was not available: ${why}`);
  }
}
