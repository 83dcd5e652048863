/**
 * AlterPartitionReassignments (API 45, KIP-455). Sets the target replicas of partitions. The response is sent once the
 * new assignment is committed to the metadata log, and ListPartitionReassignments reports the reassignments still in
 * progress. Error messages follow Kafka's ReplicationControlManager where it has an equivalent.
 */
import type { BrokerApi } from "../../../broker/broker_api.ts";
import type { PartitionPlacement } from "../../../broker/operations/cluster.ts";
import { type AdminError, adminError, NO_ADMIN_ERROR } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { nodesOf, validateReplicaList } from "../replica_assignment.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  alterPartitionReassignmentsApi,
  type AlterPartitionReassignmentsRequest,
} from "../wire/messages/alter_partition_reassignments.ts";

type RequestedPartition = AlterPartitionReassignmentsRequest["topics"][number]["partitions"][number];

export const alterPartitionReassignmentsHandler = defineHandler(alterPartitionReassignmentsApi, {
  async handle({ allowReplicationFactorChange, topics }, context) {
    const placements = context.broker.placement.describe(topics.map(({ name }) => name));
    const responses = await Promise.all(topics.map(async ({ name, partitions }) => {
      const errors = partitions.map((requested) =>
        validateReassignment(context.broker, name, placements.get(name), requested, allowReplicationFactorChange)
      );
      const valid = partitions.filter((_, at) => errors[at] === null);
      const outcome = valid.length === 0 ? NO_ADMIN_ERROR : await reassign(context, name, valid);
      return {
        name,
        partitions: partitions.map(({ partitionIndex }, at) => ({ partitionIndex, ...(errors[at] ?? outcome) })),
      };
    }));
    return {
      throttleTimeMs: 0,
      allowReplicationFactorChange,
      errorCode: KAFKA_ERRORS.NONE,
      errorMessage: null,
      responses,
    };
  },
  fail: ({ allowReplicationFactorChange }, error) => ({
    throttleTimeMs: 0,
    allowReplicationFactorChange,
    ...error,
    responses: [],
  }),
});

async function reassign(
  context: RequestContext,
  topic: string,
  partitions: readonly RequestedPartition[],
): Promise<AdminError> {
  try {
    const wanted = partitions.map(({ partitionIndex, replicas }) => [partitionIndex, replicas] as const);
    await context.broker.placement.reassign(topic, wanted);
    return NO_ADMIN_ERROR;
  } catch (thrown) {
    return adminError(thrown, context);
  }
}

/**
 * Runs the checks that need only local metadata, and returns null if they pass. Null `replicas` cancels the ongoing
 * reassignment.
 */
function validateReassignment(
  broker: BrokerApi,
  topic: string,
  placements: readonly PartitionPlacement[] | undefined,
  { partitionIndex: partition, replicas }: RequestedPartition,
  mayChangeCount: boolean,
): AdminError | null {
  const errorCode = KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION;
  if (placements === undefined) return { errorCode, errorMessage: `Unable to find a topic named ${topic}.` };
  const placement = placements[partition];
  if (placement === undefined) {
    return { errorCode, errorMessage: `Unable to find partition ${topic}:${partition}.` };
  }
  const { targetReplicas } = placement;
  if (replicas === null) {
    return targetReplicas === null ? { errorCode: KAFKA_ERRORS.NO_REASSIGNMENT_IN_PROGRESS, errorMessage: null } : null;
  }
  const errorMessage = validateReplicaList(replicas, nodesOf(broker));
  if (errorMessage !== null) return { errorCode: KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, errorMessage };
  const count = (targetReplicas ?? placement.replicas).length;
  if (mayChangeCount || replicas.length === count) return null;
  return {
    errorCode: KAFKA_ERRORS.INVALID_REPLICATION_FACTOR,
    errorMessage: `The replication factor is changed from ${count} to ${replicas.length}`,
  };
}
