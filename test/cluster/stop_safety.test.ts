/** Verifies that the cluster status reports a node as safe to stop only when every quorum survives it. */
import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { KeyIndexes } from "../../src/partitions/key_index/key_indexes.ts";
import { assessStopSafety, type LeaderReport, type NodeReport } from "../../src/partitions/stop_safety.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";

async function threeNodes() {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST);
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "a");
  await world.pass(1_000);
  const status = ({ broker }: OperatedNode = nodes[1]) => world.done(broker.placement.status());
  return { world, nodes, status };
}

test("status is safe in a healthy cluster, unsafe as soon as a node stops, and safe when it is back", async () => {
  const { world, nodes, status } = await threeNodes();
  const { isSafeToStop, unsafeReasons, voters } = await status(nodes[2]);
  deepEqual([isSafeToStop, unsafeReasons, voters], [true, [], [1, 2, 3]]);
  const disk = world.crash(nodes[3], "kill");
  equal((await status()).isSafeToStop, false);
  await world.pass(5_000);
  match((await status()).unsafeReasons.join("\n"), /on node 3 is down.*: the metadata log, .*__consumer_offsets-0/);
  await world.serve("n3", LIST, disk);
  await world.pass(1_000);
  deepEqual((await status()).unsafeReasons, []);
});

test("status is unsafe while a follower with a stalled disk is still in the ISR", async () => {
  const { world, nodes, status } = await threeNodes();
  nodes[3].disk.before = () => new Promise(() => {});
  await world.send(nodes[1], "orders", "b");
  match((await status(nodes[2])).unsafeReasons.join("\n"), /on node 3 is down, behind or unhealthy: .*orders-0/);
});

test("status is unsafe while two followers cannot reach each other", async () => {
  const { world, status } = await threeNodes();
  world.networks.block("n2", "n3");
  world.networks.block("n3", "n2");
  await world.pass(LIMITS.peerUpMsMax + 1_000);
  match((await status()).unsafeReasons.join("\n"), /Node 2 cannot reach node 3/);
});

test("status reports a single replica and a standalone broker as downtime, not as a failure", async () => {
  const { world, nodes, status } = await threeNodes();
  await world.done(nodes[1].broker.createTopic("scratch", { assignment: [[2]] }));
  const standalone = await world.serve("alone", null);
  for (const [node, names] of [[nodes[1], /: scratch-0$/], [standalone, /: the metadata log/]] as const) {
    const { isSafeToStop, unsafeReasons, downtimeReasons } = await status(node);
    deepEqual([isSafeToStop, unsafeReasons], [false, []]);
    match(downtimeReasons.join(), names);
  }
});

test("assessStopSafety counts only current voters that have reported, before and after a reassignment", () => {
  const reasons = (assigned: number[], leader: Partial<LeaderReport>, reporting = [1, 2, 3, 4, 5]): string => {
    const led = [{ group: "g", epoch: 1, voters: assigned, isVoterSetCommitted: true, caughtUp: assigned, ...leader }];
    const report: NodeReport = { notReadyReasons: [], down: [], problems: [], impaired: [], led };
    const group = { group: "g", name: "t-0", replicationFactor: assigned.length, assigned };
    return assessStopSafety([group], new Map(reporting.map((id) => [id, report])), []).unsafeReasons.join();
  };
  equal(reasons([1, 2, 3, 4, 5], { caughtUp: [1, 2, 3, 4] }), "");
  match(reasons([1, 2, 3, 4], { caughtUp: [1, 2, 3] }), /on node 4/);
  match(reasons([1, 2, 3], {}, [1, 2]), /on node 3/);
  match(reasons([1, 2, 3], {}, []), /No leader/);
  match(reasons([1, 2, 3], { isVoterSetCommitted: false }), /not committed/);
  match(reasons([1, 2, 3], { voters: [1] }), /not voters yet/);
  equal(reasons([1, 2, 4], { voters: [1, 2, 3], caughtUp: [1, 2, 3] }), "");
  match(reasons([1, 2, 3], { voters: [1, 2, 3, 4, 5], caughtUp: [1, 2, 4, 5] }), /on node 3/);
});

test("a node that already serves its peers during startup does not report that it is shutting down", async (context) => {
  const { resume } = KeyIndexes.prototype;
  const { world, nodes, status } = await threeNodes();
  const disk = await world.stop(nodes[3]);
  context.after(() => void (KeyIndexes.prototype.resume = resume));
  KeyIndexes.prototype.resume = () => new Promise(() => {});
  world.launch("n3", LIST, disk);
  await world.pass(3_000);
  match((await status()).unsafeReasons.join("\n"), /Node 3 is not ready: The broker is starting/);
});
