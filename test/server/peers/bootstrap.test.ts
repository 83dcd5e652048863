/** Tests cluster bootstrap over a simulated network, with crashes between all writes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CrashMode } from "../../storage/faulty_disk.ts";
import { bySize, deepTest } from "../../test_size.ts";
import { PeerWorld, type TestNode } from "./peer_world.ts";

const LIST = "n1,n2,n3";
const NAMES = ["n1", "n2", "n3"];

/** Asserts that all nodes are in one cluster with IDs in list order, and returns its ID. */
function clusterOf(nodes: readonly TestNode[]): string {
  const clusters = new Set(nodes.map(({ node }) => node!.directory.clusterId));
  assert.equal(clusters.size, 1, `the nodes are in ${clusters.size} clusters`);
  assert.deepEqual(nodes.map(({ node }) => node!.directory.nodeId), nodes.map(({ name }) => Number(name.slice(1))));
  return [...clusters][0]!;
}

test("joinCluster() bootstraps one cluster from three empty nodes in any start order", async () => {
  for (const order of [["n1", "n2", "n3"], ["n3", "n2", "n1"], ["n2", "n1", "n3"]]) {
    const world = new PeerWorld();
    const nodes: TestNode[] = [];
    for (const name of order) {
      nodes.push(world.start(name, LIST));
      await world.pass(700);
      assert.ok(nodes.length === 3 || nodes.every(({ node }) => node === null));
    }
    await world.until(() => nodes.every(({ node }) => node !== null), "a cluster");
    clusterOf(nodes);
    for (const { node } of nodes) {
      assert.deepEqual(node!.initialVoters.map(({ id, address }) => `${id}@${address.host}:${address.port}`), [
        "1@n1:9094",
        "2@n2:9094",
        "3@n3:9094",
      ]);
      assert.equal(node!.directory.isNew, true);
    }
  }
});

test("joinCluster() logs which node is missing, and repeats it every ten seconds", async () => {
  const world = new PeerWorld();
  const nodes = ["n1", "n2"].map((name) => world.start(name, LIST));
  await world.pass(25_000);
  for (const { lines, node } of nodes) {
    assert.equal(node, null);
    const waiting = lines.filter((line) =>
      line.includes("n3:9094 is unreachable (name not found). A new cluster starts")
    );
    assert.equal(waiting.length, 3, lines.join("\n"));
  }
  nodes.push(world.start("n3", LIST));
  await world.until(() => nodes.every(({ node }) => node !== null), "a cluster");
  clusterOf(nodes);
});

test("joinCluster() does not bootstrap until all node lists match", async () => {
  const world = new PeerWorld();
  const nodes = [world.start("n1", LIST), world.start("n2", "n2,n1,n3"), world.start("n3", LIST)];
  await world.pass(3_000);
  assert.ok(nodes.every(({ node }) => node === null));
  assert.match(nodes[0]!.lines.join("\n"), /n2:9094 has a different node list: --cluster n2:9092,n1:9092,n3:9092/);
  nodes[1] = world.start("n2", LIST, { disk: world.crash(nodes[1]!) });
  await world.until(() => nodes.every(({ node }) => node !== null), "a cluster");
  clusterOf(nodes);
});

deepTest("joinCluster() bootstraps exactly one cluster despite a crash at any write", async () => {
  const modes: readonly CrashMode[] = bySize(["lost"], ["kill", "lost", "some"]);
  let crashes = 0;
  for (const mode of modes) {
    for (const victim of NAMES) {
      for (let effects = 1;; effects += 1) {
        const world = new PeerWorld(effects);
        const nodes = NAMES.map((name) => world.start(name, LIST));
        const at = NAMES.indexOf(victim);
        const { disk } = nodes[at]!;
        await world.until(() => disk.effects.length >= effects || nodes.every(({ node }) => node !== null));
        if (disk.effects.length < effects) break;
        crashes += 1;
        nodes[at] = world.start(victim, LIST, { disk: world.crash(nodes[at]!, mode) });
        await world.until(() => nodes.every(({ node }) => node !== null), `a cluster after effect ${effects}`);
        const cluster = clusterOf(nodes);
        // After a simultaneous power loss, all nodes recover the same cluster from disk.
        const again = nodes.map((node) => world.start(node.name, LIST, { disk: world.crash(node, "lost") }));
        await world.until(() => again.every(({ node }) => node !== null));
        assert.equal(clusterOf(again), cluster);
      }
    }
  }
  assert.ok(crashes >= 3 * 10, `only ${crashes} crashes`);
});

