import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { fetchApi, type FetchRequest } from "../../../src/protocols/kafka/wire/messages/fetch.ts";
import type { MessageInput } from "../../../src/schema/message_schema.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { emptyBatch } from "../../../src/records/rebuild_batch.ts";
import { parseRecordBatch, RecordBatch } from "../../../src/records/record_batch.ts";
import { produce } from "../../broker/broker_fixture.ts";
import { type KafkaFixture, openKafka } from "./kafka_fixture.ts";

type FetchInput = MessageInput<typeof fetchApi.request>;
type PartitionInput = Partial<FetchRequest["topics"][number]["partitions"][number]>;

async function open(count = 3): Promise<KafkaFixture> {
  const kafka = await openKafka();
  await kafka.broker.createTopic("orders", { partitions: 2 });
  for (let index = 0; index < count; index += 1) await produce(kafka.broker, "orders", `value ${index}`, 0);
  return kafka;
}

function request(partitions: readonly PartitionInput[], more: Partial<FetchInput> = {}, topic = "orders"): FetchInput {
  return {
    maxWaitMs: 0,
    minBytes: 1,
    forgottenTopicsData: [],
    topics: [{
      topic,
      partitions: partitions.map((partition) => ({
        partition: 0,
        fetchOffset: 0,
        partitionMaxBytes: 1_000_000,
        ...partition,
      })),
    }],
    ...more,
  };
}

async function fetchPartitions(kafka: KafkaFixture, input: FetchInput, version = 12) {
  const response = await kafka.call(fetchApi, version, input);
  return response.responses.flatMap(({ partitions }) => partitions);
}

/** Base offsets of the batches in a partition's records. */
function baseOffsets(records: Uint8Array | null): number[] {
  ok(records !== null, "Records are never null");
  const offsets: number[] = [];
  for (let at = 0; at < records.length;) {
    const batch = parseRecordBatch(records, at, { verifyCrc: true, batchBytesMax: 1_000_000 });
    ok(batch instanceof RecordBatch);
    offsets.push(batch.baseOffset);
    at += batch.sizeBytes;
  }
  return offsets;
}

test("Fetch returns complete batches from the one that contains the offset, with the partition's offsets", async () => {
  await using kafka = await open();
  const [first, second] = await fetchPartitions(kafka, request([{ fetchOffset: 1 }, { partition: 1 }]));
  deepEqual(baseOffsets(first!.records), [1, 2]);
  deepEqual(
    { ...first, records: null },
    {
      partitionIndex: 0,
      errorCode: 0,
      highWatermark: 3,
      lastStableOffset: 3,
      logStartOffset: 0,
      divergingEpoch: { epoch: -1, endOffset: -1 },
      currentLeader: { leaderId: -1, leaderEpoch: -1 },
      snapshotId: { endOffset: -1, epoch: -1 },
      abortedTransactions: null,
      preferredReadReplica: -1,
      records: null,
    },
  );
  deepEqual([second!.errorCode, second!.highWatermark, baseOffsets(second!.records)], [0, 0, []]);
});

test("Fetch returns an aborted transactions list for READ_COMMITTED", async () => {
  await using kafka = await open();
  const [committed] = await fetchPartitions(kafka, request([{}], { isolationLevel: 1 }));
  deepEqual(committed!.abortedTransactions, []);
});

test("Fetch returns the first batch regardless of size limits, and omits later batches that do not fit", async () => {
  await using kafka = await open();
  await produce(kafka.broker, "orders", "other", 1);
  const [first, second] = await fetchPartitions(
    kafka,
    request([{ partitionMaxBytes: 1 }, { partition: 1 }], { maxBytes: 1 }),
  );
  deepEqual([baseOffsets(first!.records), baseOffsets(second!.records)], [[0], []]);
  const [none, all] = await fetchPartitions(
    kafka,
    request([{ fetchOffset: 3 }, { partition: 1, partitionMaxBytes: 1 }], { maxBytes: 1 }),
  );
  deepEqual([baseOffsets(none!.records), baseOffsets(all!.records)], [[], [0]]);
});

test("Fetch reports per-partition errors without offsets and still serves the other partitions", async () => {
  await using kafka = await open();
  for (
    const [partition, expected] of [
      [{ fetchOffset: 4 }, [1, -1]],
      [{ fetchOffset: -1 }, [1, -1]],
      [{ currentLeaderEpoch: 1 }, [75, -1]],
      [{ currentLeaderEpoch: 0, fetchOffset: 3 }, [0, 3]],
    ] as const
  ) {
    const responses = await fetchPartitions(kafka, request([{ partition: 9 }, partition]));
    deepEqual(responses.map(({ errorCode, highWatermark }) => [errorCode, highWatermark]), [[3, -1], expected]);
  }
  const [missing] = await fetchPartitions(kafka, request([{}], {}, "missing"));
  equal(missing!.errorCode, KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION);
});

