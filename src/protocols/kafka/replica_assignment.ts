/** Validation of manual replica assignments. Error messages follow Kafka's. */
import type { NodeId } from "../../base/ids.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";

/**
 * Returns the nodes that replicas may be assigned to, which excludes nodes that are leaving the cluster. Nodes that are
 * down are included, because they create their replicas when they come back.
 */
export function nodesOf(broker: BrokerApi): ReadonlySet<NodeId> {
  const { nodes, down, leaving = [] } = broker.describeCluster();
  return new Set([...nodes, ...down].map(({ id }) => id).filter((id) => !leaving.includes(id)));
}

/**
 * Validates one partition's replica list and returns an error message or null. `count` is the replication factor of the
 * preceding partitions, if there are any.
 */
export function validateReplicaList(
  brokerIds: readonly number[],
  nodes: ReadonlySet<NodeId>,
  count: number | null = null,
): string | null {
  const includes = "The manual partition assignment includes";
  if (brokerIds.length === 0) return `${includes} an empty replica list.`;
  // Kafka sorts the ids first, which determines the id that the error reports.
  const sorted = [...brokerIds].sort((left, right) => left - right);
  for (const [at, brokerId] of sorted.entries()) {
    if (!nodes.has(brokerId)) return `${includes} broker ${brokerId}, but no such broker is registered.`;
    if (at > 0 && sorted[at - 1] === brokerId) return `${includes} the broker ${brokerId} more than once.`;
  }
  if (count === null || brokerIds.length === count) return null;
  return `${includes} a partition with ${brokerIds.length} replica(s), but this is not consistent with previous ` +
    `partitions, which have ${count} replica(s).`;
}

export interface PartitionAssignment {
  readonly partitionIndex: number;
  readonly brokerIds: readonly number[];
}

/** Validates the manual assignment of a new topic and returns an error message or null. */
export function validateAssignments(
  assignments: readonly PartitionAssignment[],
  nodes: ReadonlySet<NodeId>,
): string | null {
  const seen = new Set<number>();
  for (const { partitionIndex, brokerIds } of assignments) {
    if (seen.has(partitionIndex)) return `Found multiple manual partition assignments for partition ${partitionIndex}`;
    const error = validateReplicaList(brokerIds, nodes, seen.size === 0 ? null : assignments[0]!.brokerIds.length);
    if (error !== null) return error;
    seen.add(partitionIndex);
  }
  for (let partition = 0; partition < assignments.length; partition += 1) {
    if (!seen.has(partition)) return "partitions should be a consecutive 0-based integer sequence";
  }
  return null;
}