test("joinCluster() returns for an existing member even if all peers are down", async () => {
  const world = new PeerWorld();
  const nodes = await world.form(LIST);
  const disks = nodes.map((node) => world.crash(node));
  const alone = world.start("n2", LIST, { disk: disks[1]! });
  await world.until(() => alone.node !== null);
  assert.equal(alone.node!.directory.clusterId, nodes[0]!.node.directory.clusterId);
  assert.deepEqual(alone.node!.initialVoters, nodes[0]!.node.initialVoters);
});

test("joinCluster() joins an emptied node as a new member instead of bootstrapping a second cluster", async () => {
  for (const name of ["n1", "n3"]) {
    const world = new PeerWorld();
    const nodes = await world.form(LIST);
    world.crash(nodes[NAMES.indexOf(name)]!);
    const empty = world.start(name, LIST);
    await world.pass(1_000);
    assert.match(empty.lines.join("\n"), /Waiting for a cluster: n\d:9094: Joins are disabled.*Retrying/);
    assert.equal(empty.node, null);
    for (const { heard, node } of nodes) heard.nodes = node.initialVoters;
    await world.until(() => empty.node !== null, "a place in the cluster");
    const { directory, initialVoters } = empty.node!;
    assert.deepEqual([directory.clusterId, directory.nodeId], [nodes[1]!.node.directory.clusterId, 4]);
    assert.deepEqual(initialVoters.map(({ id, address }) => `${id}@${address.host}`), [
      "1@n1",
      "2@n2",
      "3@n3",
      `4@${name}`,
    ]);
    assert.match(empty.lines.join("\n"), /check that its disk is mounted/);
    // The new identity is durable and is recovered even if all peers are down.
    const disk = world.crash(empty);
    for (const node of nodes) if (node.name !== name) world.crash(node);
    const again = world.start(name, LIST, { disk });
    await world.until(() => again.node !== null);
    assert.equal(again.node!.directory.nodeId, 4);
  }
});

test("joinCluster() reports that a joining node is missing from its own list", async () => {
  const world = new PeerWorld();
  await world.form("n1");
  const outside = world.start("n4", "n1");
  await world.pass(500);
  assert.match(
    outside.lines.join("\n"),
    /n1:9094 is in cluster \S+\. To join it, add this node's own address/,
  );
});

test("joinCluster() rejects a list with nodes of two clusters", async () => {
  const world = new PeerWorld();
  const [first] = await world.form("n1");
  const [second] = await world.form("n2");
  const third = world.start("n3", LIST);
  await world.until(() => third.failure !== null, "a rejection");
  const [one, other] = [first!, second!].map(({ node }) => node.directory.clusterId);
  assert.ok(third.failure!.message.startsWith(`n1:9094 is in cluster ${one} and n2:9094 in cluster ${other}: `));
});

test("joinCluster() does not bootstrap with a copied data directory", async () => {
  const world = new PeerWorld();
  const first = world.start("n1", LIST);
  await world.pass(100);
  const nodes = [first, world.start("n2", LIST, { disk: first.disk.crash("kill") }), world.start("n3", LIST)];
  await world.pass(3_000);
  assert.ok(nodes.every(({ node }) => node === null));
  assert.match(nodes[2]!.lines.join("\n"), /n1:9094 and n2:9094 have the same data directory: one is a copy/);
});

test("joinCluster() does not bootstrap if a node is listed twice or not at all", async () => {
  const world = new PeerWorld();
  const twice = world.start("n1", "n1:9092,n1:9092");
  await world.pass(500);
  assert.match(twice.lines.join("\n"), /n1:9094 and n1:9094 are the same node/);
  const [one] = await world.form("n5");
  const outside = world.start("n4", "n6");
  const other = world.start("n6", "n6,n4");
  await world.pass(500);
  assert.match(outside.lines.join("\n"), /n6:9094 has a different node list: --cluster n6:9092,n4:9092; none of the/);
  assert.ok(one!.node !== null && other.node === null);
});

test("joinCluster() stops waiting on shutdown and unlocks the data directory", async () => {
  const world = new PeerWorld();
  const { promise: shutdownRequested, resolve: stop } = Promise.withResolvers<void>();
  const waiting = world.start("n1", LIST, { shutdownRequested });
  await world.pass(500);
  stop();
  await world.until(() => waiting.failure !== null);
  assert.equal((waiting.failure as Error & { code: string }).code, "shutting_down");
  await (await waiting.disk.lock("/data/.lock")).release();
});
