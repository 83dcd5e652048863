/** Which partitions should go to other nodes: because nodes have come, or leave, or have too much. Pure. */
import { type NodeId, partitionName } from "../../base/ids.ts";
import { balanceReplicas, loadsOf, refillReplicas } from "../../cluster/replica_placement.ts";
import { isInternalTopic } from "../../metadata/internal_topics.ts";
import { safeReplicas } from "../../metadata/replication_factor.ts";
import type { Topic } from "../topic_registry.ts";
import type { OngoingReassignment } from "../../metadata/cluster_status.ts";

/** A cluster as one of its nodes sees it. */
export interface Layout {
  readonly topics: readonly Topic[];
  /** The nodes that do not leave. */
  readonly staying: readonly NodeId[];
  readonly isUp: (node: NodeId) => boolean;
}

/** Only what is synced can have a second replica, which it needs on its way. */
export function isMovable({ settings }: Topic): boolean {
  return settings.replica.durability === "fsync";
}

/**
 * Moves that the controller starts by itself: topics grow, and nodes that leave are emptied. A partition without a
 * leader waits.
 */
export function requiredReassignments({ topics, staying, isUp }: Layout): OngoingReassignment[] {
  const due = topics.filter(isMovable).flatMap(({ entry: { name: topic, assignment, growsTo = 0 }, replicas: own }) => {
    const isInternal = isInternalTopic(topic);
    const least = isInternal
      ? safeReplicas(staying.length)
      : Math.min(growsTo, staying.length === 2 ? 1 : staying.length);
    return assignment!.flatMap((nodes, partition) => {
      const isWell = nodes.length >= least && nodes.every((node) => staying.includes(node));
      if (isWell || own[partition]!.leader === null) return [];
      return [{ topic, partition, nodes, replicas: isInternal ? least : Math.max(least, nodes.length) }];
    });
  });
  if (due.length === 0) return [];
  const placed = refillReplicas(due, loadsOf(staying, isUp, topics.flatMap(({ entry }) => entry.assignment!)));
  return due.map(({ topic, partition, nodes: before }, at) => ({ topic, partition, nodes: placed[at]!, before }));
}

/** The moves that spread the users' partitions evenly over the nodes that are up. */
export function balancingReassignments({ topics: all, staying, isUp }: Layout): OngoingReassignment[] {
  const topics = all.filter(({ entry }) => !isInternalTopic(entry.name));
  const movable = topics.filter(isMovable).flatMap(({ entry: { name: topic, assignment }, replicas }) =>
    assignment!.map((before, partition) => ({ topic, partition, before, share: (partition + 0.5) / replicas.length }))
      .filter(({ partition }) => replicas[partition]!.leader !== null)
  );
  // The first ones are those that move: an equal share of each topic.
  movable.sort((one, other) => one.share - other.share || (one.topic < other.topic ? -1 : 1));
  const loads = loadsOf(staying.filter(isUp), isUp, topics.flatMap(({ entry }) => entry.assignment!));
  const placed = balanceReplicas(movable.map(({ before }) => before), loads);
  return movable.map(({ topic, partition, before }, at) => ({ topic, partition, nodes: placed[at]!, before }))
    .filter(({ nodes, before }) => String(nodes) !== String(before));
}

/** Why `node` cannot leave the others, which are `staying`, and what to do about it. Null: it can. */
export function removalFault(node: NodeId, { topics, staying, isUp }: Layout): string | null {
  if (staying.length === 0) return "it is the last one";
  for (const topic of topics) {
    const { name, assignment, moves } = topic.entry;
    for (const [partition, nodes] of assignment!.entries()) {
      if (nodes.length > staying.length && !isInternalTopic(name)) {
        return `${name} has ${nodes.length} replicas, and ${staying.length} of the nodes would be left. Add a node first`;
      }
      const voters = moves.get(partition) ?? nodes;
      if (!voters.includes(node)) continue;
      const id = partitionName(name, partition);
      if (voters.length === 1 && !isUp(node)) {
        return `it is down and has the only replica of ${id}. Start it, or delete the topic`;
      }
      if (2 * voters.filter(isUp).length <= voters.length && topic.replicas[partition]!.leader === null) {
        return `${id} has no majority without nodes ${voters.filter((each) => !isUp(each)).join(", ")}. ` +
          "Start them; if they are gone for good, see sentinel cluster recover";
      }
      if (!isMovable(topic)) return `${id} is not synced, so it cannot move. Give the topic durability=fsync first`;
    }
  }
  return null;
}
