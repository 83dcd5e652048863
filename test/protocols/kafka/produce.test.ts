import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { fetchOne, values } from "../../broker/broker_fixture.ts";
import { findCoordinatorApi } from "../../../src/protocols/kafka/wire/messages/find_coordinator.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { describeProducersApi } from "../../../src/protocols/kafka/wire/messages/describe_producers.ts";
import { initProducerIdApi } from "../../../src/protocols/kafka/wire/messages/init_producer_id.ts";
import { produceApi } from "../../../src/protocols/kafka/wire/messages/produce.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { compressBatch } from "../../../src/records/compressed_batch.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import type { MessageInput } from "../../../src/schema/message_schema.ts";
import { batchOf, compressedBatchOf, type KafkaFixture, openKafka } from "./kafka_fixture.ts";

type ProduceInput = MessageInput<typeof produceApi.request>;

const produceOne = (records: Uint8Array | null, acks = -1, topic = "orders", index = 0) => ({
  acks,
  timeoutMs: 1_000,
  topicData: [{ name: topic, partitionData: [{ index, records }] }],
});

async function open(): Promise<KafkaFixture> {
  const kafka = await openKafka();
  await kafka.broker.createTopic("orders", { partitions: 2 });
  return kafka;
}

async function errorOf(
  kafka: KafkaFixture,
  request: ProduceInput,
  version = 8,
): Promise<number> {
  const response = await kafka.call(produceApi, version, request);
  return response.responses[0]!.partitionResponses[0]!.errorCode;
}

test("Produce appends the batch and returns its base offset", async () => {
  await using kafka = await open();
  await kafka.call(produceApi, 3, produceOne(batchOf(["a", "b"])));
  const { responses } = await kafka.call(produceApi, 9, produceOne(batchOf(["c"])));
  deepEqual(responses, [{
    name: "orders",
    topicId: "AAAAAAAAAAAAAAAAAAAAAA",
    partitionResponses: [{
      index: 0,
      errorCode: 0,
      baseOffset: 2,
      logAppendTimeMs: -1,
      logStartOffset: 0,
      recordErrors: [],
      errorMessage: null,
      currentLeader: { leaderId: -1, leaderEpoch: -1 },
    }],
  }]);
  deepEqual(await values(kafka.broker, "orders"), ["a", "b", "c"]);
});

test("Produce v13+ resolves topic ids and returns UNKNOWN_TOPIC_ID for a deleted topic", async () => {
  await using kafka = await open();
  const { topicId } = kafka.broker.describeTopic("orders")!;
  const by = (id: string) => ({
    acks: 1,
    timeoutMs: 0,
    topicData: [{ topicId: id, partitionData: [{ index: 1, records: batchOf(["a"]) }] }],
  });
  equal(await errorOf(kafka, by(topicId), 13), 0);
  deepEqual(await values(kafka.broker, "orders", 1), ["a"]);
  await kafka.broker.deleteTopic("orders");
  equal(await errorOf(kafka, by(topicId), 13), KAFKA_ERRORS.UNKNOWN_TOPIC_ID);
});

test("Produce with acks=0 sends no response and closes the connection on failure", async () => {
  await using kafka = await open();
  equal(await kafka.send(produceApi, 7, produceOne(batchOf(["a"]), 0)), null);
  equal(await errorOf(kafka, produceOne(batchOf(["b"]))), 0);
  deepEqual(await values(kafka.broker, "orders"), ["a", "b"]);
  await rejects(
    kafka.send(produceApi, 7, produceOne(batchOf(["a"]), 0, "missing")),
    /acks=0 failed with UNKNOWN_TOPIC_OR_PARTITION/,
  );
});

test("Produce accepts every compression codec, and zstd only from v7 on", async () => {
  await using kafka = await open();
  for (const codec of ["gzip", "snappy", "lz4", "zstd"] as const) {
    equal(await errorOf(kafka, produceOne(await compressedBatchOf(codec, ["x", "y"])), 7), 0, codec);
  }
  equal(
    await errorOf(kafka, produceOne(await compressedBatchOf("zstd", ["x"])), 6),
    KAFKA_ERRORS.UNSUPPORTED_COMPRESSION_TYPE,
  );
  const fetched = await fetchOne(kafka.broker, "orders");
  deepEqual(fetched.batches.map((batch) => [batch.codec, batch.baseOffset]), [
    ["gzip", 0],
    ["snappy", 2],
    ["lz4", 4],
    ["zstd", 6],
  ]);
});

