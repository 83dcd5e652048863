/**
 * AlterPartitionReassignments (API 45): says where partitions belong from now on. The answer comes when that is written
 * down; ListPartitionReassignments tells which are still on their way. Faults are in Kafka's words where it has some
 * (ReplicationControlManager).
 */
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { adminError, type Fault, NO_FAULT } from "../admin_error.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { nodesOf, replicasFault } from "../replica_assignment.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  alterPartitionReassignmentsApi,
  type AlterPartitionReassignmentsRequest,
} from "../wire/messages/alter_partition_reassignments.ts";

type AskedPartition = AlterPartitionReassignmentsRequest["topics"][number]["partitions"][number];

export const alterPartitionReassignmentsHandler = defineHandler(alterPartitionReassignmentsApi, {
  async handle({ allowReplicationFactorChange, topics }, context) {
    const responses = await Promise.all(topics.map(async ({ name, partitions }) => {
      const faults = partitions.map((asked) => faultOf(context.broker, name, asked, allowReplicationFactorChange));
      const good = partitions.filter((_, at) => faults[at] === null);
      const outcome = good.length === 0 ? NO_FAULT : await reassign(context, name, good);
      return {
        name,
        partitions: partitions.map(({ partitionIndex }, at) => ({ partitionIndex, ...(faults[at] ?? outcome) })),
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

async function reassign(context: RequestContext, topic: string, partitions: readonly AskedPartition[]): Promise<Fault> {
  try {
    const wanted = partitions.map(({ partitionIndex, replicas }) => [partitionIndex, replicas] as const);
    await context.broker.placement.reassign(topic, wanted);
    return NO_FAULT;
  } catch (thrown) {
    return adminError(thrown, context);
  }
}

/** Checks that need no other node; null when they pass. `replicas` null: end the move that is under way. */
function faultOf(
  broker: BrokerApi,
  topic: string,
  { partitionIndex: partition, replicas }: AskedPartition,
  mayChangeCount: boolean,
): Fault | null {
  const partitions = broker.partitionCount(topic);
  const errorCode = KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION;
  if (partitions === null) return { errorCode, errorMessage: `Unable to find a topic named ${topic}.` };
  if (partition < 0 || partition >= partitions) {
    return { errorCode, errorMessage: `Unable to find partition ${topic}:${partition}.` };
  }
  const move = broker.placement.moves().find((each) => each.topic === topic && each.partition === partition);
  if (replicas === null) {
    return move === undefined ? { errorCode: KAFKA_ERRORS.NO_REASSIGNMENT_IN_PROGRESS, errorMessage: null } : null;
  }
  const errorMessage = replicasFault(replicas, nodesOf(broker));
  if (errorMessage !== null) return { errorCode: KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, errorMessage };
  const count = move?.nodes.length ?? broker.describeTopic(topic)!.partitions[partition]!.replicas.length;
  if (mayChangeCount || replicas.length === count) return null;
  return {
    errorCode: KAFKA_ERRORS.INVALID_REPLICATION_FACTOR,
    errorMessage: `The replication factor is changed from ${count} to ${replicas.length}`,
  };
}
