/** Pure functions that plan partition reassignments when nodes join, leave or are unevenly loaded. */
import { type NodeId, partitionName } from "../../base/ids.ts";
import { balanceReplicas, loadsOf, refillReplicas, spreadOverRacks } from "../../cluster/replica_placement.ts";
import { isInternalTopic } from "../../metadata/internal_topics.ts";
import { quorumSize } from "../../metadata/replication_factor.ts";
import type { Topic } from "../topic_registry.ts";
import type { OngoingReassignment } from "../../metadata/cluster_status.ts";

/** The cluster's topics and nodes, as seen from one node. */
export interface Layout {
  readonly topics: readonly Topic[];
  /** The nodes that are not leaving. */
  readonly staying: readonly NodeId[];
  readonly isUp: (node: NodeId) => boolean;
  readonly rackOf: (node: NodeId) => string | null;
  /** The empty node that has taken over a node's address, if any. */
  readonly successorOf?: (node: NodeId) => NodeId | null;
}

/** A reassignment temporarily needs a second replica, which requires `durability=fsync`. */
export function isMovable({ settings }: Topic): boolean {
  return settings.replica.durability === "fsync";
}

/**
 * Returns the reassignments that the controller starts automatically: those that raise a topic to its target
 * replication factor, and those that drain leaving nodes. Partitions without a leader are skipped until they have one.
 * So are those with more replicas than nodes remain, which happens if a topic is created while a removal is committed.
 */
export function requiredReassignments(layout: Layout): OngoingReassignment[] {
  const { topics, staying, isUp, rackOf } = layout;
  const live = staying.filter(isUp).length;
  const due = topics.filter(isMovable).flatMap(
    ({ entry: { name: topic, assignment, growsTo = 0 }, replicas: localReplicas }) => {
      const isInternal = isInternalTopic(topic);
      return assignment!.flatMap((nodes, partition) => {
        const replicasMin = isInternal
          ? quorumSize(nodes.length, live, staying.length)
          : Math.min(growsTo, staying.length === 2 ? 1 : staying.length);
        const isSatisfied = nodes.length >= replicasMin && nodes.every((node) => staying.includes(node));
        if (isSatisfied || localReplicas[partition]!.leader === null) return [];
        const replicas = isInternal ? replicasMin : Math.max(replicasMin, nodes.length);
        return replicas > staying.length ? [] : [{ topic, partition, nodes, replicas }];
      });
    },
  );
  if (due.length === 0) return [];
  const assignments = topics.flatMap(({ entry }) => entry.assignment!).map((nodes) => withSuccessors(nodes, layout));
  const wanted = due.map((partition) => ({ ...partition, nodes: withSuccessors(partition.nodes, layout) }));
  const placed = refillReplicas(wanted, loadsOf(staying, isUp, assignments, rackOf));
  return due.map(({ topic, partition, nodes: before }, at) => ({ topic, partition, nodes: placed[at]!, before }));
}

/** A successor takes over the replicas of the node that it replaces. */
function withSuccessors(nodes: readonly NodeId[], { staying, successorOf }: Layout): NodeId[] {
  return [...new Set(nodes.map((node) => staying.includes(node) ? node : successorOf?.(node) ?? node))];
}

/**
 * Returns the reassignments that spread internal topics over the racks. The controller starts them automatically,
 * because it creates these topics as soon as it is elected, when it may not know all nodes or their racks.
 */
export function internalRackReassignments({ topics: all, staying, isUp, rackOf }: Layout): OngoingReassignment[] {
  if (staying.every((node) => rackOf(node) === null)) return [];
  const topics = all.filter(({ entry }) => isInternalTopic(entry.name));
  const settled = topics.flatMap(({ entry: { name: topic, assignment, moves }, replicas }) =>
    assignment!.map((before, partition) => ({ topic, partition, before })).filter(({ partition }) =>
      replicas[partition]!.leader !== null && (moves.get(partition) ?? null) === null
    )
  );
  const loads = loadsOf(staying, isUp, topics.flatMap(({ entry }) => entry.assignment!), rackOf);
  const placed = spreadOverRacks(settled.map(({ before }) => before), loads);
  return settled.map((each, at) => ({ ...each, nodes: placed[at]! }))
    .filter(({ nodes, before }) => String(nodes) !== String(before));
}

/** Returns the reassignments that spread the partitions of user topics over the racks and the nodes that are up. */
export function balancingReassignments({ topics: all, staying, isUp, rackOf }: Layout): OngoingReassignment[] {
  const topics = all.filter(({ entry }) => !isInternalTopic(entry.name));
  const movable = topics.filter(isMovable).flatMap(({ entry: { name: topic, assignment }, replicas }) =>
    assignment!.map((before, partition) => ({ topic, partition, before, share: (partition + 0.5) / replicas.length }))
      .filter(({ partition }) => replicas[partition]!.leader !== null)
  );
  // Partitions are moved in list order, so interleave the topics to move an equal share of each.
  movable.sort((one, other) => one.share - other.share || (one.topic < other.topic ? -1 : 1));
  const loads = loadsOf(staying, isUp, topics.flatMap(({ entry }) => entry.assignment!), rackOf);
  const placed = balanceReplicas(movable.map(({ before }) => before), loads);
  return movable.map(({ topic, partition, before }, at) => ({ topic, partition, nodes: placed[at]!, before }))
    .filter(({ nodes, before }) => String(nodes) !== String(before));
}

/**
 * Returns the reason why `node` cannot be removed, with a remedy, or null if it can. `staying` lists the remaining
 * nodes.
 */
export function validateNodeRemoval(node: NodeId, { topics, staying, isUp }: Layout): string | null {
  if (staying.length === 0) return "it is the last node";
  for (const topic of topics) {
    const { name, assignment, moves } = topic.entry;
    for (const [partition, nodes] of assignment!.entries()) {
      if (nodes.length > staying.length && !isInternalTopic(name)) {
        return `${name} has ${nodes.length} replicas, but only ${staying.length} node(s) would remain. Add a ` +
          "node first";
      }
      const voters = moves.get(partition) ?? nodes;
      if (!voters.includes(node)) continue;
      const id = partitionName(name, partition);
      if (voters.length === 1 && !isUp(node)) {
        return `it is down and has the only replica of ${id}. Start it, or delete the topic`;
      }
      if (2 * voters.filter(isUp).length <= voters.length && topic.replicas[partition]!.leader === null) {
        return `${id} has no quorum without nodes ${voters.filter((each) => !isUp(each)).join(", ")}. ` +
          "Start them, or see sentinel cluster recover if they are permanently lost";
      }
      if (!isMovable(topic)) return `${id} cannot be reassigned. Set durability=fsync on the topic first`;
    }
  }
  return null;
}
