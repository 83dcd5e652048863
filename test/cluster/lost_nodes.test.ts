/** Verifies that nodes which were given up as lost cannot return, and what a node does with a diverged replica. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError } from "../../src/base/assert.ts";
import { RaftGroup } from "../../src/raft/raft_group.ts";
import { deepTest } from "../test_size.ts";
import { OperatorFixture } from "./operator_fixture.ts";

const THREE = "n1,n2,n3";
const FIVE = "n1,n2,n3,n4,n5";

/** Three nodes, of which node 3 is lost, and a partition on nodes 2 and 3. */
async function withoutThirdNode() {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[2, 3]] }));
  await world.send(nodes[1], "orders", "old");
  await assert.rejects(world.done(nodes[1].broker.placement.fenceNode(3)), /Node 3 cannot be fenced because it is up/);
  const lost = world.crash(nodes[3]);
  await world.pass(4_000);
  return { world, nodes, lost };
}

test("partitions are recovered only after the lost nodes are fenced, and those cannot return", async () => {
  const { world, nodes, lost } = await withoutThirdNode();
  const early = world.process("n2", await world.stop(nodes[2]));
  await assert.rejects(world.done(world.recover(early, [3])), /sentinel cluster fence 3/);
  const second = await world.serve("n2", THREE, world.crash(early));
  await world.done(second.broker.placement.fenceNode(3));
  const process = world.process("n2", await world.stop(second));
  await world.done(world.recover(process, [3]));
  const returned = world.launch("n3", THREE, lost);
  await assert.rejects(world.ready(returned), /Node 3 was removed .* Keep .* sentinel cluster recover/);
  await world.send(await world.serve("n2", THREE, world.crash(process)), "orders", "new");
  assert.deepEqual(await world.read(nodes[1], "orders"), ["old", "new"]);
});

deepTest("a fenced node can take part in a recovery of the whole cluster", async () => {
  const { world, nodes, lost } = await withoutThirdNode();
  await world.done(nodes[1].broker.placement.fenceNode(3));
  world.crash(nodes[2]);
  const stopped = [world.process("n1", world.crash(nodes[1])), world.process("n3", lost)];
  const reports = [await world.prepare(stopped[0]!), await world.prepare(stopped[1]!)].join("\n");
  for (const process of stopped) await world.recoverWith(process, reports);
  await world.serve("n1", THREE, world.crash(stopped[0]!));
  const third = await world.serve("n3", THREE, world.crash(stopped[1]!));
  assert.deepEqual(await world.read(third, "orders"), ["old"]);
});

deepTest("fenced nodes that were only cut off exit when the network heals, after restarts of the others", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(FIVE);
  for (const one of ["n1", "n2", "n3"]) {
    for (const other of ["n4", "n5"]) {
      world.networks.block(one, other);
      world.networks.block(other, one);
    }
  }
  await world.pass(10_000);
  for (const id of [4, 5]) await world.done(nodes[1].broker.placement.fenceNode(id));
  for (const id of [1, 2, 3] as const) await world.serve(`n${id}`, FIVE, await world.stop(nodes[id]));
  world.networks.unblockAll();
  await world.until(() => [nodes[4], nodes[5]].every(({ failure }) => /was removed/.test(failure ?? "")), "the exits");
});

test("a node whose replica has violated an invariant forwards requests, and the status gives the remedy", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "old");
  const { receive } = RaftGroup.prototype;
  // Only the topic is written, so the first follower that receives records is one of its replicas.
  await world.pass(5_000);
  RaftGroup.prototype.receive = function (...args) {
    if (args[1].kind !== "AppendEntries" || args[1].batches.length === 0) return receive.apply(this, args);
    RaftGroup.prototype.receive = receive;
    throw new AssertionError("the logs differ");
  };
  await world.send(nodes[1], "orders", "new").finally(() => RaftGroup.prototype.receive = receive);
  const { troubles } = await world.done(nodes[1].broker.placement.status());
  const { topic, node, detail } = troubles[0]!;
  assert.equal(topic, "orders");
  assert.deepEqual(await world.read(nodes[node as 2 | 3], "orders"), ["old", "new"]);
  assert.match(detail, /invariant failed: the logs differ.*move the partition's directory/);
});

test("the status says why a node that has just stopped responding did not report its state", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  world.networks.block("n3", "n1");
  const { unsafeReasons } = await world.done(nodes[1].broker.placement.status());
  assert.match(unsafeReasons.join("\n"), /Node 3 did not report its state: (?!Internal error)/);
});

test("an observer reports the voters of the metadata log, even if they have never changed", async () => {
  const world = new OperatorFixture();
  await world.bootstrap(THREE);
  const observer = await world.serve("n4", `${THREE},n4`);
  assert.deepEqual((await world.done(observer.broker.placement.status())).voters.toSorted(), [1, 2, 3]);
});
