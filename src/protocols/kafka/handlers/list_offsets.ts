import type { Isolation, OffsetSpec } from "../../../partitions/types.ts";
import { toApiError } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { listOffsetsApi, type ListOffsetsRequest, type ListOffsetsResponse } from "../wire/messages/list_offsets.ts";

type RequestedPartition = ListOffsetsRequest["topics"][number]["partitions"][number];
type PartitionResponse = ListOffsetsResponse["topics"][number]["partitions"][number];

/** The negative timestamps that select a specific offset, with the first version that supports each. */
const SPECIAL_TIMESTAMPS: ReadonlyMap<number, { readonly spec: OffsetSpec; readonly sinceVersion: number }> = new Map([
  [-1, { spec: "latest", sinceVersion: 1 }],
  [-2, { spec: "earliest", sinceVersion: 1 }],
  [-3, { spec: "newest", sinceVersion: 7 }],
  [-4, { spec: "earliest-local", sinceVersion: 8 }],
  [-5, { spec: "latest-uploaded", sinceVersion: 9 }],
  [-6, { spec: "earliest-pending", sinceVersion: 11 }],
]);

const LEADER_EPOCH_VERSION = 4;
const READ_COMMITTED = 1;

/** ListOffsets (API 2). Looks up offsets by timestamp, or special offsets such as the earliest and the latest. */
export const listOffsetsHandler = defineHandler(listOffsetsApi, {
  async handle(request, context) {
    const isolation = request.isolationLevel === READ_COMMITTED ? "committed" : "uncommitted";
    const topics = [];
    for (const { name, partitions } of request.topics) {
      const duplicates = duplicateIndexes(partitions);
      const responses: PartitionResponse[] = [];
      // Run lookups sequentially. Each may read a file, and one request must not flood the disk queue.
      for (const partition of partitions) {
        responses.push(
          duplicates.has(partition.partitionIndex)
            ? failed(partition, KAFKA_ERRORS.INVALID_REQUEST)
            : await listOne(name, partition, isolation, context),
        );
      }
      topics.push({ name, partitions: responses });
    }
    return { topics };
  },
  fail: (request, { errorCode }) => ({
    topics: request.topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map((partition) => failed(partition, errorCode)),
    })),
  }),
});

async function listOne(
  topic: string,
  partition: RequestedPartition,
  isolation: Isolation,
  { broker, apiVersion, onInternalError }: RequestContext,
): Promise<PartitionResponse> {
  const { partitionIndex, timestamp, currentLeaderEpoch } = partition;
  const spec = specOf(timestamp, apiVersion);
  if (spec === null) return failed(partition, KAFKA_ERRORS.UNSUPPORTED_VERSION);
  try {
    const found = await broker.listOffset(topic, partitionIndex, spec, currentLeaderEpoch, isolation);
    const response = { partitionIndex, errorCode: KAFKA_ERRORS.NONE };
    if (found === null) return response;
    const { timestamp: foundTimestamp, offset, epoch } = found;
    const leaderEpoch = apiVersion < LEADER_EPOCH_VERSION ? undefined : epoch;
    return { ...response, timestamp: foundTimestamp, offset, leaderEpoch };
  } catch (thrown) {
    return failed(partition, toApiError(thrown, onInternalError).errorCode);
  }
}

function specOf(timestamp: number, apiVersion: number): OffsetSpec | null {
  if (timestamp >= 0) return timestamp;
  const special = SPECIAL_TIMESTAMPS.get(timestamp);
  return special === undefined || apiVersion < special.sinceVersion ? null : special.spec;
}

function duplicateIndexes(partitions: readonly RequestedPartition[]): ReadonlySet<number> {
  const seen = new Set<number>();
  const duplicates = new Set<number>();
  for (const { partitionIndex } of partitions) (seen.has(partitionIndex) ? duplicates : seen).add(partitionIndex);
  return duplicates;
}

function failed({ partitionIndex }: RequestedPartition, errorCode: number): PartitionResponse {
  return { partitionIndex, errorCode };
}
