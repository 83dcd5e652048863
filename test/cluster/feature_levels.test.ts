/** Verifies that features wait for every node to support them, and that older nodes are rejected afterward. */
import { equal, match, rejects } from "node:assert/strict";
import { test } from "node:test";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";
const OLD = { featureLevelMax: 0 };
const LARGE_MESSAGES = { config: { "max.message.bytes": "104857600" } };

function alterRetention(world: OperatorFixture, { broker }: OperatedNode): Promise<void> {
  const config = { "log.retention.ms": "999999999" };
  return world.done(broker.alterBrokerConfig({ node: null, config, replacesConfig: false }));
}

test("a feature is rejected until the last node is upgraded, and stays enabled while a node is down", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, OLD);
  const first = await world.serve("n1", LIST, await world.stop(nodes[1]));
  await world.serve("n2", LIST, await world.stop(nodes[2]));
  await rejects(alterRetention(world, first), /needs feature level 1.*at level 0: node 3 runs an older version/);
  await rejects(world.done(first.broker.createTopic("orders", LARGE_MESSAGES)), /node 3 runs an older version/);

  const disk = await world.stop(nodes[3]);
  await world.until(() => first.broker.describeCluster().down.length === 1, "node 3 to be down");
  await rejects(alterRetention(world, first), /node 3 is down and may run an older version/);

  const last = await world.serve("n3", LIST, disk);
  await alterRetention(world, first);
  await world.stop(last);
  await alterRetention(world, first);
});

test("a node can be rolled back while another one holds the feature level down", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, OLD);
  const upgraded = await world.serve("n1", LIST, await world.stop(nodes[1]));
  await world.done(upgraded.broker.createTopic("orders"));
  const rolledBack = await world.serve("n1", LIST, await world.stop(upgraded), OLD);
  await world.send(rolledBack, "orders", "a");
});

test("after an upgrade, an older node can neither restart nor join", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST);
  await alterRetention(world, nodes[3]);
  const reason = /supports feature level 0, but the cluster has been upgraded to level 1/;

  const joining = world.launch("n4", "n1,n4", undefined, OLD);
  await world.until(() => joining.lines.some((line) => reason.test(line)), "the join to be rejected");
  equal(nodes[1].broker.describeCluster().nodes.length, 3);

  const downgraded = world.launch("n3", LIST, await world.stop(nodes[3]), OLD);
  const output = (): string => [downgraded.failure, ...downgraded.lines].join();
  await world.until(() => /feature level/.test(output()), "the restart to be rejected");
  match(output(), reason);
});

test("a topic config that older nodes do not know cannot be set below its feature level", async () => {
  const world = new OperatorFixture();
  const { broker } = (await world.bootstrap("n1,n2,n3", { featureLevelMax: 0 }))[1];
  await world.done(broker.createTopic("orders"));
  for (const config of [{ "dedup.window.ms": "60000" }, { "retention.unfinished.enable": "true" }]) {
    await rejects(world.done(broker.createTopic("other", { config })), /needs feature level 1/);
    await rejects(world.done(broker.alterTopic("orders", { config })), /needs feature level 1/);
  }
});

test("transactions are unavailable until every node supports them", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, OLD);
  const { broker } = await world.serve("n1", LIST, await world.stop(nodes[1]));
  await world.done(broker.createTopic("orders"));
  const writes = [{ topic: "orders", records: [{ record: { key: null, value: null, headers: [] } }] }];
  const expected = { code: "coordinator_unavailable", message: /needs feature level 1/ };
  await rejects(world.done(broker.routed.transactions.init("a", { timeoutMs: 1_000, producer: null })), expected);
  await rejects(world.done(broker.routed.executeTransaction({ writes, groupId: null, acks: [], key: null })), expected);
});
