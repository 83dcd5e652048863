import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { produce, values } from "../broker/broker_fixture.ts";
import { SeededRandom } from "../seeded_random.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

/** Tries each node until the leader accepts the record, like a Kafka client. */
async function produceAnywhere(cluster: TestCluster, topic: string, value: string): Promise<Broker> {
  while (true) {
    for (const broker of cluster.brokers) {
      try {
        await produce(broker, topic, value, 0);
        return broker;
      } catch (thrown) {
        if (!(thrown instanceof SentinelError) || !thrown.definition.retryable) throw thrown;
      }
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

test("cluster: a new topic appears on all nodes, and only its leader serves produce and fetch", async () => {
  await using cluster = await TestCluster.start();
  const created = await cluster.controller.createTopic("orders", { partitions: 3 });
  assert.equal(created.partitions.length, 3);
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount("orders") === 3));
  const leader = await produceAnywhere(cluster, "orders", "one");
  assert.deepEqual(await values(leader, "orders"), ["one"]);
  const others = cluster.brokers.filter((broker) => broker !== leader);
  for (const other of others) {
    await assert.rejects(produce(other, "orders", "two", 0), { code: "not_leader" });
    await assert.rejects(values(other, "orders"), { code: "not_leader" });
  }
});

deepTest("cluster: acknowledged records survive a power loss of the leader", async () => {
  await using cluster = await TestCluster.start();
  await cluster.controller.createTopic("orders");
  const sent: string[] = [];
  for (let round = 0; round < 3; round += 1) {
    for (let at = 0; at < 5; at += 1) {
      sent.push(`${round}.${at}`);
      await produceAnywhere(cluster, "orders", sent.at(-1)!);
    }
    const leader = await produceAnywhere(cluster, "orders", `last of ${round}`);
    sent.push(`last of ${round}`);
    const node = cluster.brokers.findIndex((broker) => broker === leader) + 1;
    await cluster.crashNode(node, "lost", new SeededRandom(round));
    const next = await produceAnywhere(cluster, "orders", `after ${round}`);
    sent.push(`after ${round}`);
    assert.deepEqual(await values(next, "orders"), sent);
    await cluster.startNode(node);
  }
});

deepTest(
  "cluster: a node that missed a topic's deletion and recreation keeps no records of the old topic",
  async () => {
    await using cluster = await TestCluster.start();
    await cluster.controller.createTopic("orders");
    await produceAnywhere(cluster, "orders", "old");
    const downNode = cluster.brokers.indexOf(cluster.controller) === 2 ? 1 : 3;
    await cluster.until(() => cluster.broker(downNode).partitionCount("orders") === 1);
    await cluster.stopNode(downNode);
    await cluster.controller.deleteTopic("orders");
    await cluster.controller.createTopic("orders", { partitions: 2 });
    await produceAnywhere(cluster, "orders", "new");
    const restarted = await cluster.startNode(downNode);
    await cluster.until(() => restarted.partitionCount("orders") === 2);
    const leader = await produceAnywhere(cluster, "orders", "newer");
    assert.deepEqual(await values(leader, "orders"), ["new", "newer"]);
  },
);

deepTest("cluster: a killed node that replays stale metadata keeps its replica of a recreated topic", async () => {
  await using cluster = await TestCluster.start();
  await cluster.controller.createTopic("orders");
  const killed = cluster.brokers.indexOf(cluster.controller) === 2 ? 1 : 3;
  await cluster.until(() => cluster.broker(killed).partitionCount("orders") === 1);
  // The next startup trusts the commit offset of this clean shutdown, at which the first topic exists.
  await cluster.stopNode(killed);
  const node = await cluster.startNode(killed);
  const { controller } = cluster;
  await controller.deleteTopic("orders");
  await controller.createTopic("orders");
  await produceAnywhere(cluster, "orders", "new");
  const stateOf = (broker: Broker) => broker.ownPartitions("orders")[0]!;
  await cluster.until(() => node.metadataOffset === controller.metadataOffset && stateOf(node).end > 0);
  await cluster.crashNode(killed, "kill", new SeededRandom(1));
  const restarted = await cluster.startNode(killed);
  await cluster.until(() => restarted.metadataOffset === controller.metadataOffset);
  await cluster.until(() => stateOf(restarted).end > 0 || stateOf(restarted).offline !== undefined);
  assert.equal(stateOf(restarted).offline, undefined);
});

deepTest("cluster: a node that was down while the metadata log was trimmed catches up from the snapshot", async () => {
  await using cluster = await TestCluster.start();
  await cluster.controller.createTopic("gone", { partitions: 2 });
  await cluster.controller.createTopic("stays");
  const downNode = cluster.brokers.indexOf(cluster.controller) === 2 ? 1 : 3;
  await cluster.until(() => cluster.broker(downNode).partitionCount("stays") === 1);
  await cluster.stopNode(downNode);
  const { controller } = cluster;
  await controller.deleteTopic("gone");
  // These changes fill more than a segment, so the stopped node's offset is trimmed from the log.
  const config = { "follower.replication.throttled.replicas": Array(750).fill("0:1").join() };
  const changes = LIMITS.metadataRecordsBeforeSnapshot + 100;
  for (let changed = 0; changed < changes; changed += 1) await controller.alterTopic("stays", { config });
  await controller.createTopic("gone", { partitions: 3 });
  const restarted = await cluster.startNode(downNode);
  await cluster.until(() =>
    restarted.partitionCount("gone") === 3 && restarted.metadataOffset === controller.metadataOffset
  );
  assert.deepEqual(restarted.topicNames(), controller.topicNames());
});

test("cluster: a node transfers all its leaderships before shutdown, and does not wait if it is the last node", async () => {
  await using cluster = await TestCluster.start();
  const { controller } = cluster;
  await controller.createTopic("orders");
  const leader = await produceAnywhere(cluster, "orders", "one");
  await leader.transferLeadership(HANG_MS_MAX);
  await assert.rejects(produce(leader, "orders", "two", 0), { code: "not_leader" });
  assert.notEqual(await produceAnywhere(cluster, "orders", "two"), leader);
  await controller.transferLeadership(HANG_MS_MAX);
  assert.notEqual(cluster.controller, controller);

  const last = cluster.controller;
  for (const [at, broker] of cluster.brokers.entries()) if (broker !== last) await cluster.stopNode(at + 1);
  await last.transferLeadership(HANG_MS_MAX);
});
