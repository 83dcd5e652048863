import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { UnauthenticatedPool } from "../../src/base/unauthenticated_pool.ts";

function openPool(sizeMax: number) {
  const pool = new UnauthenticatedPool(sizeMax);
  const evicted: string[] = [];
  return { pool, evicted, add: (peer: string) => pool.add(peer, () => evicted.push(peer)) };
}

test("UnauthenticatedPool evicts the oldest connection of the address or IPv6 /64 that has the most", () => {
  const { pool, evicted, add } = openPool(3);
  for (const peer of ["10.0.0.1:1", "[::1]:1", "[::2]:2", "[::3]:3", "[::4]:4"]) add(peer);
  deepEqual([evicted, pool.size], [["[::1]:1", "[::2]:2"], 3]);
});

test("UnauthenticatedPool evicts the oldest connection if all addresses have equally many", () => {
  const { evicted, add } = openPool(2);
  for (const host of [1, 2, 3, 4]) add(`10.0.0.${host}:1`);
  deepEqual(evicted, ["10.0.0.1:1", "10.0.0.2:1"]);
});

test("UnauthenticatedPool never evicts a connection that has left", () => {
  const { pool, evicted, add } = openPool(1);
  const leave = add("10.0.0.1:1");
  leave();
  add("10.0.0.1:2");
  leave();
  deepEqual([evicted, pool.size], [[], 1]);
  equal(pool.evictOne(), true);
  equal(pool.evictOne(), false);
});
