import type { OffsetSpec } from "../../../partitions/types.ts";
import { toApiError } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { listOffsetsApi, type ListOffsetsRequest, type ListOffsetsResponse } from "../wire/messages/list_offsets.ts";

type RequestedPartition = ListOffsetsRequest["topics"][number]["partitions"][number];
type PartitionResponse = ListOffsetsResponse["topics"][number]["partitions"][number];

/** Timestamps that mean a place, with the first version that has them (protocol §11). */
const SPECIAL: ReadonlyMap<number, { readonly spec: OffsetSpec; readonly sinceVersion: number }> = new Map([
  [-1, { spec: "latest", sinceVersion: 1 }],
  [-2, { spec: "earliest", sinceVersion: 1 }],
  [-3, { spec: "newest", sinceVersion: 7 }],
  [-4, { spec: "earliest-local", sinceVersion: 8 }],
  [-5, { spec: "latest-uploaded", sinceVersion: 9 }],
  [-6, { spec: "earliest-pending", sinceVersion: 11 }],
]);

const LEADER_EPOCH_VERSION = 4;

/** Offsets by time, and the ends of partitions. */
export const listOffsetsHandler = defineHandler(listOffsetsApi, {
  async handle(request, context) {
    const topics = [];
    for (const { name, partitions } of request.topics) {
      const twice = indexesThatComeTwice(partitions);
      const responses: PartitionResponse[] = [];
      // One after another: each may read a file, and one request must not queue for all of them at once.
      for (const partition of partitions) {
        responses.push(
          twice.has(partition.partitionIndex)
            ? failed(partition, KAFKA_ERRORS.INVALID_REQUEST)
            : await listOne(name, partition, context),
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
  { broker, apiVersion, onInternalError }: RequestContext,
): Promise<PartitionResponse> {
  const { partitionIndex, timestamp, currentLeaderEpoch } = partition;
  const spec = specOf(timestamp, apiVersion);
  if (spec === null) return failed(partition, KAFKA_ERRORS.UNSUPPORTED_VERSION);
  try {
    const found = await broker.listOffset(topic, partitionIndex, spec, currentLeaderEpoch);
    const answer = { partitionIndex, errorCode: KAFKA_ERRORS.NONE };
    if (found === null) return answer;
    const { timestamp: foundTimestamp, offset, epoch } = found;
    const leaderEpoch = apiVersion < LEADER_EPOCH_VERSION ? undefined : epoch;
    return { ...answer, timestamp: foundTimestamp, offset, leaderEpoch };
  } catch (thrown) {
    return failed(partition, toApiError(thrown, onInternalError).errorCode);
  }
}

function specOf(timestamp: number, apiVersion: number): OffsetSpec | null {
  if (timestamp >= 0) return timestamp;
  const special = SPECIAL.get(timestamp);
  return special === undefined || apiVersion < special.sinceVersion ? null : special.spec;
}

function indexesThatComeTwice(partitions: readonly RequestedPartition[]): ReadonlySet<number> {
  const seen = new Set<number>();
  const twice = new Set<number>();
  for (const { partitionIndex } of partitions) (seen.has(partitionIndex) ? twice : seen).add(partitionIndex);
  return twice;
}

function failed({ partitionIndex }: RequestedPartition, errorCode: number): PartitionResponse {
  return { partitionIndex, errorCode };
}
