/** Verifies nodes that have moved, run on a copied or swapped data directory, or have different flags. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const THREE = "n1,n2,n3";

async function clusterWithRecord(overrides = {}) {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE, overrides);
  await world.send(nodes[1], "orders", "old");
  await world.pass(2_000);
  return { world, nodes };
}

async function staysUnready(world: OperatorFixture, node: OperatedNode, reason: RegExp): Promise<void> {
  await world.pass(10_000);
  assert.deepEqual([node.broker.isReady, node.failure], [false, null]);
  assert.match(node.lines.join("\n"), reason);
}

test("a node that starts at another address registers it and counts toward the quorum", async () => {
  const { world, nodes } = await clusterWithRecord();
  const moved = await world.serve("n7", "n1,n7", await world.stop(nodes[3]));
  // Neither list names the other node, so the address must come from the metadata.
  const disk = await world.stop(nodes[2]);
  world.crash(nodes[1]);
  await world.serve("n2", "n2", disk);
  await world.send(moved, "orders", "new");
  assert.deepEqual(await world.read(moved, "orders"), ["old", "new"]);
});

for (const list of ["m1,m2,m3", "n2,n3,n1"]) {
  test(`all nodes can move at once, from ${THREE} to ${list}`, async () => {
    const { world, nodes } = await clusterWithRecord();
    const disks = [nodes[1], nodes[2], nodes[3]].map((node) => world.crash(node));
    const moved = list.split(",").map((name, at) => world.launch(name, list, disks[at]));
    for (const node of moved) await world.ready(node);
    const finding = list.includes("n1")
      ? "another node runs there, so data directories may have been swapped"
      : "but runs at m1";
    assert.ok(moved[0]!.lines.join().includes(finding), moved[0]!.lines.join("\n"));
    await world.send(moved[0]!, "orders", "new");
    assert.deepEqual(await world.read(moved[2]!, "orders"), ["old", "new"]);
  });
}

deepTest("a moved node whose address is not in --cluster stays unready and says why", async () => {
  const { world, nodes } = await clusterWithRecord();
  const moved = world.launch("n7", THREE, await world.stop(nodes[3]));
  await staysUnready(world, moved, /node 3 is registered at n3:9094 .* no address in --cluster reaches it/);
});

deepTest("an address change waits for its feature level", async () => {
  const { world, nodes } = await clusterWithRecord({ featureLevelMax: 0 });
  const moved = world.launch("n7", "n1,n2,n7", await world.stop(nodes[3]));
  await staysUnready(world, moved, /but runs at n7:9094\. Changing an address needs feature level 1/);
  for (const node of [nodes[1], nodes[2]]) await world.serve(node.name, THREE, await world.stop(node));
  await world.ready(moved);
});

deepTest("a copy of a running node exits, even if it cannot reach the original", async () => {
  const { world, nodes } = await clusterWithRecord();
  world.networks.block("n8", "n3");
  for (const name of ["n7", "n8"]) {
    const copy = world.launch(name, `n1,n2,${name}`, nodes[3].disk.crash("kill"));
    await world.until(() => copy.failure !== null);
    assert.match(copy.failure!, /Node 3 is already running at its registered address n3:9094/);
    world.crash(copy);
  }
  assert.deepEqual([nodes[3].failure, nodes[3].broker.isReady], [null, true]);
});

test("the copy exits if it starts together with the original", async () => {
  const { world, nodes } = await clusterWithRecord();
  const disk = await world.stop(nodes[3]);
  const copy = world.launch("n7", "n1,n2,n7", disk.crash("kill"));
  const original = world.launch("n3", THREE, disk);
  await world.until(() => copy.failure !== null);
  world.crash(copy);
  await world.ready(original);
});

deepTest("the directory that a moved node left behind exits, and the node can still restart", async () => {
  const { world, nodes } = await clusterWithRecord();
  const disk = await world.stop(nodes[3]);
  const moved = await world.serve("n7", "n1,n2,n7", disk.crash("kill"));
  const stale = world.launch("n3", THREE, disk);
  await world.until(() => stale.failure !== null);
  assert.match(stale.failure!, /already running at its registered address n7:9094/);
  await world.serve("n7", "n1,n2,n7", await world.stop(moved));
});

deepTest("a node that moves after a power loss is not mistaken for a copy", async () => {
  const { world, nodes } = await clusterWithRecord();
  await world.serve("n7", "n1,n2,n7", world.crash(nodes[3], "lost"));
});

deepTest("only the node with a different --partitioner is unready, even while another node is down", async () => {
  const { world, nodes } = await clusterWithRecord();
  const different = world.launch("n3", THREE, await world.stop(nodes[3]), { partitioner: "fnv1a" });
  await staysUnready(world, different, /--partitioner is fnv1a on this node and murmur2 on node \d, so records/);
  assert.ok(nodes[1].broker.isReady && nodes[2].broker.isReady);
  await world.stop(nodes[2]);
  await world.pass(10_000);
  assert.deepEqual([nodes[1].broker.isReady, different.broker.isReady], [true, false]);
});

deepTest("--allow-mismatch permits a rolling change, and harmless differences are only logged", async () => {
  const { world, nodes } = await clusterWithRecord();
  for (const id of [1, 2, 3] as const) {
    const flags = { partitioner: "fnv1a", partitions: 4 } as const;
    nodes[id] = await world.serve(`n${id}`, THREE, await world.stop(nodes[id]), {
      ...flags,
      allowMismatch: ["partitioner"],
    });
    await world.pass(2_000);
    assert.ok(nodes[1].broker.isReady && nodes[2].broker.isReady && nodes[3].broker.isReady);
  }
  assert.match(nodes[1].lines.join("\n"), /--partitions is 4 on this node and 1 on node 2/);
});
