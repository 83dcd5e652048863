/** Where the replicas of partitions go. Pure. */
import { assert } from "../base/assert.ts";
import type { NodeId } from "../base/ids.ts";

export interface PlaceableNode {
  readonly id: NodeId;
  readonly isUp: boolean;
  /** Replicas that it has now, and how many of them it should lead. */
  readonly replicas: number;
  readonly preferred: number;
}

/** What each node has, by the nodes of all partitions that there are. */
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
 * The nodes of each partition, the preferred leader first. A partition goes to the nodes that have least, those that are up
 * first, and is led by the one among them that leads least.
 */
export function placeReplicas(partitions: number, replicas: number, nodes: readonly PlaceableNode[]): NodeId[][] {
  assert(replicas >= 1 && replicas <= nodes.length, () => `${replicas} replicas on ${nodes.length} nodes`);
  const loads = nodes.map((node) => ({ ...node }));
  return Array.from({ length: partitions }, () => {
    loads.sort(byLoad);
    return take(loads.slice(0, replicas));
  });
}

/** A partition's nodes, the preferred leader first, and how many it should have. */
export interface WantedReplicas {
  readonly nodes: readonly NodeId[];
  readonly replicas: number;
}

/**
 * The nodes of partitions that need other replicas. Each keeps what it has on `nodes`, gets the rest where there is least,
 * and is led by the one that leads least.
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
    return take(loads.slice(0, replicas));
  });
}

/**
 * The same partitions, spread evenly over `nodes`, whose loads count them already. A replica, or the first place, goes only
 * to a node that has at least two fewer. What is on other nodes stays.
 */
export function balanceReplicas(
  partitions: readonly (readonly NodeId[])[],
  nodes: readonly PlaceableNode[],
): NodeId[][] {
  const loads = nodes.map((node) => ({ ...node }));
  const placed = partitions.map((partition) => [...partition]);
  for (const improve of [moveReplica, moveLead]) {
    // Each step makes the sum of the loads' squares smaller, so this ends.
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

function moveLead(partition: NodeId[], loads: Load[]): boolean {
  const from = loads.find(({ id }) => id === partition[0]);
  const to = loads.sort(byLeads).find(({ id }) => partition.includes(id));
  if (from === undefined || to === undefined || from.preferred - to.preferred < 2) return false;
  shift("preferred", from, to);
  partition[partition.indexOf(to.id)] = from.id;
  partition[0] = to.id;
  return true;
}

function shift(what: "replicas" | "preferred", from: Load, to: Load): void {
  from[what] -= 1;
  to[what] += 1;
}

/** Gives one partition to these nodes. */
function take(chosen: Load[]): NodeId[] {
  chosen.sort(byLeads);
  for (const node of chosen) node.replicas += 1;
  chosen[0]!.preferred += 1;
  return chosen.map(({ id }) => id);
}

function byLoad(one: PlaceableNode, other: PlaceableNode): number {
  return Number(other.isUp) - Number(one.isUp) || one.replicas - other.replicas || byLeads(one, other);
}

function byLeads(one: PlaceableNode, other: PlaceableNode): number {
  return Number(other.isUp) - Number(one.isUp) || one.preferred - other.preferred || one.id - other.id;
}