test("Fetch v13+ returns UNKNOWN_TOPIC_ID, immediately if no other topic is requested", async () => {
  await using kafka = await open();
  const { topicId } = kafka.broker.describeTopic("orders")!;
  const unknownId = "AAAAAAAAAAAAAAAAAAAABQ";
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }];
  const fetchByIds = async (...topicIds: readonly string[]) => {
    const topics = topicIds.map((id) => ({ topicId: id, partitions }));
    const input = { maxWaitMs: 60_000, minBytes: 10_000_000, forgottenTopicsData: [], topics };
    const { responses } = await kafka.call(fetchApi, 17, input);
    return responses.map((topic) => [topic.topicId, topic.partitions[0]!.errorCode]);
  };
  deepEqual(await fetchByIds(unknownId), [[unknownId, 100]]);
  const timers = kafka.clock.pending;
  const waiting = fetchByIds(topicId, unknownId);
  while (kafka.clock.pending === timers) await new Promise((resolve) => setTimeout(resolve));
  kafka.clock.advance(60_000);
  deepEqual(await waiting, [[topicId, 0], [unknownId, 100]]);
});

test("Fetch in a session with a deleted topic still waits for the other partitions", async () => {
  await using kafka = await open(0);
  await kafka.broker.createTopic("gone");
  const topics = ["orders", "gone"].map((topic) => ({
    topic,
    partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }],
  }));
  const input = { maxWaitMs: 500, minBytes: 1, forgottenTopicsData: [], sessionEpoch: 0 };
  const waitedFor = async (more: object) => {
    const timers = kafka.clock.pending;
    const response = kafka.call(fetchApi, 12, { ...input, topics: [], ...more });
    while (kafka.clock.pending === timers) await new Promise((resolve) => setTimeout(resolve));
    kafka.clock.advance(500);
    return await response;
  };
  const { sessionId } = await waitedFor({ topics });
  await kafka.broker.deleteTopic("gone");
  for (const sessionEpoch of [1, 2]) {
    const { responses } = await waitedFor({ sessionId, sessionEpoch });
    deepEqual(responses.map(({ topic, partitions }) => [topic, partitions[0]!.errorCode]), [["gone", 3]]);
  }
});

test("Fetch completes when data arrives, when maxWaitMs expires or when the connection closes", async () => {
  await using kafka = await open(0);
  const waiting = fetchPartitions(kafka, request([{}], { maxWaitMs: 1_000 }));
  await produce(kafka.broker, "orders", "late", 0);
  deepEqual(baseOffsets((await waiting)[0]!.records), [0]);

  const timers = kafka.clock.pending;
  const untilTime = fetchPartitions(kafka, request([{ fetchOffset: 1 }], { maxWaitMs: 1_000 }));
  while (kafka.clock.pending === timers) await new Promise((resolve) => setTimeout(resolve));
  kafka.clock.advance(1_000);
  deepEqual(baseOffsets((await untilTime)[0]!.records), []);

  const untilClose = fetchPartitions(kafka, request([{ fetchOffset: 1 }], { maxWaitMs: 1_000 }));
  kafka.session.endWaits();
  deepEqual(baseOffsets((await untilClose)[0]!.records), []);
});

test("Fetch returns FETCH_SESSION_ID_NOT_FOUND for an unknown session", async () => {
  await using kafka = await open();
  const unknown = await kafka.call(fetchApi, 12, request([{}], { sessionId: 7, sessionEpoch: 3 }));
  deepEqual([unknown.errorCode, unknown.sessionId, unknown.responses], [70, 0, []]);
});

test("Fetch returns OFFSET_OUT_OF_RANGE if lastFetchedEpoch is newer than the log's epochs", async () => {
  await using kafka = await open();
  const [fine] = await fetchPartitions(kafka, request([{ fetchOffset: 2, lastFetchedEpoch: 0 }]));
  deepEqual([fine!.errorCode, baseOffsets(fine!.records)], [0, [2]]);
  const [newer] = await fetchPartitions(kafka, request([{ fetchOffset: 2, lastFetchedEpoch: 3 }]));
  equal(newer!.errorCode, KAFKA_ERRORS.OFFSET_OUT_OF_RANGE);
});

test("Fetch rejects a follower with CLUSTER_AUTHORIZATION_FAILED", async () => {
  await using kafka = await open();
  const response = await kafka.call(fetchApi, 12, request([{}], { replicaId: 2 }));
  deepEqual([response.errorCode, response.responses], [31, []]);
});

test("Fetch omits empty batches and transaction markers unless they end the response", async () => {
  await using kafka = await open(1);
  const batch = (baseOffset: number, isControl = false) =>
    buildRecordBatch([{ key: null, value: null, headers: [] }], {
      nowMs: 1,
      baseOffset,
      isControl,
      isTransactional: isControl,
    });
  const batches = [batch(0, true), emptyBatch(batch(1)), batch(2), emptyBatch(batch(3)), emptyBatch(batch(4))];
  const fetch = kafka.broker.fetch.bind(kafka.broker);
  kafka.broker.fetch = (requested) => ({
    result: fetch(requested).result.then(([part]) => [{ ...part!, batches }]),
    cancel() {},
  });
  deepEqual(baseOffsets((await fetchPartitions(kafka, request([{}])))[0]!.records), [2, 4]);
});
