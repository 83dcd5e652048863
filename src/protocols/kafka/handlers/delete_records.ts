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
    const topics: DeleteRecordsResponse["topics"][number][] = [];
    for (const [name, offsets] of offsetsByTopic(request)) {
      const partitions: PartitionResult[] = [];
      for (const [partition, offset] of offsets) partitions.push(await deleteBefore(name, partition, offset, context));
      topics.push({ name, partitions });
    }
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
  context: RequestContext,
): Promise<PartitionResult> {
  const { broker } = context;
  try {
    const lowWatermark = await broker.deleteRecords(topic, partition, offset === -1 ? "latest" : offset);
    if (lowWatermark === "policy_violation") return failed(partition, KAFKA_ERRORS.POLICY_VIOLATION);
    return { partitionIndex: partition, lowWatermark, errorCode: KAFKA_ERRORS.NONE };
  } catch (thrown) {
    return failed(partition, toApiError(thrown, context.onInternalError).errorCode);
  }
}

function failed(partitionIndex: number, errorCode: number): PartitionResult {
  return { partitionIndex, lowWatermark: -1, errorCode };
}
