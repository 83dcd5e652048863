/** Replicas that a client chooses itself. Faults are in Kafka's words. */
import type { NodeId } from "../../base/ids.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";

/** Those that are down too: a replica there begins when its node is back. */
export function nodesOf(broker: BrokerApi): ReadonlySet<NodeId> {
  const { nodes, down, leaving = [] } = broker.describeCluster();
  return new Set([...nodes, ...down].map(({ id }) => id).filter((id) => !leaving.includes(id)));
}

/** What is wrong with one partition's replicas, or null. `count`: how many the partitions before it have. */
export function replicasFault(
  brokerIds: readonly number[],
  nodes: ReadonlySet<NodeId>,
  count: number | null = null,
): string | null {
  const includes = "The manual partition assignment includes";
  if (brokerIds.length === 0) return `${includes} an empty replica list.`;
  // Kafka sorts them before it looks.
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

/** What is wrong with the replicas of a new topic, or null. */
export function assignmentsFault(
  assignments: readonly PartitionAssignment[],
  nodes: ReadonlySet<NodeId>,
): string | null {
  const seen = new Set<number>();
  for (const { partitionIndex, brokerIds } of assignments) {
    if (seen.has(partitionIndex)) return `Found multiple manual partition assignments for partition ${partitionIndex}`;
    const fault = replicasFault(brokerIds, nodes, seen.size === 0 ? null : assignments[0]!.brokerIds.length);
    if (fault !== null) return fault;
    seen.add(partitionIndex);
  }
  for (let partition = 0; partition < assignments.length; partition += 1) {
    if (!seen.has(partition)) return "partitions should be a consecutive 0-based integer sequence";
  }
  return null;
}
