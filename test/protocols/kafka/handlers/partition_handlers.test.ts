/** Tests the partition admin APIs with encoded requests against an in-memory broker. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_ERRORS } from "../../../../src/protocols/kafka/wire/error_codes.ts";
import { deleteRecordsApi } from "../../../../src/protocols/kafka/wire/messages/delete_records.ts";
import { describeLogDirsApi } from "../../../../src/protocols/kafka/wire/messages/describe_log_dirs.ts";
import { electLeadersApi } from "../../../../src/protocols/kafka/wire/messages/elect_leaders.ts";
import { findCoordinatorApi } from "../../../../src/protocols/kafka/wire/messages/find_coordinator.ts";
import { alterPartitionReassignmentsApi } from "../../../../src/protocols/kafka/wire/messages/alter_partition_reassignments.ts";
import { listPartitionReassignmentsApi } from "../../../../src/protocols/kafka/wire/messages/list_partition_reassignments.ts";
import { IN_DIRECTORIES, openBroker, produce } from "../../../broker/broker_fixture.ts";
import { openAdminSession } from "./admin_session.ts";

type Offsets = readonly (readonly [number, number])[];

test("DeleteRecords advances the log start offset and rejects offsets out of range, in every version", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  for (let count = 0; count < 10; count++) await produce(session.broker, "orders", `value ${count}`);
  const deleteBefore = async (version: number, offset: number) => {
    const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, offset }] }];
    const response = await session.call(deleteRecordsApi, version, { topics, timeoutMs: 1_000 });
    const { lowWatermark, errorCode } = response.topics[0]!.partitions[0]!;
    return [lowWatermark, errorCode];
  };
  deepEqual(await deleteBefore(0, 0), [0, 0]);
  deepEqual(await deleteBefore(1, 3), [3, 0]);
  deepEqual(await deleteBefore(2, 3), [3, 0]);
  // An offset below the log start offset is not an error.
  deepEqual(await deleteBefore(2, 2), [3, 0]);
  deepEqual(await deleteBefore(2, 11), [-1, 1]);
  deepEqual(await deleteBefore(2, -2), [-1, 1]);
  deepEqual(await deleteBefore(2, 9), [9, 0]);
  deepEqual(await deleteBefore(2, 10), [10, 0]);
  await produce(session.broker, "orders", "one more");
  deepEqual(await deleteBefore(2, -1), [11, 0]);
  equal(session.broker.ownPartitions("orders")[0]!.start, 11);
});

test("DeleteRecords returns one result per partition, each with its own error", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders", { partitions: 2 });
  await produce(session.broker, "orders", "value", 1);
  // FindCoordinator creates the __consumer_offsets topic.
  await session.call(findCoordinatorApi, 3, { key: "group", keyType: 0, coordinatorKeys: [] });
  await session.broker.createTopic("compacted", { config: { "cleanup.policy": "compact" } });
  const topicOf = (name: string, ...offsets: Offsets) => ({
    name,
    partitions: offsets.map(([partitionIndex, offset]) => ({ partitionIndex, offset })),
  });
  const { topics } = await session.call(deleteRecordsApi, 2, {
    topics: [
      topicOf("orders", [0, 0], [1, 0], [2, 0], [-1, 0]),
      topicOf("none", [0, 0]),
      topicOf("a b", [0, 0]),
      topicOf("__consumer_offsets", [0, 0], [99, 0]),
      topicOf("__transaction_state", [0, 0]),
      topicOf("compacted", [0, 0]),
      topicOf("orders", [1, 1]),
      topicOf("nothing"),
    ],
    timeoutMs: 0,
  });
  const results = topics.map(({ name, partitions }) => [
    name,
    partitions.map((response) => [response.partitionIndex, response.lowWatermark, response.errorCode]),
  ]);
  deepEqual(results, [
    ["orders", [[0, 0, 0], [1, 1, 0], [2, -1, 3], [-1, -1, 3]]],
    ["none", [[0, -1, 3]]],
    ["a b", [[0, -1, 3]]],
    ["__consumer_offsets", [[0, -1, 17], [99, -1, 3]]],
    ["__transaction_state", [[0, -1, 3]]],
    ["compacted", [[0, -1, 44]]],
  ]);
  deepEqual((await session.call(deleteRecordsApi, 2, { topics: [], timeoutMs: 1 })).topics, []);
});

test("DeleteRecords returns KAFKA_STORAGE_ERROR for an offline partition", async () => {
  await using first = await openBroker(IN_DIRECTORIES);
  await first.broker.createTopic("orders");
  const crashed = first.disk.crash("kill");
  await crashed.remove("/data/orders-0/partition.metadata");
  await using session = await openAdminSession({}, crashed);
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, offset: 0 }] }];
  const response = await session.call(deleteRecordsApi, 2, { topics, timeoutMs: 1_000 });
  deepEqual(response.topics[0]!.partitions, [{
    partitionIndex: 0,
    lowWatermark: -1,
    errorCode: KAFKA_ERRORS.KAFKA_STORAGE_ERROR,
  }]);
  deepEqual(session.internal, []);
});

test("DescribeLogDirs returns the sizes of all or of the requested partitions, in every version", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders", { partitions: 2 });
  await session.broker.createTopic("other");
  await produce(session.broker, "orders", "value", 1);
  const { bytes } = session.broker.ownPartitions("orders")[1]!;
  ok(bytes > 0);
  for (let version = 1; version <= 5; version++) {
    const response = await session.call(describeLogDirsApi, version, { topics: null });
    const [{ topics, ...directory }] = response.results as unknown as [(typeof response.results)[number]];
    deepEqual([response.errorCode, response.results.length], [0, 1]);
    deepEqual(directory, {
      errorCode: 0,
      logDir: "/data",
      totalBytes: -1,
      usableBytes: version < 4 ? -1 : Number.MAX_SAFE_INTEGER,
      isCordoned: false,
    });
    deepEqual(topics.map(({ name }) => name), ["orders", "other"]);
    deepEqual(topics[0]!.partitions, [
      { partitionIndex: 0, partitionSize: 0, offsetLag: 0, isFutureKey: false },
      { partitionIndex: 1, partitionSize: bytes, offsetLag: 0, isFutureKey: false },
    ]);
  }
  const describe = async (topics: readonly { topic: string; partitions: readonly number[] }[]) =>
    (await session.call(describeLogDirsApi, 5, { topics })).results[0]!.topics.map(({ name, partitions }) => [
      name,
      ...partitions.map(({ partitionIndex }) => partitionIndex),
    ]);
  deepEqual(await describe([]), []);
  deepEqual(await describe([{ topic: "orders", partitions: [] }]), []);
  deepEqual(await describe([{ topic: "orders", partitions: [1, 1, 9, -1] }, { topic: "none", partitions: [0] }]), [
    ["orders", 1],
  ]);
  deepEqual(await describe([{ topic: "orders", partitions: [1] }, { topic: "orders", partitions: [0] }]), [
    ["orders", 0, 1],
  ]);
});

test("DescribeLogDirs omits offline partitions", async () => {
  await using first = await openBroker(IN_DIRECTORIES);
  await first.broker.createTopic("orders", { partitions: 2 });
  const crashed = first.disk.crash("kill");
  await crashed.remove("/data/orders-0/partition.metadata");
  await using session = await openAdminSession({}, crashed);
  const { results: [directory] } = await session.call(describeLogDirsApi, 5, { topics: null });
  deepEqual(directory!.topics.map(({ partitions }) => partitions.map(({ partitionIndex }) => partitionIndex)), [[1]]);
});

test("ElectLeaders returns ELECTION_NOT_NEEDED on a single node, in every version", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  const notNeeded = "Leader election not needed for topic partition.";
  for (let version = 0; version <= 2; version++) {
    const response = await session.call(electLeadersApi, version, {
      ...(version === 0 ? { electionType: 0 } : { electionType: 1 }),
      topicPartitions: [{ topic: "orders", partitions: [0, 0, 9, -1] }, { topic: "none", partitions: [0] }],
      timeoutMs: 1_000,
    });
    deepEqual([response.errorCode, response.replicaElectionResults], [0, [
      {
        topic: "orders",
        partitionResult: [
          { partitionId: 0, errorCode: KAFKA_ERRORS.ELECTION_NOT_NEEDED, errorMessage: notNeeded },
          { partitionId: 0, errorCode: KAFKA_ERRORS.ELECTION_NOT_NEEDED, errorMessage: notNeeded },
          {
            partitionId: 9,
            errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
            errorMessage: "No such partition as orders-9",
          },
          {
            partitionId: -1,
            errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
            errorMessage: "No such partition as orders--1",
          },
        ],
      },
      {
        topic: "none",
        partitionResult: [{
          partitionId: 0,
          errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
          errorMessage: "No such topic as none",
        }],
      },
    ]]);
    const all = await session.call(electLeadersApi, version, { electionType: 0, topicPartitions: null });
    deepEqual(all.replicaElectionResults, [{ topic: "orders", partitionResult: [] }]);
  }
});

test("ElectLeaders rejects an unknown election type with INVALID_REQUEST", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  for (const electionType of [2, -1]) {
    const topicPartitions = [{ topic: "orders", partitions: [0] }];
    const response = await session.call(electLeadersApi, 2, { electionType, topicPartitions });
    const errorMessage = `Unknown election type ${electionType}`;
    deepEqual([response.errorCode, response.replicaElectionResults[0]!.partitionResult], [42, [
      { partitionId: 0, errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage },
    ]]);
    const all = await session.call(electLeadersApi, 1, { electionType, topicPartitions: null });
    deepEqual([all.errorCode, all.replicaElectionResults], [42, []]);
  }
});

test("ElectLeaders returns REQUEST_TIMED_OUT for a zero timeout, in every version", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  for (let version = 0; version <= 2; version++) {
    const topicPartitions = [{ topic: "orders", partitions: [0] }];
    const response = await session.call(electLeadersApi, version, { electionType: 0, topicPartitions, timeoutMs: 0 });
    deepEqual([response.errorCode, response.replicaElectionResults[0]!.partitionResult], [version === 0 ? 0 : 7, [
      { partitionId: 0, errorCode: KAFKA_ERRORS.REQUEST_TIMED_OUT, errorMessage: null },
    ]]);
  }
});

test("ElectLeaders reports that no leader is available for an offline partition", async () => {
  await using first = await openBroker(IN_DIRECTORIES);
  await first.broker.createTopic("orders");
  const crashed = first.disk.crash("kill");
  await crashed.remove("/data/orders-0/partition.metadata");
  await using session = await openAdminSession({}, crashed);
  for (const [electionType, errorCode] of [[0, 80], [1, 83]] as const) {
    const topicPartitions = [{ topic: "orders", partitions: [0] }];
    const response = await session.call(electLeadersApi, 2, { electionType, topicPartitions });
    equal(response.replicaElectionResults[0]!.partitionResult[0]!.errorCode, errorCode);
  }
});

test("AlterPartitionReassignments accepts the current replicas and rejects invalid ones with Kafka's messages", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  const reassign = async (version: number, name: string, partitionIndex: number, replicas: number[] | null) => {
    const topics = [{ name, partitions: [{ partitionIndex, replicas }] }];
    const response = await session.call(alterPartitionReassignmentsApi, version, { topics });
    deepEqual([response.errorCode, response.responses.length, response.responses[0]!.name], [0, 1, name]);
    const { errorCode, errorMessage } = response.responses[0]!.partitions[0]!;
    return [errorCode, errorMessage];
  };
  const includes = "The manual partition assignment includes";
  for (const version of [0, 1]) {
    deepEqual(await reassign(version, "orders", 0, [1]), [0, null]);
    deepEqual(await reassign(version, "orders", 0, [1, 2]), [
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      `${includes} broker 2, but no such broker is registered.`,
    ]);
    deepEqual(await reassign(version, "orders", 0, []), [
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      `${includes} an empty replica list.`,
    ]);
    deepEqual(await reassign(version, "orders", 0, null), [KAFKA_ERRORS.NO_REASSIGNMENT_IN_PROGRESS, null]);
    deepEqual(await reassign(version, "orders", 1, [1]), [
      KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
      "Unable to find partition orders:1.",
    ]);
    deepEqual(await reassign(version, "none", 0, [1]), [
      KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION,
      "Unable to find a topic named none.",
    ]);
  }
});

test("ListPartitionReassignments is empty when no reassignment is in progress", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  for (
    const topics of [null, [], [{ name: "orders", partitionIndexes: [0] }, { name: "none", partitionIndexes: [0] }]]
  ) {
    const response = await session.call(listPartitionReassignmentsApi, 0, { topics });
    deepEqual(response, { throttleTimeMs: 0, errorCode: 0, errorMessage: null, topics: [] });
  }
});
