/** Verifies Kafka admin operations on a cluster, where the client may reach any node. */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { metadataApi } from "../../src/protocols/kafka/wire/messages/metadata.ts";
import { sessionOf } from "../protocols/kafka/handlers/admin_session.ts";
import { sequencedBatch } from "../storage/log_fixture.ts";
import { OperatorFixture } from "./operator_fixture.ts";

const LONGER_RETENTION = { node: null, config: { "log.retention.ms": "999999999" }, replacesConfig: false };

test("every node knows the leaders of a new topic or partition when the request returns", async () => {
  const world = new OperatorFixture();
  const nodes = Object.values(await world.bootstrap("n1,n2,n3,n4")).slice(1);
  const unawareOf = (topic: string, partitions: number): string[] =>
    nodes.filter(({ broker }) =>
      broker.describeTopic(topic)?.partitions.filter(({ leader }) => leader !== null).length !== partitions
    )
      .map(({ name }) => name);
  for (const { broker, name } of nodes) {
    deepEqual(await world.done(broker.createTopic(name, { partitions: 1 }).then(() => unawareOf(name, 1))), []);
    deepEqual(await world.done(broker.alterTopic(name, { partitions: 2 }).then(() => unawareOf(name, 2))), []);
  }
});

test("Metadata waits for the first leaders of a topic that is being created", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  const { clock, gate } = nodes[3];
  // With its preferred leader paused, the topic has no leader until an election timeout.
  gate.stop();
  const creating = nodes[1].broker.createTopic("orders", { assignment: [[3, 1, 2]] });
  await world.until(() => nodes[2].broker.describeTopic("orders") !== null, "the topic");
  equal(nodes[2].broker.describeTopic("orders")!.partitions[0]!.leader, null);
  const response = sessionOf(nodes[2].broker, 2, clock, [])(metadataApi, 1, {
    topics: [{ name: "orders" }],
    includeClusterAuthorizedOperations: false,
    includeTopicAuthorizedOperations: false,
  });
  gate.resume();
  equal((await world.done(response)).topics[0]!.partitions[0]!.errorCode, 0);
  await world.done(creating);
});

test("describeProducers succeeds on a follower and fails on a node without a replica", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2]] }));
  await world.done(
    nodes[1].broker.routed.produceBatch("orders", 0, sequencedBatch(0, { id: 7, sequence: 0 }), { acks: "all" }),
  );
  for (const { broker } of [nodes[1], nodes[2]]) {
    deepEqual((await broker.describeProducers("orders", 0)).map(({ producerId }) => producerId), [7n]);
  }
  await rejects(nodes[3].broker.describeProducers("orders", 0), { code: "not_leader" });
});

test("describeBrokerConfig reports the replication factor that new topics get", async () => {
  const { broker } = (await new OperatorFixture().bootstrap("n1,n2,n3"))[1];
  equal(broker.describeBrokerConfig().find(({ name }) => name === "default.replication.factor")!.value, "3");
});

test("alterBrokerConfig applies a cluster-wide config to every node and a per-node config to that node", async () => {
  const world = new OperatorFixture();
  const nodes = Object.values(await world.bootstrap("n1,n2,n3")).slice(1);
  const { broker } = nodes[1]!;
  await world.done(broker.createTopic("orders"));
  await world.done(broker.alterBrokerConfig(LONGER_RETENTION));
  await world.done(broker.alterBrokerConfig({ node: 2, config: { "log.retention.ms": "-1" }, replacesConfig: false }));
  deepEqual(
    nodes.map(({ broker }) => broker.describeTopicConfig("orders")!.find(({ name }) => name === "retention.ms")!.value),
    ["999999999", "-1", "999999999"],
  );
});
