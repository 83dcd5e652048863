/** Pure functions that explain what the removal or replacement of a node is waiting for. */
import { type NodeId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ReplicaProblem } from "../../metadata/cluster_status.ts";
import { isInternalTopic } from "../../metadata/internal_topics.ts";
import { isMovable, type Layout, validateNodeRemoval } from "./reassignment_planner.ts";

interface PartitionLayout {
  readonly name: string;
  /** The target replicas. `before` is null unless a reassignment is in progress. */
  readonly nodes: readonly NodeId[];
  readonly before: readonly NodeId[] | null;
  readonly leader: NodeId | null;
  readonly isMovable: boolean;
  readonly isInternal: boolean;
}

/**
 * Returns why the dead `node` cannot be replaced, or null if it can. Each of its partitions needs a live quorum on other
 * nodes, because only their leader is certain to have every acknowledged record.
 */
export function replacementObstacle(node: NodeId, layout: Layout): string | null {
  const hasLiveMajority = (voters: readonly NodeId[]): boolean => 2 * voters.filter(layout.isUp).length > voters.length;
  const lost = partitionsOf(layout).filter((partition) => isOn(partition, node)).filter(({ nodes, before, leader }) =>
    leader === null || !layout.isUp(leader) || ![nodes, before ?? nodes].some(hasLiveMajority)
  );
  if (lost.length === 0) return validateNodeRemoval(node, layout);
  return `these partitions have no live quorum without it: ${namesOf(lost)}. Restore its data directory, start the ` +
    "other nodes, or see sentinel cluster recover if the data is permanently lost";
}

/** Returns what must happen to the partitions before the leaving `node` can be removed. Empty if nothing remains. */
export function drainObstacles(node: NodeId, layout: Layout, problems: readonly ReplicaProblem[] = []): string[] {
  // A partition whose target changed midway may have voters that the metadata does not list, so every reassignment
  // must finish.
  const pending = partitionsOf(layout).filter((partition) => isOn(partition, node) || partition.before !== null);
  const added = ({ nodes, before }: PartitionLayout): NodeId[] => nodes.filter((id) => before?.includes(id) === false);
  const problemsOf = Map.groupBy(problems, ({ topic, partition }) => partitionName(topic, partition));
  const reasonOf = (partition: PartitionLayout): string => {
    if (partition.leader === null) return "have no leader";
    if (!partition.isMovable) return "cannot be reassigned until their topic has durability=fsync";
    if (!partition.isInternal && partition.nodes.length > layout.staying.length) {
      return `have more replicas than the ${layout.staying.length} remaining node(s), so a node must be added`;
    }
    const down = added(partition).find((id) => !layout.isUp(id));
    if (down !== undefined) return `cannot be copied to node ${down}, which is down`;
    const problem = problemsOf.get(partition.name)?.find((each) => added(partition).includes(each.node));
    const isStuck = problem !== undefined && !problem.detail.startsWith("it is being copied");
    return isStuck ? `cannot be copied to node ${problem.node} (${problem.detail})` : "are being reassigned";
  };
  return [...Map.groupBy(pending, reasonOf)].slice(0, LIMITS.removalPartitionsListedMax)
    .map(([reason, partitions]) => `These partitions ${reason}: ${namesOf(partitions)}`);
}

function partitionsOf({ topics }: Layout): PartitionLayout[] {
  return topics.flatMap((topic) =>
    topic.entry.assignment!.map((nodes, partition) => ({
      name: partitionName(topic.entry.name, partition),
      nodes,
      before: topic.entry.moves.get(partition) ?? null,
      leader: topic.replicas[partition]!.leader,
      isMovable: isMovable(topic),
      isInternal: isInternalTopic(topic.entry.name),
    }))
  );
}

function isOn({ nodes, before }: PartitionLayout, node: NodeId): boolean {
  return nodes.includes(node) || before?.includes(node) === true;
}

function namesOf(partitions: readonly PartitionLayout[]): string {
  const listed = partitions.slice(0, LIMITS.removalPartitionsListedMax).map(({ name }) => name).join(", ");
  const omitted = partitions.length - LIMITS.removalPartitionsListedMax;
  return omitted > 0 ? `${listed} and ${omitted} more` : listed;
}
