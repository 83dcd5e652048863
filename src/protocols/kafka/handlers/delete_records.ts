/** DeleteRecords (API 21). Deletes all records before an offset. Offset −1 means the high watermark. */
import { isInternalTopic } from "../../../metadata/internal_topics.ts";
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
    if (broker.describeTopic(topic)?.partitions[partition] === undefined) {
      return failed(partition, KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION);
    }
    if (isInternalTopic(topic)) return failed(partition, KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION);
    if (!hasDeletePolicy(broker.describeTopicConfig(topic))) return failed(partition, KAFKA_ERRORS.POLICY_VIOLATION);
    const before = offset === -1 ? (await broker.offsetFor(topic, partition, "latest")).offset : offset;
    const lowWatermark = await broker.deleteRecordsBefore(topic, partition, before);
    return { partitionIndex: partition, lowWatermark, errorCode: KAFKA_ERRORS.NONE };
  } catch (thrown) {
    return failed(partition, toApiError(thrown, context.onInternalError).errorCode);
  }
}

/** Whether `cleanup.policy` includes `delete`. A compact-only topic must keep the latest record of every key. */
function hasDeletePolicy(entries: readonly { readonly name: string; readonly value: string | null }[] | null): boolean {
  const policy = entries?.find(({ name }) => name === "cleanup.policy")?.value ?? "delete";
  return policy.split(",").some((item) => item.trim() === "delete");
}

function failed(partitionIndex: number, errorCode: number): PartitionResult {
  return { partitionIndex, lowWatermark: -1, errorCode };
}
