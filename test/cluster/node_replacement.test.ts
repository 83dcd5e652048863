/** Verifies that an empty node replaces the dead member at its address only when that is safe, and that removals can be cancelled. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Settings } from "../../src/base/settings.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture, replicasOf } from "./operator_fixture.ts";

const THREE = "n1,n2,n3";
const FOUR = "n1,n2,n3,n4";
const FIVE = "n1,n2,n3,n4,n5";
const SOON = { replaceNodeAfterMs: 2_000 };

/** Bootstraps a cluster that has one record in `orders`, with replicas on nodes 1 to 3. */
async function start(list: string, settings: Partial<Settings> = SOON, seed = 1) {
  const world = new OperatorFixture(seed);
  const nodes = await world.bootstrap(list, settings);
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "old");
  const empty = (name: string): OperatedNode => world.launch(name, list, undefined, settings);
  return { world, nodes, empty };
}

const reasonsOf = ({ broker }: OperatedNode): string => broker.notReadyReasons.join("\n");
const idsOf = async (world: OperatorFixture, { broker }: OperatedNode): Promise<string> =>
  (await world.done(broker.placement.status())).nodes.map(({ id }) => id).join();

deepTest("replacement: replacing every node with an empty one, waiting only for readiness, loses nothing", async () => {
  for (const seed of [1, 2, 3]) {
    const { world, nodes, empty } = await start(THREE, SOON, seed);
    const sent = ["old"];
    let last = nodes[1];
    for (const node of [nodes[1], nodes[2], nodes[3]]) {
      // The last node of one step is lost as soon as it is ready, without any time to catch up further.
      world.crash(node, seed === 2 ? "lost" : "kill");
      last = await world.ready(empty(node.name));
      if (seed === 3) await world.send(last, "orders", sent[sent.push(node.name) - 1]!);
    }
    assert.deepEqual(await world.read(last, "orders"), sent);
    assert.deepEqual([replicasOf(last, "orders"), await idsOf(world, last)], ["4,5,6", "4,5,6"]);
  }
});

test("replacement: an empty node gets no replicas and is not ready until the delay has passed", async () => {
  const { world, nodes, empty } = await start(THREE, { replaceNodeAfterMs: 8_000 });
  world.crash(nodes[3]);
  const fresh = empty("n3");
  await world.pass(6_000);
  assert.match(reasonsOf(fresh), /waiting to replace node 3: that node must have been down for 8000 ms/);
  await world.done(nodes[1].broker.createTopic("later"));
  assert.deepEqual([replicasOf(fresh, "orders"), replicasOf(nodes[1], "later")], ["1,2,3", "1,2,3"]);
  await world.ready(fresh);
  assert.deepEqual([replicasOf(fresh, "orders"), replicasOf(fresh, "later")], ["1,2,4", "1,2,4"]);
  const log = [...nodes[1].lines, ...nodes[2].lines].join("\n");
  assert.match(log, /Node 4 \(n3:9094\) joined[^]*Replacing node 3 with node 4[^]*Node 3 was removed .* by node 4/);
});

test("replacement: no new partition depends on a node that is removed if the old directory returns", async () => {
  const { world, nodes, empty } = await start(THREE, { autoReplace: false });
  const { broker } = nodes[1];
  world.crash(nodes[3]);
  empty("n3");
  await world.pass(4_000);
  await world.done(broker.placement.throttle(1));
  await world.done(broker.placement.removeNode(3));
  for (const replicas of [1, 2]) {
    await world.done(broker.createTopic(`new${replicas}`, { partitions: 3, replicas }));
    const placed = broker.describeTopic(`new${replicas}`)!.partitions.flatMap((partition) => partition.replicas);
    assert.deepEqual([[...new Set(placed)].sort(), broker.describeCluster().leaving], [[1, 2], [3]]);
  }
});

deepTest("replacement: with --auto-replace=false, the empty node waits for cluster remove", async () => {
  const { world, nodes, empty } = await start(THREE, { ...SOON, autoReplace: false });
  world.crash(nodes[3]);
  const fresh = empty("n3");
  await world.pass(10_000);
  assert.match(reasonsOf(fresh), /automatic replacement is disabled .* sentinel cluster remove 3/);
  await world.done(fresh.broker.placement.removeNode(3));
  await assert.rejects(world.done(fresh.broker.placement.cancelRemoval(3)), /node 4 has taken over its address/);
  await world.ready(fresh);
  assert.equal(replicasOf(fresh, "orders"), "1,2,4");
});

