/** Assigns partition replicas to nodes. All functions are pure. */
import { assert } from "../base/assert.ts";
import type { NodeId } from "../base/ids.ts";

export interface PlaceableNode {
  readonly id: NodeId;
  readonly isUp: boolean;
  /** The number of replicas on the node. `preferred` counts those for which it is the preferred leader. */
  readonly replicas: number;
  readonly preferred: number;
}

/** Computes each node's load from the assignments of all partitions. */
export function loadsOf(
  nodes: readonly NodeId[],
  isUp: (node: NodeId) => boolean,
  placed: Iterable<readonly NodeId[]>,
): PlaceableNode[] {
  const loads = new Map(nodes.map((id) => [id, { id, isUp: isUp(id), replicas: 0, preferred: 0 }]));
  for (const partition of placed) {
    for (const [at, id] of partition.entries()) {
      const load = loads.get(id);
      if (load === undefined) continue;
      load.replicas += 1;
      if (at === 0) load.preferred += 1;
    }
  }
  return [...loads.values()];
}

/**
 * Returns each partition's nodes, preferred leader first. A partition is assigned to the nodes with the fewest
 * replicas, preferring nodes that are up. Among them, the node with the fewest preferred leaderships becomes the
 * preferred leader.
 */
export function placeReplicas(partitions: number, replicas: number, nodes: readonly PlaceableNode[]): NodeId[][] {
  assert(replicas >= 1 && replicas <= nodes.length, () => `Cannot place ${replicas} replicas on ${nodes.length} nodes`);
  const loads = nodes.map((node) => ({ ...node }));
  return Array.from({ length: partitions }, () => {
    loads.sort(byLoad);
    return assign(loads.slice(0, replicas));
  });
}

/** A partition's current nodes, preferred leader first, and its target replication factor. */
export interface WantedReplicas {
  readonly nodes: readonly NodeId[];
  readonly replicas: number;
}

/**
 * Reassigns partitions that need different replicas. Each partition keeps its replicas on `nodes` and gets the rest on
 * the least loaded nodes. The node with the fewest preferred leaderships becomes the preferred leader.
 */
export function refillReplicas(partitions: readonly WantedReplicas[], nodes: readonly PlaceableNode[]): NodeId[][] {
  const loads = nodes.map((node) => ({ ...node }));
  return partitions.map(({ nodes: before, replicas }) => {
    for (const load of loads) {
      if (before.includes(load.id)) load.replicas -= 1;
      if (before[0] === load.id) load.preferred -= 1;
    }
    const has = ({ id }: PlaceableNode): number => Number(before.includes(id));
    loads.sort((one, other) => has(other) - has(one) || byLoad(one, other));
    return assign(loads.slice(0, replicas));
  });
}

/**
 * Spreads the partitions evenly over `nodes`, whose loads already include them. A replica or a preferred leadership
 * moves only to a node that has at least two fewer. Replicas on other nodes are not moved.
 */
export function balanceReplicas(
  partitions: readonly (readonly NodeId[])[],
  nodes: readonly PlaceableNode[],
): NodeId[][] {
  const loads = nodes.map((node) => ({ ...node }));
  const placed = partitions.map((partition) => [...partition]);
  for (const improve of [moveReplica, movePreferredLeader]) {
    // This terminates because each step reduces the sum of the squared loads.
    for (let steps = 1; steps > 0;) steps = placed.filter((partition) => improve(partition, loads)).length;
  }
  return placed;
}

type Load = { -readonly [Name in keyof PlaceableNode]: PlaceableNode[Name] };

function moveReplica(partition: NodeId[], loads: Load[]): boolean {
  loads.sort(byLoad);
  const from = loads.findLast(({ id }) => partition.includes(id));
  const to = loads.find(({ id }) => !partition.includes(id));
  if (from === undefined || to === undefined || from.replicas - to.replicas < 2) return false;
  shift("replicas", from, to);
  if (partition[0] === from.id) shift("preferred", from, to);
  partition[partition.indexOf(from.id)] = to.id;
  return true;
}

function movePreferredLeader(partition: NodeId[], loads: Load[]): boolean {
  const from = loads.find(({ id }) => id === partition[0]);
  const to = loads.sort(byPreferredLeaders).find(({ id }) => partition.includes(id));
  if (from === undefined || to === undefined || from.preferred - to.preferred < 2) return false;
  shift("preferred", from, to);
  partition[partition.indexOf(to.id)] = from.id;
  partition[0] = to.id;
  return true;
}

function shift(field: "replicas" | "preferred", from: Load, to: Load): void {
  from[field] -= 1;
  to[field] += 1;
}

/** Assigns one partition to these nodes and updates their loads. */
function assign(chosen: Load[]): NodeId[] {
  chosen.sort(byPreferredLeaders);
  for (const node of chosen) node.replicas += 1;
  chosen[0]!.preferred += 1;
  return chosen.map(({ id }) => id);
}

function byLoad(one: PlaceableNode, other: PlaceableNode): number {
  return Number(other.isUp) - Number(one.isUp) || one.replicas - other.replicas || byPreferredLeaders(one, other);
}

function byPreferredLeaders(one: PlaceableNode, other: PlaceableNode): number {
  return Number(other.isUp) - Number(one.isUp) || one.preferred - other.preferred || one.id - other.id;
}
