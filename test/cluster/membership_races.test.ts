/** Verifies membership changes that overlap with each other or with topic changes. */
import assert from "node:assert/strict";
import { LIMITS } from "../../src/base/limits.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture, replicasOf } from "./operator_fixture.ts";

const THREE = "n1,n2,n3";

function controllerOf(nodes: Record<number, OperatedNode>): OperatedNode {
  return nodes[nodes[1]!.broker.describeCluster().controller]!;
}

deepTest("a topic that is created during a removal keeps its replicas until another node joins", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  await world.pass(1_000);
  const controller = controllerOf(nodes);
  const id = controller === nodes[3] ? 2 : 3;
  const { placement } = controller.broker;
  await world.done(Promise.all([controller.broker.createTopic("orders"), placement.removeNode(id)]));
  await world.pass(4_000);
  assert.equal(replicasOf(controller, "orders"), "1,2,3");
  assert.deepEqual((await world.done(placement.status())).removals, [{
    node: id,
    waitingFor: ["These partitions have more replicas than the 2 remaining node(s), so a node must be added: orders-0"],
  }]);
  await world.done(controller.broker.alterTopic("orders", { config: { "retention.ms": "86400000" } }));
  const grown = controller.broker.alterTopic("orders", { partitions: 2 });
  await assert.rejects(world.done(grown), { code: "invalid_replication_factor" });
  await world.serve("n4", "n1,n2,n3,n4");
  await world.placed(controller, "orders", `1,${5 - id},4`);
});

deepTest("a node that returns with its data is not put on standby for another node at its address", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3,n4,n5");
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2, 4]] }));
  world.crash(nodes[5]);
  const moved = await world.serve("n5", "n1,n5", await world.stop(nodes[4]));
  const disk = await world.stop(moved);
  const empty = world.launch("n5", "n1,n5");
  await world.pass(3_000);
  world.crash(empty);
  const back = world.launch("n5", "n1,n5", disk);
  await world.pass(LIMITS.replacementAbandonMs + 8_000);
  assert.deepEqual([back.broker.notReadyReasons, replicasOf(back, "orders")], [[], "1,2,4"]);
});

deepTest("a node that joins while the node at its address is being removed becomes ready", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  world.crash(await world.serve("n4", "n1,n4"));
  await world.pass(1_000);
  await world.done(controllerOf(nodes).broker.placement.removeNode(4));
  // The controller's next write is the record that completes the removal. The join arrives before it is committed.
  const { promise: written, resolve } = Promise.withResolvers<void>();
  let isHeld = false;
  for (const { disk } of [nodes[1], nodes[2], nodes[3]]) {
    disk.before = ({ operation, path }) => {
      if (operation !== "write" || !/metadata/.test(path)) return;
      isHeld = true;
      return written;
    };
  }
  await world.until(() => isHeld);
  const fresh = world.launch("n4", "n1,n4");
  await world.pass(300);
  resolve();
  await world.pass(5_000);
  assert.deepEqual(fresh.broker.notReadyReasons, []);
});

deepTest("a node that returns after two empty nodes at its address gets its replicas back", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  await world.done(nodes[1].broker.routed.createTopic("orders"));
  await world.send(nodes[1], "orders", "old");
  const disk = await world.stop(nodes[3]);
  const second = world.launch("n3", THREE);
  await world.until(() => second.broker !== undefined, "node 4 to start");
  world.crash(second);
  await world.done(nodes[1].broker.routed.placement.removeNode(3));
  const third = world.launch("n3", THREE);
  await world.pass(3_000);
  world.crash(third);
  const back = world.launch("n3", THREE, disk);
  await world.pass(LIMITS.replacementAbandonMs + 10_000);
  const ids = (await world.done(back.broker.placement.status())).nodes.map(({ id }) => id);
  assert.deepEqual([back.broker.notReadyReasons, replicasOf(back, "orders"), ids], [[], "1,2,3", [1, 2, 3]]);
});
