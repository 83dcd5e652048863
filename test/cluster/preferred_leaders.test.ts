/** Verifies that leadership returns to the preferred leaders after nodes restart. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { electLeadersApi } from "../../src/protocols/kafka/wire/messages/elect_leaders.ts";
import { currentPlatform } from "../adapters/current.ts";
import { sessionOf } from "../protocols/kafka/handlers/admin_session.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { deepTest } from "../test_size.ts";

const ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]];

const leadersIn = (cluster: TestCluster): (number | null)[] =>
  cluster.brokers[0]!.describeTopic("orders")!.partitions.map(({ leader }) => leader);

deepTest("a restarted node regains the partitions for which it is the preferred leader", async () => {
  await using cluster = await TestCluster.start(3, { preferredLeaderMs: 1 });
  await cluster.controller.createTopic("orders", { assignment: ASSIGNMENT });
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount("orders") === 3));
  await cluster.stopNode(3);
  await cluster.until(() => leadersIn(cluster).every((leader) => leader === 1 || leader === 2));
  await cluster.startNode(3);
  await cluster.until(() => String(leadersIn(cluster)) === "1,2,3");
});

test("ElectLeaders moves leadership to the preferred leader through any node", async () => {
  await using cluster = await TestCluster.start();
  await cluster.controller.createTopic("orders", { assignment: ASSIGNMENT });
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount("orders") === 3));
  await cluster.until(() => String(leadersIn(cluster)) === "1,2,3");
  const { clock } = currentPlatform({ memory: true });
  const internal: string[] = [];
  const elect = async (partitions: number[] | null) => {
    const request = sessionOf(cluster.brokers[0]!, 1, clock, internal);
    const topicPartitions = partitions === null ? null : [{ topic: "orders", partitions }];
    const { replicaElectionResults: [topic] } = await request(electLeadersApi, 2, { electionType: 0, topicPartitions });
    return topic!.partitionResult.map(({ partitionId, errorCode }) => [partitionId, errorCode]);
  };
  await cluster.stopNode(3);
  await cluster.until(() => leadersIn(cluster).every((leader) => leader === 1 || leader === 2));
  assert.deepEqual(await elect([2, 0]), [[2, 80], [0, 84]]);
  await cluster.startNode(3);
  // Retry PREFERRED_LEADER_NOT_AVAILABLE (80) until the leader sees that node 3 has caught up.
  let results = await elect(null);
  while (String(results) === "2,80") results = await elect(null);
  assert.deepEqual(results, [[2, 0]]);
  assert.deepEqual(await elect([0, 1, 2]), [[0, 84], [1, 84], [2, 84]]);
  assert.deepEqual(internal, []);
});
