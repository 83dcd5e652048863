import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { partitionMetadata } from "../../../src/protocols/kafka/handlers/metadata.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { describeClusterApi } from "../../../src/protocols/kafka/wire/messages/describe_cluster.ts";
import { describeTopicPartitionsApi } from "../../../src/protocols/kafka/wire/messages/describe_topic_partitions.ts";
import { findCoordinatorApi } from "../../../src/protocols/kafka/wire/messages/find_coordinator.ts";
import { metadataApi } from "../../../src/protocols/kafka/wire/messages/metadata.ts";
import type { MessageValue } from "../../../src/schema/message_schema.ts";
import { openKafka } from "./kafka_fixture.ts";

type Page = MessageValue<typeof describeTopicPartitionsApi.response>;

const named = (...names: string[]) => ({
  topics: names.map((name) => ({ name })),
  includeClusterAuthorizedOperations: false,
  includeTopicAuthorizedOperations: false,
});

test("Metadata returns the brokers, controller, cluster id and requested topics", async () => {
  await using kafka = await openKafka();
  const { topicId } = await kafka.broker.createTopic("orders", { partitions: 2 });
  const response = await kafka.call(metadataApi, 12, { ...named("orders"), includeTopicAuthorizedOperations: true });
  deepEqual(response.brokers, [{ nodeId: 1, host: "broker.test", port: 9092, rack: null }]);
  equal(response.controllerId, 1);
  match(response.clusterId!, /^[\w-]{22}$/);
  const partition = (partitionIndex: number) => ({
    errorCode: 0,
    partitionIndex,
    leaderId: 1,
    leaderEpoch: 0,
    replicaNodes: [1],
    isrNodes: [1],
    offlineReplicas: [],
  });
  deepEqual(response.topics, [{
    errorCode: 0,
    name: "orders",
    topicId,
    isInternal: false,
    partitions: [partition(0), partition(1)],
    topicAuthorizedOperations: 0b1101_1111_1000,
  }]);
  equal(response.clusterAuthorizedOperations, -2_147_483_648);
});

test("partitionMetadata reports LEADER_NOT_AVAILABLE only without a leader or if the sole replica is offline", () => {
  const known = { partition: 0, leader: 2, epoch: 5, replicas: [1, 2, 3], isr: [1, 2], down: [3] };
  const expected = {
    partitionIndex: 0,
    leaderEpoch: 5,
    replicaNodes: [1, 2, 3],
    isrNodes: [1, 2],
    offlineReplicas: [3],
  };
  deepEqual(partitionMetadata(known), { ...expected, errorCode: 0, leaderId: 2 });
  deepEqual(partitionMetadata({ ...known, offline: "corrupt" }), { ...expected, errorCode: 0, leaderId: 2 });
  deepEqual(partitionMetadata({ ...known, leader: null }), {
    ...expected,
    errorCode: KAFKA_ERRORS.LEADER_NOT_AVAILABLE,
    leaderId: -1,
  });
  const singleReplica = { ...known, replicas: [2], isr: [2], offline: "corrupt" };
  const leaderless = {
    errorCode: KAFKA_ERRORS.LEADER_NOT_AVAILABLE,
    leaderId: -1,
    replicaNodes: [2],
    isrNodes: [],
    offlineReplicas: [2],
  };
  deepEqual(partitionMetadata(singleReplica), { ...expected, ...leaderless });
});

test("Metadata returns all topics for null and none for an empty list, except in v0", async () => {
  await using kafka = await openKafka();
  for (const name of ["b", "a"]) await kafka.broker.createTopic(name);
  await kafka.call(findCoordinatorApi, 0, { key: "group", coordinatorKeys: [] });
  const names = async (version: number, topics: null | []) => {
    const response = await kafka.call(metadataApi, version, { ...named(), topics });
    return response.topics.map(({ name, isInternal }) => `${name} ${isInternal}`);
  };
  deepEqual(await names(1, null), ["__consumer_offsets true", "a false", "b false"]);
  deepEqual(await names(1, []), []);
  deepEqual((await names(0, [])).length, 3);
});

test("Metadata returns a duplicate topic once", async () => {
  await using kafka = await openKafka();
  await kafka.broker.createTopic("a");
  const response = await kafka.call(metadataApi, 9, named("a", "b", "a"));
  deepEqual(response.topics.map(({ name }) => name), ["a", "b"]);
});

