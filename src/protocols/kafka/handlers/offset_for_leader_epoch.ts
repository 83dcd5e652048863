import { toApiError } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  offsetForLeaderEpochApi,
  type OffsetForLeaderEpochRequest,
  type OffsetForLeaderEpochResponse,
} from "../wire/messages/offset_for_leader_epoch.ts";

type RequestedPartition = OffsetForLeaderEpochRequest["topics"][number]["partitions"][number];
type PartitionResponse = OffsetForLeaderEpochResponse["topics"][number]["partitions"][number];

/** Where leader epochs end: a consumer finds out whether what it has read was taken back (KIP-320). */
export const offsetForLeaderEpochHandler = defineHandler(offsetForLeaderEpochApi, {
  handle: async (request, context) => ({
    topics: await Promise.all(request.topics.map(async ({ topic, partitions }) => ({
      topic,
      partitions: await Promise.all(partitions.map((partition) => findOne(topic, partition, context))),
    }))),
  }),
  fail: (request, { errorCode }) => ({
    topics: request.topics.map(({ topic, partitions }) => ({
      topic,
      partitions: partitions.map(({ partition }) => ({ partition, errorCode })),
    })),
  }),
});

async function findOne(
  topic: string,
  { partition, leaderEpoch, currentLeaderEpoch }: RequestedPartition,
  { broker, onInternalError }: RequestContext,
): Promise<PartitionResponse> {
  try {
    const end = await broker.offsetForLeaderEpoch(topic, partition, leaderEpoch, currentLeaderEpoch);
    const answer = { partition, errorCode: KAFKA_ERRORS.NONE };
    return end === null ? answer : { ...answer, leaderEpoch: end.epoch, endOffset: end.endOffset };
  } catch (thrown) {
    return { partition, errorCode: toApiError(thrown, onInternalError).errorCode };
  }
}
