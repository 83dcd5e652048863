/** Verifies topic creation and metadata on a cluster through the Kafka protocol. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { createPartitionsApi } from "../../src/protocols/kafka/wire/messages/create_partitions.ts";
import { createTopicsApi } from "../../src/protocols/kafka/wire/messages/create_topics.ts";
import { describeClusterApi } from "../../src/protocols/kafka/wire/messages/describe_cluster.ts";
import { describeLogDirsApi } from "../../src/protocols/kafka/wire/messages/describe_log_dirs.ts";
import { metadataApi } from "../../src/protocols/kafka/wire/messages/metadata.ts";
import { currentPlatform } from "../adapters/current.ts";
import { sessionOf } from "../protocols/kafka/handlers/admin_session.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { deepTest } from "../test_size.ts";

const ALL_TOPICS = {
  topics: null,
  allowAutoTopicCreation: false,
  includeClusterAuthorizedOperations: false,
  includeTopicAuthorizedOperations: false,
};
const INCLUDES = "The manual partition assignment includes";

deepTest("CreateTopics and CreatePartitions accept a replication factor or a manual assignment", async () => {
  await using cluster = await TestCluster.start();
  const internal: string[] = [];
  const { clock } = currentPlatform({ memory: true });
  const request = sessionOf(cluster.controller, cluster.controller.describeCluster().controller, clock, internal);
  const create = async (name: string, numPartitions: number, replicationFactor: number, assigned: number[][] = []) => {
    const assignments = assigned.map((brokerIds, partitionIndex) => ({ partitionIndex, brokerIds }));
    const topics = [{ name, numPartitions, replicationFactor, assignments, configs: [] }];
    const result = (await request(createTopicsApi, 7, { topics, timeoutMs: 30_000 })).topics[0]!;
    return [result.errorCode, result.errorMessage, result.replicationFactor];
  };
  assert.deepEqual(await create("default", 2, -1), [0, null, 3]);
  assert.deepEqual(await create("two", 3, 2), [0, null, 2]);
  assert.match(String(await create("four", 1, 4)), /^38,Unable to replicate the partition 4 time.* only 3 broker/);
  assert.deepEqual(await create("chosen", -1, -1, [[3, 1], [2, 3]]), [0, null, 2]);
  const own = { topics: [{ topic: "chosen", partitions: [0, 1] }] };
  await cluster.until(() => cluster.broker(2).partitionCount("chosen") === 2);
  const { results } = await sessionOf(cluster.broker(2), 2, clock, internal)(describeLogDirsApi, 4, own);
  assert.deepEqual(results[0]!.topics[0]!.partitions.map(({ partitionIndex }) => partitionIndex), [1]);
  const uneven =
    `${INCLUDES} a partition with 1 replica(s), but this is not consistent with previous partitions, which ` +
    "have 2 replica(s).";
  assert.deepEqual(await create("uneven", -1, -1, [[3, 1], [2]]), [39, uneven, -1]);

  const grow = async (count: number, brokerIds: number[]) => {
    const topics = [{ name: "chosen", count, assignments: [{ brokerIds }] }];
    const { errorCode, errorMessage } =
      (await request(createPartitionsApi, 3, { topics, timeoutMs: 30_000, validateOnly: false })).results[0]!;
    return [errorCode, errorMessage];
  };
  assert.deepEqual(await grow(3, [1, 2, 3]), [39, uneven.replace("with 1", "with 3")]);
  assert.deepEqual(await grow(3, [1, 2]), [0, null]);

  const { topics } = await request(metadataApi, 9, ALL_TOPICS);
  const nodesOf = (topic: string) =>
    topics.find(({ name }) => name === topic)!.partitions.map(({ replicaNodes }) => replicaNodes);
  assert.deepEqual(nodesOf("chosen"), [[3, 1], [2, 3], [1, 2]]);
  assert.deepEqual(nodesOf("two").map((replicas) => replicas.length), [2, 2, 2]);
  assert.deepEqual(internal, []);
});

test("Metadata reports the same leaders on every node, also after a node stops", async () => {
  await using cluster = await TestCluster.start();
  const { clock } = currentPlatform({ memory: true });
  await cluster.controller.createTopic("orders", { assignment: [[1, 2, 3], [2, 3, 1], [3, 1, 2]] });
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount("orders") === 3));
  const leadersSeenBy = async (broker: Broker) => {
    const { topics, brokers } = await sessionOf(broker, 1, clock, [])(metadataApi, 9, ALL_TOPICS);
    const { partitions } = topics.find(({ name }) => name === "orders")!;
    for (const { leaderId, isrNodes, replicaNodes } of partitions) {
      assert.ok(leaderId === -1 || isrNodes.includes(leaderId));
      assert.deepEqual(replicaNodes.toSorted(), [1, 2, 3]);
    }
    assert.equal(brokers.length, cluster.brokers.length);
    return partitions.map(({ leaderId }) => leaderId);
  };
  const agreeOn = async (isRight: (leader: number) => boolean): Promise<void> => {
    while (true) {
      const seen = await Promise.all(cluster.brokers.map(leadersSeenBy));
      if (new Set(seen.map(String)).size === 1 && seen[0]!.every(isRight)) return;
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  };
  await agreeOn((leader) => leader !== -1);
  await cluster.stopNode(2);
  await agreeOn((leader) => leader !== -1 && leader !== 2);
});

test("Metadata names the local node as controller when none is known, and CreateTopics waits for an election", async () => {
  await using cluster = await TestCluster.start();
  const { clock } = currentPlatform({ memory: true });
  const { controller } = cluster.controller.describeCluster();
  const [left, other] = [1, 2, 3].filter((node) => node !== controller) as [number, number];
  await cluster.stopNode(other);
  await cluster.stopNode(controller);
  const broker = cluster.broker(left);
  await cluster.until(() => broker.describeCluster().controller === -1);
  const request = sessionOf(broker, left, clock, []);
  assert.equal((await request(metadataApi, 9, ALL_TOPICS)).controllerId, left);
  const options = { includeClusterAuthorizedOperations: false, includeFencedBrokers: false };
  const described = await request(describeClusterApi, 2, options);
  assert.equal(described.controllerId, left);

  // One assigned node is down. As in Kafka, it creates its replica when it returns.
  const topics = [{ name: "late", numPartitions: 1, replicationFactor: 3, assignments: [], configs: [] }];
  const created = request(createTopicsApi, 7, { topics, timeoutMs: 30_000 });
  await cluster.startNode(other);
  assert.deepEqual((await created).topics.map(({ errorCode }) => errorCode), [0]);
});

test("createTopic for a topic whose only node is down does not block other changes", async () => {
  await using cluster = await TestCluster.start();
  const { controller } = cluster.controller.describeCluster();
  const down = controller === 1 ? 2 : 1;
  await cluster.stopNode(down);
  const create = async (name: string, node: number): Promise<string> => {
    await cluster.controller.createTopic(name, { assignment: [[node]] }).catch(() => {});
    return name;
  };
  // The other three requests return only after their wait for a leader times out.
  const first = await Promise.race([create("a", down), create("b", down), create("c", down), create("up", controller)]);
  assert.equal(first, "up");
});