test("Metadata auto-creates a missing topic if both the request and the broker allow it", async () => {
  await using kafka = await openKafka({ partitions: 3 });
  const describe = async (version: number, name: string, allowAutoTopicCreation?: boolean) => {
    const response = await kafka.call(metadataApi, version, { ...named(name), allowAutoTopicCreation });
    return [response.topics[0]!.errorCode, response.topics[0]!.partitions.length];
  };
  deepEqual(await describe(4, "a", false), [3, 0]);
  deepEqual(await describe(4, "a", true), [0, 3]);
  deepEqual(await describe(3, "b"), [0, 3]);
  deepEqual(await describe(9, "b"), [0, 3]);
  deepEqual(await describe(9, "no good"), [17, 0]);
  deepEqual(await describe(9, "__consumer_offsets"), [3, 0]);
  await using closed = await openKafka({ autoCreate: false });
  const response = await closed.call(metadataApi, 9, named("a"));
  equal(response.topics[0]!.errorCode, KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION);
});

test("Metadata looks up topics by id from v12 on", async () => {
  await using kafka = await openKafka();
  const { topicId } = await kafka.broker.createTopic("orders");
  const describe = async (version: number, id: string, name: string | null = null) => {
    const topics = [{ name, topicId: id }];
    const response = await kafka.call(metadataApi, version, { ...named(), topics });
    return response.topics.map(({ errorCode, name }) => [errorCode, name]);
  };
  deepEqual(await describe(12, topicId), [[0, "orders"]]);
  deepEqual(await describe(12, topicId, ""), [[0, "orders"]]);
  deepEqual(await describe(12, "AAAAAAAAAAAAAAAAAAAABQ"), [[100, null]]);
  deepEqual(await describe(11, topicId), [[42, ""]]);
});

test("DescribeCluster supports only the broker endpoint type", async () => {
  await using kafka = await openKafka();
  const describe = (endpointType: number) =>
    kafka.call(describeClusterApi, 1, {
      endpointType,
      includeClusterAuthorizedOperations: true,
      includeFencedBrokers: false,
    });
  const response = await describe(1);
  deepEqual(response.brokers, [{ brokerId: 1, host: "broker.test", port: 9092, rack: null, isFenced: false }]);
  deepEqual([response.errorCode, response.controllerId, response.clusterAuthorizedOperations], [
    0,
    1,
    0b1_1111_1010_0000,
  ]);
  deepEqual([(await describe(2)).errorCode, (await describe(3)).errorCode], [114, 115]);
});

test("DescribeTopicPartitions pages through all partitions with its cursor", async () => {
  await using kafka = await openKafka();
  await kafka.broker.createTopic("a", { partitions: 3 });
  await kafka.broker.createTopic("b", { partitions: 2 });
  const listed: string[] = [];
  let cursor: { topicName: string; partitionIndex: number } | null = null;
  for (let page = 0; page === 0 || cursor !== null; page += 1) {
    const response: Page = await kafka.call(describeTopicPartitionsApi, 0, {
      topics: [],
      responsePartitionLimit: 2,
      cursor,
    });
    for (const topic of response.topics) {
      listed.push(...topic.partitions.map(({ partitionIndex }) => `${page} ${topic.name}-${partitionIndex}`));
    }
    cursor = response.nextCursor;
  }
  deepEqual(listed, ["0 a-0", "0 a-1", "1 a-2", "1 b-0", "2 b-1"]);
  const missing = await kafka.call(describeTopicPartitionsApi, 0, { topics: [{ name: "c" }, { name: "b" }] });
  deepEqual(missing.topics.map(({ name, errorCode }) => [name, errorCode]), [["b", 0], ["c", 3]]);
});

test("Metadata and DescribeCluster return the broker's rack", async () => {
  await using kafka = await openKafka({ rack: "zone-a" });
  equal((await kafka.call(metadataApi, 12, named())).brokers[0]!.rack, "zone-a");
  const request = { includeClusterAuthorizedOperations: false, includeFencedBrokers: false };
  equal((await kafka.call(describeClusterApi, 1, request)).brokers[0]!.rack, "zone-a");
});
