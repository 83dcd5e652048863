/** Verifies which nodes vote on the metadata log as nodes join, fail and leave. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture, replicasOf } from "./operator_fixture.ts";

const THREE = "n1,n2,n3";
const FOUR = "n1,n2,n3,n4";
const listOf = (count: number): string => Array.from({ length: count }, (_, at) => `n${at + 1}`).join();

/** The voter sets that the node has logged, oldest first. */
function voterSets({ lines }: OperatedNode): string[] {
  return lines.flatMap((line) => /^The voters of the metadata log changed .* to nodes (.*)$/.exec(line)?.[1] ?? []);
}

test("voters: a host that returns empty twice does not end the metadata quorum", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  await world.pass(1_000);
  world.crash(nodes[3]);
  const second = world.launch("n3", THREE);
  await world.pass(4_000);
  world.crash(second);
  await world.pass(4_000);
  await world.done(nodes[1].broker.createTopic("later"));
  const third = world.launch("n3", THREE);
  await world.pass(4_000);
  world.crash(third);
  await world.pass(4_000);
  await world.done(nodes[1].broker.createTopic("last"));
  assert.equal(replicasOf(nodes[1], OFFSETS_TOPIC), "1,2,3");
});

test("voters: an observer takes over the vote of a dead node, so that a second node can fail", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(FOUR, { replaceVoterAfterMs: 5_000 });
  await world.pass(3_000);
  world.crash(nodes[3]);
  await world.pass(3_000);
  assert.equal(voterSets(nodes[4]).at(-1), "1, 2, 3");
  await world.until(() => voterSets(nodes[4]).at(-1) === "1, 2, 4");
  world.crash(nodes[1]);
  await world.pass(3_000);
  await world.done(nodes[4].broker.createTopic("later", { replicas: 1 }));
});

deepTest("voters: a live voter that leaves keeps its vote until an observer has one", async () => {
  for (let delayMs = 0; delayMs < 1_000; delayMs += 250) {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(FOUR);
    await world.pass(10_000 + delayMs);
    await world.done(nodes[1].broker.placement.removeNode(3));
    await world.until(() => voterSets(nodes[1]).at(-1) === "1, 2, 4");
    assert.ok(!voterSets(nodes[1]).includes("1, 2"));
  }
});

deepTest("voters: twelve nodes bootstrap with five voters, and a thirteenth joins", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(12));
  const last = await world.serve("n13", "n1,n13");
  await assert.rejects(world.done(last.broker.createTopic("wide", { replicas: 10 })), /at most 9 replicas/);
  for (const node of [nodes[1], nodes[2]]) world.crash(node);
  await world.pass(3_000);
  await world.done(last.broker.createTopic("orders"));
  await world.send(last, "orders", "one");
  world.crash(nodes[3]);
  await world.until(() => last.broker.describeCluster().controller === -1, "the loss of the quorum");
});

deepTest("voters: below feature level 1, every node votes and a tenth node is rejected", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(9), { featureLevelMax: 0 });
  const { lines } = world.launch("n10", "n1,n10");
  await world.until(() => /Cannot add n10:9094 to 9 nodes: this needs feature level 1/.test(lines.join()));
  assert.deepEqual(voterSets(nodes[1]), []);
});
