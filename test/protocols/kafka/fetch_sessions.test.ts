import { deepEqual, equal, notEqual } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { fetchApi } from "../../../src/protocols/kafka/wire/messages/fetch.ts";
import type { MessageInput } from "../../../src/schema/message_schema.ts";
import { produce } from "../../broker/broker_fixture.ts";
import { type KafkaFixture, openKafka } from "./kafka_fixture.ts";

type FetchInput = MessageInput<typeof fetchApi.request>;

async function open(): Promise<KafkaFixture> {
  const kafka = await openKafka();
  await kafka.broker.createTopic("orders", { partitions: 4 });
  return kafka;
}

function request(
  partitions: readonly (readonly [partition: number, offset: number])[],
  more: Partial<FetchInput> = {},
) {
  const requested = partitions.map(([partition, fetchOffset]) => ({
    partition,
    fetchOffset,
    partitionMaxBytes: 1_000_000,
  }));
  return {
    maxWaitMs: 0,
    minBytes: 1,
    forgottenTopicsData: [],
    topics: requested.length === 0 ? [] : [{ topic: "orders", partitions: requested }],
    ...more,
  };
}

/** Fetches and summarizes each returned partition as [index, error code, high watermark, has records]. */
async function fetchSummary(kafka: KafkaFixture, input: FetchInput) {
  const { errorCode, sessionId, responses } = await kafka.call(fetchApi, 12, input);
  const partitions = responses.flatMap((topic) =>
    topic.partitions.map((
      one,
    ) => [one.partitionIndex, one.errorCode, one.highWatermark, (one.records?.length ?? 0) > 0])
  );
  return { errorCode, sessionId, partitions };
}

test("fetch session returns all partitions first, then only changes, and applies added and forgotten partitions", async () => {
  await using kafka = await open();
  await produce(kafka.broker, "orders", "a", 0);
  const first = await fetchSummary(kafka, request([[0, 0], [1, 0], [2, 0]], { sessionEpoch: 0 }));
  deepEqual(first.partitions, [[0, 0, 1, true], [1, 0, 0, false], [2, 0, 0, false]]);
  const { sessionId } = first;
  notEqual(sessionId, 0);
  const next = (sessionEpoch: number, partitions: [number, number][] = [], more: Partial<FetchInput> = {}) =>
    fetchSummary(kafka, request(partitions, { sessionId, sessionEpoch, ...more }));

  deepEqual(await next(1, [[0, 1]]), { errorCode: 0, sessionId, partitions: [] });
  await produce(kafka.broker, "orders", "b", 1);
  deepEqual((await next(2)).partitions, [[1, 0, 1, true]]);
  // The fetch offset did not advance, so the same records are returned again.
  deepEqual((await next(3)).partitions, [[1, 0, 1, true]]);
  deepEqual((await next(4, [[1, 1], [3, 0]])).partitions, [[3, 0, 0, false]]);
  await produce(kafka.broker, "orders", "c", 2);
  await produce(kafka.broker, "orders", "d", 3);
  const forgottenTopicsData = [{ topic: "orders", partitions: [2] }];
  deepEqual((await next(5, [], { forgottenTopicsData })).partitions, [[3, 0, 1, true]]);
  equal(kafka.fetchSessions.partitionCount, 3);
});

test("fetch session reads a partition last after it returned records", async () => {
  await using kafka = await open();
  for (const partition of [0, 1]) await produce(kafka.broker, "orders", "a", partition);
  const { sessionId } = await fetchSummary(kafka, request([[0, 0], [1, 0]], { sessionEpoch: 0, maxBytes: 1 }));
  const next = (sessionEpoch: number) => fetchSummary(kafka, request([], { sessionId, sessionEpoch, maxBytes: 1 }));
  // Only one batch fits in each response, and partition 0 was served first.
  deepEqual((await next(1)).partitions, [[1, 0, 1, true]]);
  deepEqual((await next(2)).partitions, [[0, 0, 1, true]]);
});

