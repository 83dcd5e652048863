/**
 * ElectLeaders (API 43). An unclean election never elects a leader, because Raft cannot elect one without a majority of
 * the partition's replicas.
 */
import type { PartitionPlacement } from "../../../broker/operations/cluster.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  electLeadersApi,
  type ElectLeadersRequest,
  type ElectLeadersResponse,
} from "../wire/messages/elect_leaders.ts";

type TopicResult = ElectLeadersResponse["replicaElectionResults"][number];
type PartitionResult = TopicResult["partitionResult"][number];

/** Kafka's ElectionType. */
const PREFERRED = 0;
const UNCLEAN = 1;

export const electLeadersHandler = defineHandler(electLeadersApi, {
  async handle(request, context) {
    const { apiVersion, broker } = context;
    const { electionType, timeoutMs, topicPartitions } = request;
    const placements = broker.placement.describe(topicPartitions?.map(({ topic }) => topic) ?? null);
    if (timeoutMs <= 0) return failAll(request, KAFKA_ERRORS.REQUEST_TIMED_OUT, null, apiVersion);
    if (electionType !== PREFERRED && electionType !== UNCLEAN) {
      return failAll(request, KAFKA_ERRORS.INVALID_REQUEST, `Unknown election type ${electionType}`, apiVersion);
    }
    const requested = topicPartitions ??
      [...placements].map(([topic, partitions]) => ({ topic, partitions: partitions.map((each) => each.partition) }));
    const replicaElectionResults = await Promise.all(requested.map(async ({ topic, partitions }) => {
      const results = await Promise.all(
        partitions.map((partition) => electLeader(context, topic, placements.get(topic), partition, electionType)),
      );
      // For a request for all partitions, Kafka lists every topic but omits the partitions that need no election.
      const isReported = ({ errorCode }: PartitionResult): boolean =>
        topicPartitions !== null || errorCode !== KAFKA_ERRORS.ELECTION_NOT_NEEDED;
      return { topic, partitionResult: results.filter(isReported) };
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
    // v0 has no top-level error code.
    errorCode: apiVersion === 0 ? KAFKA_ERRORS.NONE : errorCode,
    replicaElectionResults: (topicPartitions ?? []).map(({ topic, partitions }): TopicResult => ({
      topic,
      partitionResult: partitions.map((partitionId) => ({ partitionId, errorCode, errorMessage })),
    })),
  };
}

async function electLeader(
  context: RequestContext,
  topic: string,
  placements: readonly PartitionPlacement[] | undefined,
  partition: number,
  electionType: number,
): Promise<PartitionResult> {
  const result = (errorCode: number, errorMessage: string | null): PartitionResult => ({
    partitionId: partition,
    errorCode,
    errorMessage,
  });
  const { broker } = context;
  if (placements === undefined) return result(KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, `No such topic as ${topic}`);
  const found = placements[partition];
  if (found === undefined) {
    return result(KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, `No such partition as ${topic}-${partition}`);
  }
  const notNeeded = result(KAFKA_ERRORS.ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.");
  const reason = found.offline ?? "the replica is down or has not caught up";
  if (electionType === UNCLEAN) {
    if (found.leader !== null && found.offline === undefined) return notNeeded;
    const detail = `Eligible topic partition leaders are not available: ${reason}`;
    return result(KAFKA_ERRORS.ELIGIBLE_LEADERS_NOT_AVAILABLE, detail);
  }
  switch (await broker.placement.electPreferred(topic, partition)) {
    case "elected":
      return result(KAFKA_ERRORS.NONE, null);
    case "leads_already":
      return notNeeded;
    case "not_available":
      return result(KAFKA_ERRORS.PREFERRED_LEADER_NOT_AVAILABLE, `The preferred leader was not available: ${reason}`);
  }
}