deepTest("replacement: a sole replica is never recreated empty, and returns when its volume is mounted", async () => {
  const { world, nodes, empty } = await start(THREE);
  await world.done(nodes[1].broker.createTopic("single", { assignment: [[3]] }));
  await world.send(nodes[1], "single", "only copy");
  const disk = world.crash(nodes[3]);
  const fresh = empty("n3");
  await world.pass(10_000);
  assert.match(reasonsOf(fresh), /no live quorum without it: single-0\./);
  assert.deepEqual([replicasOf(fresh, "single"), replicasOf(fresh, "orders")], ["3", "1,2,3"]);
  world.crash(fresh);
  const back = await world.serve("n3", THREE, disk, SOON);
  assert.deepEqual(await world.read(back, "single"), ["only copy"]);
  await world.pass(LIMITS.replacementAbandonMs + 5_000);
  assert.deepEqual([await idsOf(world, back), reasonsOf(back)], ["1,2,3", ""]);
});

deepTest("replacement: it waits for a partition's quorum, and the successor takes over the replicas", async () => {
  const { world, nodes, empty } = await start(FIVE);
  await world.pass(3_000);
  const disk = world.crash(nodes[2]);
  world.crash(nodes[3]);
  const fresh = empty("n3");
  await world.pass(10_000);
  assert.match(reasonsOf(fresh), /no live quorum without it: orders-0\./);
  await world.serve("n2", FIVE, disk, SOON);
  await world.ready(fresh);
  assert.deepEqual([replicasOf(fresh, "orders"), await world.read(fresh, "orders")], ["1,2,6", ["old"]]);
});

deepTest("replacement: a host can lose its disk again at any point of its replacement", async () => {
  for (const afterMs of [1_000, 3_000, 3_500, 4_000, 5_000]) {
    const { world, nodes, empty } = await start(THREE);
    world.crash(nodes[3]);
    const second = empty("n3");
    await world.pass(afterMs);
    world.crash(second);
    const third = await world.ready(empty("n3"));
    assert.deepEqual([replicasOf(third, "orders"), await idsOf(world, third)], ["1,2,5", "1,2,5"]);
    world.crash(nodes[1]);
    await world.pass(3_000);
    assert.deepEqual(await world.read(third, "orders"), ["old"]);
  }
});

deepTest("replacement: a node that returns while its successor is dead is kept", async () => {
  const { world, nodes, empty } = await start(THREE);
  const disk = world.crash(nodes[3]);
  const fresh = empty("n3");
  await world.until(() => nodes[1].broker.placement.moves().length > 0, "the replacement to start");
  world.crash(fresh);
  const back = world.launch("n3", THREE, disk, SOON);
  await world.pass(LIMITS.replacementAbandonMs + 10_000);
  assert.deepEqual([await idsOf(world, back), replicasOf(back, "orders"), reasonsOf(back)], ["1,2,3", "1,2,3", ""]);
});

deepTest("replacement: the replaced data directory is rejected unchanged, and can be used for recovery", async () => {
  const { world, nodes, empty } = await start(THREE);
  await world.pass(1_000);
  const disk = world.crash(nodes[3]);
  const fresh = await world.ready(empty("n3"));
  world.crash(fresh);
  const changes: string[] = [];
  disk.before = ({ operation, path }) => void (/write|truncate|rename|remove/i.test(operation) && changes.push(path));
  const returned = world.launch("n3", THREE, disk);
  await world.until(() => returned.failure !== null, "the rejection");
  assert.match(returned.failure!, /^Node 3 was removed/);
  assert.deepEqual(changes, []);
  for (const node of [nodes[1], nodes[2]]) world.crash(node);
  const process = world.process("n3", world.crash(returned));
  await world.done(world.recover(process));
  assert.deepEqual(await world.read(await world.serve("n3", THREE, world.crash(process)), "orders"), ["old"]);
});

test("removal: a removal that is stuck on a full disk gives the reason, and can be cancelled", async () => {
  const { world, nodes } = await start(FOUR);
  const { placement } = nodes[1].broker;
  nodes[4].disk.before = ({ operation, path }) => {
    if (operation === "write" && /orders-0.*\.log$/.test(path)) throw new PlatformError("no_space", operation, path);
  };
  await world.done(placement.removeNode(3));
  await world.pass(5_000);
  assert.deepEqual((await world.done(placement.status())).removals, [
    { node: 3, waitingFor: ["These partitions cannot be copied to node 4 (its disk is full): orders-0"] },
  ]);
  await world.done(placement.cancelRemoval(3));
  await world.placed(nodes[1], "orders", "1,2,3");
  await world.pass(2_000);
  assert.deepEqual([(await world.done(placement.status())).removals, nodes[3].failure], [[], null]);
  await assert.rejects(world.done(placement.cancelRemoval(9)), /Node 9 does not exist/);
});
