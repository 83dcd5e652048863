import assert from "node:assert/strict";
import { test } from "node:test";
import { balanceReplicas, loadsOf, placeReplicas, refillReplicas } from "../../src/cluster/replica_placement.ts";

const node = (id: number, { isUp = true, replicas = 0, preferred = 0 } = {}) => ({ id, isUp, replicas, preferred });

test("placeReplicas spreads replicas and preferred leaders evenly", () => {
  const placed = placeReplicas(6, 3, [1, 2, 3, 4].map((id) => node(id)));
  const count = (nodes: readonly number[]): number[] =>
    [1, 2, 3, 4].map((id) => nodes.filter((each) => each === id).length);
  assert.ok(count(placed.flat()).every((replicas) => replicas === 4 || replicas === 5));
  assert.ok(count(placed.map(([leader]) => leader!)).every((led) => led === 1 || led === 2));
  for (const nodes of placed) assert.equal(new Set(nodes).size, 3);
});

test("placeReplicas prefers nodes that are up, then those with the fewest replicas", () => {
  const nodes = [node(1, { replicas: 9 }), node(2, { isUp: false }), node(3, { replicas: 2 })];
  assert.deepEqual(placeReplicas(1, 1, nodes), [[3]]);
  assert.deepEqual(placeReplicas(1, 3, nodes), [[1, 3, 2]]);
});

/** Node `n` is in the rack named by the n-th letter. */
function inRacks(racks: string, placed: number[][] = [], down: readonly number[] = []) {
  return loadsOf([...racks].map((_, at) => at + 1), (id) => !down.includes(id), placed, (id) => racks[id - 1]!);
}

const racksOf = (racks: string, nodes: readonly number[]): string => nodes.map((id) => racks[id - 1]).sort().join("");

test("placeReplicas spreads each partition over the racks, even if they differ in size", () => {
  const racks = "aaaabbc";
  for (const nodes of placeReplicas(8, 3, inRacks(racks))) assert.equal(racksOf(racks, nodes), "abc");
  for (const nodes of placeReplicas(8, 5, inRacks(racks))) assert.equal(racksOf(racks, nodes), "aabbc");
});

test("placeReplicas uses a rack that is down only if the other replicas are a quorum", () => {
  assert.deepEqual(placeReplicas(1, 3, inRacks("aabc", [], [4])), [[1, 3, 4]]);
  assert.deepEqual(placeReplicas(1, 3, inRacks("aabc", [], [3, 4])), [[1, 2, 3]]);
  assert.deepEqual(placeReplicas(1, 1, inRacks("ab", [[2]], [1])), [[2]]);
});

test("refillReplicas adds replicas in the missing racks, unless those are down", () => {
  const [racks, placed] = ["aabbc", [[1, 3], [5], [5]]];
  const wanted = [{ nodes: [1, 3, 9], replicas: 3 }];
  assert.equal(racksOf(racks, refillReplicas(wanted, inRacks(racks, placed))[0]!), "abc");
  assert.equal(racksOf(racks, refillReplicas(wanted, inRacks(racks, placed, [5]))[0]!), "aab");
});

test("balanceReplicas repairs the spread over racks, and does not give it up for an even load", () => {
  const racks = "aaabbc";
  const before = Array.from({ length: 6 }, () => [1, 2, 4]);
  const placed = balanceReplicas(before, inRacks(racks, before));
  for (const nodes of placed) assert.equal(racksOf(racks, nodes), "abc");
  assert.deepEqual(inRacks(racks, placed).map(({ replicas }) => replicas), [2, 2, 2, 3, 3, 6]);
  assert.deepEqual(balanceReplicas(placed, inRacks(racks, placed)), placed);
});
