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

/**
 * OffsetForLeaderEpoch (API 23). Returns the end offset of a leader epoch, which consumers use to detect log truncation
 * (KIP-320).
 */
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
    const response = { partition, errorCode: KAFKA_ERRORS.NONE };
    return end === null ? response : { ...response, leaderEpoch: end.epoch, endOffset: end.endOffset };
  } catch (thrown) {
    return { partition, errorCode: toApiError(thrown, onInternalError).errorCode };
  }
}
