/** Topics of a cluster, made as Kafka's clients make them. */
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

const ALL_TOPICS = {
  topics: null,
  allowAutoTopicCreation: false,
  includeClusterAuthorizedOperations: false,
  includeTopicAuthorizedOperations: false,
};
const INCLUDES = "The manual partition assignment includes";

test("Kafka's clients choose how many nodes have a topic, or which", async () => {
  await using cluster = await TestCluster.start();
  const internal: string[] = [];
  const { clock } = currentPlatform({ memory: true });
  const ask = sessionOf(cluster.controller, cluster.controller.describeCluster().controller, clock, internal);
  const create = async (name: string, numPartitions: number, replicationFactor: number, assigned: number[][] = []) => {
    const assignments = assigned.map((brokerIds, partitionIndex) => ({ partitionIndex, brokerIds }));
    const topics = [{ name, numPartitions, replicationFactor, assignments, configs: [] }];
    const answer = (await ask(createTopicsApi, 7, { topics, timeoutMs: 30_000 })).topics[0]!;
    return [answer.errorCode, answer.errorMessage, answer.replicationFactor];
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
      (await ask(createPartitionsApi, 3, { topics, timeoutMs: 30_000, validateOnly: false })).results[0]!;
    return [errorCode, errorMessage];
  };
  assert.deepEqual(await grow(3, [1, 2, 3]), [39, uneven.replace("with 1", "with 3")]);
  assert.deepEqual(await grow(3, [1, 2]), [0, null]);

  const { topics } = await ask(metadataApi, 9, ALL_TOPICS);
  const nodesOf = (topic: string) =>
    topics.find(({ name }) => name === topic)!.partitions.map(({ replicaNodes }) => replicaNodes);
  assert.deepEqual(nodesOf("chosen"), [[3, 1], [2, 3], [1, 2]]);
  assert.deepEqual(nodesOf("two").map((replicas) => replicas.length), [2, 2, 2]);
  assert.deepEqual(internal, []);
});

test("every node tells Kafka's clients who leads each partition, also after a node was lost", async () => {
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

test("a node that knows no controller sends Kafka's clients to itself, where their changes wait for one", async () => {
  await using cluster = await TestCluster.start();
  const { clock } = currentPlatform({ memory: true });
  const { controller } = cluster.controller.describeCluster();
  const [left, other] = [1, 2, 3].filter((node) => node !== controller) as [number, number];
  await cluster.stopNode(other);
  await cluster.stopNode(controller);
  const broker = cluster.broker(left);
  await cluster.until(() => broker.describeCluster().controller === -1);
  const ask = sessionOf(broker, left, clock, []);
  assert.equal((await ask(metadataApi, 9, ALL_TOPICS)).controllerId, left);
  const options = { includeClusterAuthorizedOperations: false, includeFencedBrokers: false };
  const described = await ask(describeClusterApi, 2, options);
  assert.equal(described.controllerId, left);

  // Also one of its nodes is down: as in Kafka, it gets its replica when it is back.
  const topics = [{ name: "late", numPartitions: 1, replicationFactor: 3, assignments: [], configs: [] }];
  const created = ask(createTopicsApi, 7, { topics, timeoutMs: 30_000 });
  await cluster.startNode(other);
  assert.deepEqual((await created).topics.map(({ errorCode }) => errorCode), [0]);
});

test("a topic whose only node is down holds up no other change", async () => {
  await using cluster = await TestCluster.start();
  const { controller } = cluster.controller.describeCluster();
  const down = controller === 1 ? 2 : 1;
  await cluster.stopNode(down);
  const make = async (name: string, node: number): Promise<string> => {
    await cluster.controller.createTopic(name, { assignment: [[node]] }).catch(() => {});
    return name;
  };
  // Each of the others is answered when it has waited for a leader long enough.
  const first = await Promise.race([make("a", down), make("b", down), make("c", down), make("up", controller)]);
  assert.equal(first, "up");
});