test("fetch session repeats a partition's error, and resends its offsets once it recovers", async () => {
  await using kafka = await open();
  const { sessionId, partitions } = await fetchSummary(kafka, request([[0, 0], [1, 5]], { sessionEpoch: 0 }));
  deepEqual(partitions, [[0, 0, 0, false], [1, 1, -1, false]]);
  const next = (sessionEpoch: number, requested: [number, number][]) =>
    fetchSummary(kafka, request(requested, { sessionId, sessionEpoch }));
  deepEqual((await next(1, [])).partitions, [[1, 1, -1, false]]);
  deepEqual((await next(2, [[1, 0]])).partitions, [[1, 0, 0, false]]);
  deepEqual((await next(3, [])).partitions, []);
});

test("fetch session survives INVALID_FETCH_SESSION_EPOCH and FETCH_SESSION_TOPIC_ID_ERROR", async () => {
  await using kafka = await open();
  const { sessionId } = await fetchSummary(kafka, request([[0, 0]], { sessionEpoch: 0 }));
  equal(
    (await fetchSummary(kafka, request([], { sessionId, sessionEpoch: 2 }))).errorCode,
    KAFKA_ERRORS.INVALID_FETCH_SESSION_EPOCH,
  );
  const byId = await kafka.call(fetchApi, 13, request([], { sessionId, sessionEpoch: 1 }));
  equal(byId.errorCode, KAFKA_ERRORS.FETCH_SESSION_TOPIC_ID_ERROR);
  equal((await fetchSummary(kafka, request([], { sessionId, sessionEpoch: 1 }))).errorCode, 0);
});

test("fetch session is removed when the client closes it, replaces it or forgets all its partitions", async () => {
  await using kafka = await open();
  const openSession = async (sessionId = 0) =>
    (await fetchSummary(kafka, request([[0, 0]], { sessionId, sessionEpoch: 0 }))).sessionId;
  const first = await openSession();
  const second = await openSession(first);
  equal(
    (await fetchSummary(kafka, request([], { sessionId: first, sessionEpoch: 1 }))).errorCode,
    KAFKA_ERRORS.FETCH_SESSION_ID_NOT_FOUND,
  );
  const closed = await fetchSummary(kafka, request([[0, 0]], { sessionId: second, sessionEpoch: -1 }));
  deepEqual([closed.sessionId, closed.partitions.length], [0, 1]);
  const third = await openSession();
  const forgottenTopicsData = [{ topic: "orders", partitions: [0] }];
  const empty = await fetchSummary(kafka, request([], { sessionId: third, sessionEpoch: 1, forgottenTopicsData }));
  deepEqual(empty, { errorCode: 0, sessionId: 0, partitions: [] });
  deepEqual([kafka.fetchSessions.sessionCount, kafka.fetchSessions.partitionCount], [0, 0]);
});

test("fetch session cache, when full, evicts only sessions that have been idle for two minutes", async () => {
  await using kafka = await open();
  const openSession = async (count = 1) => {
    const requested = Array.from({ length: count }, (_, partition): [number, number] => [partition % 4, 0]);
    return (await fetchSummary(kafka, request(requested, { sessionEpoch: 0 }))).sessionId;
  };
  const first = await openSession();
  const second = await openSession();
  equal(await openSession(), 0);
  kafka.clock.advance(60_000);
  await fetchSummary(kafka, request([], { sessionId: first, sessionEpoch: 1 }));
  kafka.clock.advance(60_001);
  notEqual(await openSession(), 0);
  equal((await fetchSummary(kafka, request([], { sessionId: first, sessionEpoch: 2 }))).errorCode, 0);
  equal(
    (await fetchSummary(kafka, request([], { sessionId: second, sessionEpoch: 1 }))).errorCode,
    KAFKA_ERRORS.FETCH_SESSION_ID_NOT_FOUND,
  );
  equal(kafka.fetchSessions.sessionCount, 2);
});
