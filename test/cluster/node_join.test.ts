/** Nodes that come into a running cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { produce, values } from "../broker/broker_fixture.ts";
import { TestCluster } from "./cluster_fixture.ts";

test("an empty node comes into the cluster, knows its topics, and gets partitions; it votes on the metadata", async () => {
  await using cluster = await TestCluster.start(3);
  await cluster.controller.createTopic("before");
  const node = await cluster.joinNode();
  assert.equal(node, 4);
  const newcomer = cluster.broker(node);
  await cluster.until(() => newcomer.partitionCount("before") === 1 && newcomer.isReady);
  await cluster.until(() => cluster.brokers.every((broker) => broker.describeCluster().nodes.length === 4));
  // Any node takes changes, and the new one is a place for partitions.
  await newcomer.createTopic("after", { assignment: [[4]] });
  await cluster.until(() => newcomer.describeTopic("after")?.partitions[0]?.leader === 4);
  await produce(newcomer, "after", "one", 0);
  assert.deepEqual(await values(newcomer, "after"), ["one"]);
  // With its vote, the cluster bears the loss of a founder, and the newcomer the loss of all but two of them.
  await cluster.stopNode(node);
  await cluster.startNode(node);
  const first = cluster.brokers.indexOf(cluster.controller) + 1;
  await cluster.stopNode(first);
  await cluster.until(() => {
    const { controller } = cluster.brokers[0]!.describeCluster();
    return controller !== first && cluster.find(controller) !== undefined;
  });
  await cluster.controller.createTopic("later");
  await cluster.until(() => cluster.broker(node).partitionCount("later") === 1);
});
