/**
 * Assigns partition replicas to nodes. All functions are pure.
 *
 * Each partition is spread as evenly as possible over the racks, which minimizes the replicas lost with any one rack.
 * That takes precedence over an even load. A node without a rack counts as a rack of its own.
 */
import { assert } from "../base/assert.ts";
import type { NodeId } from "../base/ids.ts";

export interface PlaceableNode {
  readonly id: NodeId;
  readonly isUp: boolean;
  readonly rack?: string | null;
  /** The number of replicas on the node. `preferred` counts those for which it is the preferred leader. */
  readonly replicas: number;
  readonly preferred: number;
}

/** Computes each node's load from the assignments of all partitions. */
export function loadsOf(
  nodes: readonly NodeId[],
  isUp: (node: NodeId) => boolean,
  placed: Iterable<readonly NodeId[]>,
  rackOf: (node: NodeId) => string | null,
): PlaceableNode[] {
  const loads = new Map(nodes.map((id) => [id, { id, isUp: isUp(id), rack: rackOf(id), replicas: 0, preferred: 0 }]));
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
 * preferred leader. If a whole rack is down, it still gets its share, provided that the other replicas are a quorum.
 */
export function placeReplicas(partitions: number, replicas: number, nodes: readonly PlaceableNode[]): NodeId[][] {
  assert(replicas >= 1 && replicas <= nodes.length, () => `Cannot place ${replicas} replicas on ${nodes.length} nodes`);
  const loads = nodes.map((node) => ({ ...node }));
  return Array.from({ length: partitions }, () => {
    loads.sort(byLoad);
    const chosen: Load[] = [];
    while (chosen.length < replicas) {
      const mayBeDown = 2 * (chosen.filter(({ isUp }) => !isUp).length + 1) < replicas;
      chosen.push(nextReplica(chosen, loads, ({ isUp }) => isUp || mayBeDown ? 0 : 1));
    }
    return assign(chosen);
  });
}

/** A partition's current nodes, preferred leader first, and its target replication factor. */
export interface WantedReplicas {
  readonly nodes: readonly NodeId[];
  readonly replicas: number;
}

/**
 * Reassigns partitions that need different replicas. Each partition keeps its replicas on `nodes` and gets the rest on
 * the least loaded nodes. A node that is down is the last choice, whatever its rack, because the reassignment would wait
 * for it. The node with the fewest preferred leaderships becomes the preferred leader.
 */
export function refillReplicas(partitions: readonly WantedReplicas[], nodes: readonly PlaceableNode[]): NodeId[][] {
  const loads = nodes.map((node) => ({ ...node }));
  return partitions.map(({ nodes: before, replicas }) => {
    for (const load of loads) {
      if (before.includes(load.id)) load.replicas -= 1;
      if (before[0] === load.id) load.preferred -= 1;
    }
    loads.sort(byLoad);
    const rankOf = ({ id, isUp }: Load): number => (before.includes(id) ? 0 : 2) + Number(!isUp);
    const chosen: Load[] = [];
    while (chosen.length < replicas) chosen.push(nextReplica(chosen, loads, rankOf));
    return assign(chosen);
  });
}

/** Moves replicas between nodes that are up, but only as many as it takes to spread each partition over the racks. */
export function spreadOverRacks(
  partitions: readonly (readonly NodeId[])[],
  nodes: readonly PlaceableNode[],
): NodeId[][] {
  return improved(partitions, nodes, [moveToEmptierRack]);
}

/**
 * Spreads each partition over the racks, and then the partitions evenly over the nodes that are up, whose loads already
 * include them. For the latter, a replica or a preferred leadership moves only to a node that has at least two fewer.
 * Replicas on other nodes are not moved.
 */
export function balanceReplicas(
  partitions: readonly (readonly NodeId[])[],
  nodes: readonly PlaceableNode[],
): NodeId[][] {
  return improved(partitions, nodes, [moveToEmptierRack, moveToEmptierNode, movePreferredLeader]);
}

/** Applies each kind of step until it no longer changes any partition. */
function improved(
  partitions: readonly (readonly NodeId[])[],
  nodes: readonly PlaceableNode[],
  kinds: readonly ((partition: NodeId[], loads: Load[]) => boolean)[],
): NodeId[][] {
  const loads = nodes.map((node) => ({ ...node }));
  const placed = partitions.map((partition) => [...partition]);
  for (const improve of kinds) {
    // This terminates because each step reduces a sum of squares: of the replicas per rack, or of the loads.
    for (let steps = 1; steps > 0;) steps = placed.filter((partition) => improve(partition, loads)).length;
  }
  return placed;
}

type Load = { -readonly [Name in keyof PlaceableNode]: PlaceableNode[Name] };

/** Of the `loads` that are not chosen yet: the lowest rank, then the emptiest rack, then the first in the list. */
function nextReplica(chosen: readonly Load[], loads: readonly Load[], rankOf: (node: Load) => number): Load {
  return loads.filter((node) => !chosen.includes(node)).reduce((best, node) =>
    (rankOf(node) - rankOf(best) || rackPeers(node, chosen) - rackPeers(best, chosen)) < 0 ? node : best
  );
}

/** The number of `replicas` on other nodes in the rack of `node`. */
function rackPeers(node: Load, replicas: readonly Load[]): number {
  return node.rack == null ? 0 : replicas.filter((other) => other !== node && other.rack === node.rack).length;
}

function moveToEmptierRack(partition: NodeId[], loads: Load[]): boolean {
  return moveReplica(partition, loads, (_from, _to, rackPeersAdded) => rackPeersAdded < 0);
}

function moveToEmptierNode(partition: NodeId[], loads: Load[]): boolean {
  return moveReplica(partition, loads, (from, to, added) => added <= 0 && from.replicas - to.replicas >= 2);
}

/** Makes the first move that `isBetter` accepts, trying the most loaded source and the least loaded target first. */
function moveReplica(
  partition: NodeId[],
  loads: Load[],
  isBetter: (from: Load, to: Load, rackPeersAdded: number) => boolean,
): boolean {
  const replicas = loads.sort(byLoad).filter(({ id }) => partition.includes(id));
  for (const from of replicas.filter(({ isUp }) => isUp).reverse()) {
    const others = replicas.filter((replica) => replica !== from);
    const peers = rackPeers(from, others);
    const to = loads.find((node) =>
      node.isUp && !replicas.includes(node) && isBetter(from, node, rackPeers(node, others) - peers)
    );
    if (to === undefined) continue;
    shift("replicas", from, to);
    if (partition[0] === from.id) shift("preferred", from, to);
    partition[partition.indexOf(from.id)] = to.id;
    return true;
  }
  return false;
}

function movePreferredLeader(partition: NodeId[], loads: Load[]): boolean {
  const from = loads.find(({ id, isUp }) => isUp && id === partition[0]);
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