test("Produce returns the same error as Kafka for each kind of invalid batch", async () => {
  await using kafka = await open();
  const change = (at: number, value: number): Uint8Array => {
    const bytes = batchOf(["a"]).slice();
    bytes[at] = value;
    return bytes;
  };
  const two = new Uint8Array([...batchOf(["a"]), ...batchOf(["b"])]);
  const cases: readonly (readonly [string, number, Uint8Array | null])[] = [
    ["null records", KAFKA_ERRORS.INVALID_RECORD, null],
    ["no batch", KAFKA_ERRORS.INVALID_RECORD, new Uint8Array(0)],
    ["two batches", KAFKA_ERRORS.INVALID_RECORD, two],
    ["legacy magic", KAFKA_ERRORS.INVALID_RECORD, change(16, 1)],
    ["legacy magic, truncated", KAFKA_ERRORS.INVALID_RECORD, change(16, 0).subarray(0, 40)],
    ["unknown magic", KAFKA_ERRORS.CORRUPT_MESSAGE, change(16, 3)],
    ["unknown magic, truncated", KAFKA_ERRORS.CORRUPT_MESSAGE, change(16, 0xff).subarray(0, 40)],
    ["a wrong checksum", KAFKA_ERRORS.CORRUPT_MESSAGE, change(65, 99)],
    ["truncated", KAFKA_ERRORS.INVALID_RECORD, batchOf(["a"]).subarray(0, 40)],
    ["truncated header", KAFKA_ERRORS.INVALID_RECORD, batchOf(["a"]).subarray(0, 10)],
    ["length beyond the end of the buffer", KAFKA_ERRORS.INVALID_RECORD, change(10, 1)],
    ["length above the limit", KAFKA_ERRORS.INVALID_RECORD, change(8, 0x40)],
    ["a negative length", KAFKA_ERRORS.CORRUPT_MESSAGE, change(8, 0xff)],
    ["length shorter than the header", KAFKA_ERRORS.CORRUPT_MESSAGE, change(11, 13)],
    ["nonzero base offset", KAFKA_ERRORS.INVALID_RECORD, change(7, 5)],
  ];
  for (const [name, expected, records] of cases) equal(await errorOf(kafka, produceOne(records)), expected, name);
  equal(await errorOf(kafka, produceOne(batchOf(["x".repeat(1_100_000)]))), KAFKA_ERRORS.MESSAGE_TOO_LARGE);
  equal(await errorOf(kafka, produceOne(batchOf(["a"]), -1, "missing")), KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION);
  equal(await errorOf(kafka, produceOne(batchOf(["a"]), -1, "orders", 2)), KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION);
  equal(await errorOf(kafka, produceOne(batchOf(["a"]), -1, "orders", -1)), KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION);
  equal(await errorOf(kafka, produceOne(batchOf(["a"]), 2)), KAFKA_ERRORS.INVALID_REQUIRED_ACKS);
  deepEqual(await values(kafka.broker, "orders"), []);
});

test("Produce returns INVALID_TIMESTAMP with the index of the offending record", async () => {
  await using kafka = await open();
  const late = kafka.clock.nowMs() + 7_200_000;
  const { responses } = await kafka.call(produceApi, 8, produceOne(batchOf(["a"], { timestamp: late })));
  const [result] = responses[0]!.partitionResponses;
  equal(result!.errorCode, KAFKA_ERRORS.INVALID_TIMESTAMP);
  deepEqual(result!.recordErrors.map(({ batchIndex }) => batchIndex), [0]);
});

test("Produce v8+ lists each invalid record of a rejected batch with its reason", async () => {
  await using kafka = await openKafka();
  await kafka.broker.createTopic("tables", { config: { "cleanup.policy": "compact" } });
  const keyed = (key: string | null) => ({
    key: key === null ? null : new TextEncoder().encode(key),
    value: null,
    headers: [],
  });
  const batch = buildRecordBatch([keyed(null), keyed("a"), keyed(null), keyed("b")], { nowMs: kafka.clock.nowMs() });
  const { compression } = currentPlatform({ memory: true });
  const message = "Compacted topic cannot accept message without key in topic partition tables-0";
  for (const records of [batch.bytes, (await compressBatch(batch, "gzip", compression)).bytes]) {
    for (const version of [7, 8]) {
      const { responses } = await kafka.call(produceApi, version, produceOne(records, -1, "tables"));
      const [result] = responses[0]!.partitionResponses;
      equal(result!.errorCode, KAFKA_ERRORS.INVALID_RECORD);
      const named = version === 7 ? [] : [0, 2];
      deepEqual(result!.recordErrors, named.map((batchIndex) => ({ batchIndex, batchIndexErrorMessage: message })));
      equal(result!.errorMessage, version === 7 ? null : message);
    }
  }
});

test("Produce limits the number of record errors in a response", async () => {
  await using kafka = await openKafka();
  await kafka.broker.createTopic("tables", { config: { "cleanup.policy": "compact" } });
  const { recordErrorsMax, recordErrorsPerRequestMax } = LIMITS;
  const keyless = Array.from({ length: recordErrorsMax }, () => ({ key: null, value: null, headers: [] }));
  const { bytes } = buildRecordBatch(keyless, { nowMs: kafka.clock.nowMs() });
  const full = recordErrorsPerRequestMax / recordErrorsMax;
  const partitionData = Array.from({ length: full + 1 }, () => ({ index: 0, records: bytes.slice() }));
  const request = { acks: -1, timeoutMs: 1_000, topicData: [{ name: "tables", partitionData }] };
  const { responses } = await kafka.call(produceApi, 8, request);
  deepEqual(responses[0]!.partitionResponses.map(({ errorCode, recordErrors }) => [errorCode, recordErrors.length]), [
    ...Array.from({ length: full }, () => [87, recordErrorsMax]),
    [87, 0],
  ]);
});

