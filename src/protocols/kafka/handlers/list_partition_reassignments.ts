/** ListPartitionReassignments (API 46, KIP-455). Lists the reassignments in progress. */
import type { OngoingReassignment } from "../../../metadata/cluster_status.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { listPartitionReassignmentsApi } from "../wire/messages/list_partition_reassignments.ts";

export const listPartitionReassignmentsHandler = defineHandler(listPartitionReassignmentsApi, {
  handle({ topics }, { broker }) {
    const isRequested = ({ topic, partition }: OngoingReassignment): boolean =>
      topics?.some(({ name, partitionIndexes }) => name === topic && partitionIndexes.includes(partition)) ?? true;
    const reassignments = Map.groupBy(broker.placement.moves().filter(isRequested), ({ topic }) => topic);
    return {
      throttleTimeMs: 0,
      errorCode: KAFKA_ERRORS.NONE,
      errorMessage: null,
      topics: [...reassignments].map(([name, partitions]) => ({ name, partitions: partitions.map(described) })),
    };
  },
  fail: (_request, error) => ({ throttleTimeMs: 0, ...error, topics: [] }),
});

function described({ partition, nodes, before }: OngoingReassignment) {
  const addingReplicas = nodes.filter((node) => !before.includes(node));
  const removingReplicas = before.filter((node) => !nodes.includes(node));
  return { partitionIndex: partition, replicas: [...nodes, ...removingReplicas], addingReplicas, removingReplicas };
}
