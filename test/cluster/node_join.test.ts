/** Verifies that a node can join a running cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { produce, values } from "../broker/broker_fixture.ts";
import { TestCluster } from "./cluster_fixture.ts";

test("a joining node learns the existing topics, hosts partitions and follows a new controller", async () => {
  await using cluster = await TestCluster.start(3);
  await cluster.controller.createTopic("before");
  const node = await cluster.joinNode();
  assert.equal(node, 4);
  const joined = cluster.broker(node);
  await cluster.until(() => joined.partitionCount("before") === 1 && joined.isReady);
  await cluster.until(() => cluster.brokers.every((broker) => broker.describeCluster().nodes.length === 4));
  // The new node accepts metadata changes and can be assigned partitions.
  await joined.createTopic("after", { assignment: [[4]] });
  await cluster.until(() => joined.describeTopic("after")?.partitions[0]?.leader === 4);
  await produce(joined, "after", "one", 0);
  assert.deepEqual(await values(joined, "after"), ["one"]);
  // After a restart of the new node, the cluster still survives the loss of its controller.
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
