import assert from "node:assert/strict";
import { test } from "node:test";
import { placeReplicas } from "../../src/cluster/replica_placement.ts";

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
