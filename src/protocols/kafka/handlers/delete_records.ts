/** DeleteRecords (API 21). Deletes all records before an offset. Offset −1 means the high watermark. */
import { toApiError } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  deleteRecordsApi,
  type DeleteRecordsRequest,
  type DeleteRecordsResponse,
} from "../wire/messages/delete_records.ts";

type PartitionResult = DeleteRecordsResponse["topics"][number]["partitions"][number];

export const deleteRecordsHandler = defineHandler(deleteRecordsApi, {
  async handle(request, context) {
    // Concurrently, because each partition may wait for an open transaction until the request's timeout.
    const topics = await Promise.all([...offsetsByTopic(request)].map(async ([name, offsets]) => ({
      name,
      partitions: await Promise.all(
        [...offsets].map(([partition, offset]) => deleteBefore(name, partition, offset, request.timeoutMs, context)),
      ),
    })));
    return { throttleTimeMs: 0, topics };
  },
  fail: (request, { errorCode }) => ({
    throttleTimeMs: 0,
    topics: [...offsetsByTopic(request)].map(([name, offsets]) => ({
      name,
      partitions: [...offsets.keys()].map((partition) => failed(partition, errorCode)),
    })),
  }),
});

/**
 * Groups the requested offsets by topic. The last entry for a partition wins. Topics without partitions are skipped.
 */
function offsetsByTopic(request: DeleteRecordsRequest): Map<string, Map<number, number>> {
  const topics = new Map<string, Map<number, number>>();
  for (const { name, partitions } of request.topics) {
    if (partitions.length === 0) continue;
    const offsets = topics.get(name) ?? new Map<number, number>();
    for (const { partitionIndex, offset } of partitions) offsets.set(partitionIndex, offset);
    topics.set(name, offsets);
  }
  return topics;
}

async function deleteBefore(
  topic: string,
  partition: number,
  offset: number,
  timeoutMs: number,
  context: RequestContext,
): Promise<PartitionResult> {
  const { broker } = context;
  try {
    const lowWatermark = await broker.deleteRecords(topic, partition, offset === -1 ? "latest" : offset, timeoutMs);
    if (lowWatermark === "policy_violation") return failed(partition, KAFKA_ERRORS.POLICY_VIOLATION);
    return { partitionIndex: partition, lowWatermark, errorCode: KAFKA_ERRORS.NONE };
  } catch (thrown) {
    return failed(partition, toApiError(thrown, context.onInternalError).errorCode);
  }
}

function failed(partitionIndex: number, errorCode: number): PartitionResult {
  return { partitionIndex, lowWatermark: -1, errorCode };
}