test("Produce fails each partition of a request independently", async () => {
  await using kafka = await open();
  const { responses } = await kafka.call(produceApi, 9, {
    acks: -1,
    timeoutMs: 1,
    topicData: [
      { name: "orders", partitionData: [{ index: 0, records: null }, { index: 1, records: batchOf(["b"]) }] },
      { name: "missing", partitionData: [{ index: 0, records: batchOf(["c"]) }] },
    ],
  });
  deepEqual(
    responses.map(({ name, partitionResponses }) => [name, partitionResponses.map(({ errorCode }) => errorCode)]),
    [["orders", [87, 0]], ["missing", [3]]],
  );
});

test("Produce rejects writes to internal topics with INVALID_TOPIC_EXCEPTION", async () => {
  await using kafka = await openKafka();
  // FindCoordinator creates the __consumer_offsets topic.
  await kafka.call(findCoordinatorApi, 0, { key: "group", coordinatorKeys: [] });
  equal(
    await errorOf(kafka, produceOne(batchOf(["a"]), -1, "__consumer_offsets")),
    KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION,
  );
});

test("Produce appends pipelined requests in order", async () => {
  await using kafka = await open();
  const sent = Array.from({ length: 20 }, (_, index) => kafka.call(produceApi, 9, produceOne(batchOf([`${index}`]))));
  const results = await Promise.all(sent);
  deepEqual(
    results.map(({ responses }) => responses[0]!.partitionResponses[0]!.baseOffset),
    Array.from({ length: 20 }, (_, index) => index),
  );
});

test("Produce returns REQUEST_TIMED_OUT after the client's timeout if the disk stalls", async () => {
  const disk = new FaultyDisk();
  await using kafka = await openKafka({}, disk);
  await kafka.broker.createTopic("orders");
  let release: () => void = () => {};
  const released = new Promise<void>((resolve) => release = resolve);
  disk.before = ({ operation }) => operation === "sync" ? released : undefined;
  const timers = kafka.clock.pending;
  const response = errorOf(kafka, { ...produceOne(batchOf(["a"])), timeoutMs: 8_000 });
  while (kafka.clock.pending === timers) await new Promise((resolve) => setTimeout(resolve));
  kafka.clock.advance(7_999);
  await new Promise((resolve) => setTimeout(resolve));
  kafka.clock.advance(1);
  equal(await response, 7);
  release();
});

/** Builds a single-record batch for producer `id`. */
function sequenced(id: number, epoch: number, sequence: number, isTransactional = false): Uint8Array {
  const record = { key: null, value: new TextEncoder().encode(`${id} ${epoch} ${sequence}`), headers: [] };
  const producer = { producerId: BigInt(id), producerEpoch: epoch, baseSequence: sequence, isTransactional };
  return buildRecordBatch([record], { nowMs: 1_000, ...producer }).bytes;
}

test("Produce deduplicates an idempotent producer's batches and rejects bad sequences and stale epochs", async () => {
  await using kafka = await open();
  const { producerId, producerEpoch } = await kafka.call(initProducerIdApi, 4, {
    transactionalId: null,
    transactionTimeoutMs: 0,
  });
  const send = async (epoch: number, sequence: number) => {
    const { responses } = await kafka.call(produceApi, 9, produceOne(sequenced(producerId, epoch, sequence)));
    const { errorCode, baseOffset } = responses[0]!.partitionResponses[0]!;
    return [errorCode, baseOffset];
  };
  // Five batches are in flight on one connection, and the last two are sent twice.
  const sent = await Promise.all([0, 1, 2, 3, 4, 3, 4].map((sequence) => send(producerEpoch, sequence)));
  deepEqual(sent, [[0, 0], [0, 1], [0, 2], [0, 3], [0, 4], [0, 3], [0, 4]]);
  deepEqual(await send(0, 6), [KAFKA_ERRORS.OUT_OF_ORDER_SEQUENCE_NUMBER, -1]);
  deepEqual(await send(1, 1), [KAFKA_ERRORS.OUT_OF_ORDER_SEQUENCE_NUMBER, -1]);
  deepEqual(await send(1, 0), [0, 5]);
  deepEqual(await send(0, 5), [KAFKA_ERRORS.INVALID_PRODUCER_EPOCH, -1]);
  const described = await kafka.call(describeProducersApi, 0, { topics: [{ name: "orders", partitionIndexes: [0] }] });
  const [producer] = described.topics[0]!.partitions[0]!.activeProducers;
  deepEqual([producer!.producerId, producer!.producerEpoch, producer!.lastSequence], [producerId, 1, 0]);
});

test("Produce rejects a transactional batch with TRANSACTIONAL_ID_AUTHORIZATION_FAILED and stores nothing", async () => {
  await using kafka = await open();
  equal(await errorOf(kafka, produceOne(sequenced(1, 0, 0, true))), KAFKA_ERRORS.TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
  equal(kafka.broker.ownPartitions("orders")[0]!.end, 0);
});
