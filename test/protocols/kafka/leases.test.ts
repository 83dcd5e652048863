/** Verifies when request buffers are released for reuse, and that they are never released early. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { RefCount } from "../../../src/bytes/ref_count.ts";
import { fetchApi } from "../../../src/protocols/kafka/wire/messages/fetch.ts";
import { produceApi } from "../../../src/protocols/kafka/wire/messages/produce.ts";
import type { StorageEngine } from "../../../src/cluster/partition_store.ts";
import { turns } from "../../server/fake_connection.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { batchOf, type KafkaFixture, openKafka } from "./kafka_fixture.ts";
import { requestFrame } from "./request_frame.ts";

const TOPIC = "leases";

/** A value size above the tail cache's copy threshold. The cache copies smaller batches and holds no reference. */
const UNCOPIED_BYTES = 1_000;

function produceBody(records: Uint8Array, acks = -1): Uint8Array {
  const topicData = [{ name: TOPIC, partitionData: [{ index: 0, records }] }];
  return requestFrame(produceApi, 9, { acks, timeoutMs: 1_000, topicData }).subarray(4);
}

function fetchBody(fetchOffset: number): Uint8Array {
  const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 10_000 }];
  const topics = [{ topic: TOPIC, partitions }];
  return requestFrame(fetchApi, 11, { maxWaitMs: 0, minBytes: 1, forgottenTopicsData: [], topics }).subarray(4);
}

interface TrackedBuffer {
  readonly refCount: RefCount;
  isReleased: boolean;
}

function trackBuffer(): TrackedBuffer {
  const buffer: TrackedBuffer = { refCount: new RefCount(() => buffer.isReleased = true), isReleased: false };
  return buffer;
}

/** Opens a broker with the test topic on the given storage engine. */
async function openWithTopic(storageEngine: StorageEngine, disk?: FaultyDisk): Promise<KafkaFixture> {
  const kafka = await openKafka({ storageEngine }, disk);
  await kafka.broker.createTopic(TOPIC, { partitions: 1 });
  return kafka;
}

/** Fills the partition's tail cache to evict its earlier contents. */
async function evictTailCache({ session }: KafkaFixture): Promise<void> {
  for (let part = 0; part < 3; part += 1) await session.handle(produceBody(batchOf(["x".repeat(900_000)])));
}

test("Produce holds its buffer until the batch is acknowledged, written and evicted from the tail cache", async () => {
  await using kafka = await openWithTopic("log");
  const buffer = trackBuffer();
  await kafka.session.handle(produceBody(batchOf(["a".repeat(UNCOPIED_BYTES)])), buffer.refCount);
  equal(buffer.isReleased, false);
  await evictTailCache(kafka);
  equal(buffer.isReleased, true);
});

test("Fetch response holds its buffers until it is sent, and never releases them if it is not", async () => {
  await using kafka = await openWithTopic("log");
  const [sent, unsent] = [trackBuffer(), trackBuffer()];
  const large = (letter: string): Uint8Array => produceBody(batchOf([letter.repeat(1_000)]));
  await kafka.session.handle(large("a"), sent.refCount);
  await kafka.session.handle(large("b"), unsent.refCount);
  const [first, second] = [await kafka.session.handle(fetchBody(0)), await kafka.session.handle(fetchBody(1))];
  ok(first !== null && second !== null);
  await evictTailCache(kafka);
  equal(sent.isReleased, false);
  // The first response contains both batches, and the unsent response also contains the second.
  kafka.session.onSent(first);
  equal(sent.isReleased, true);
  equal(unsent.isReleased, false);
});

test("Fetch keeps batches read from a file intact until the response is sent, and then frees them", async () => {
  await using kafka = await openWithTopic("log");
  const values = ["a", "b"].map((letter) => letter.repeat(2_000));
  for (const value of values) await kafka.session.handle(produceBody(batchOf([value])));
  await evictTailCache(kafka);
  const replies = [await kafka.session.handle(fetchBody(0)), await kafka.session.handle(fetchBody(0))];
  const [first, second] = replies.map((reply) => reply!.filter((slice) => slice.length > 2_000));
  equal(first!.length, 2);
  kafka.session.onSent(replies[0]!);
  deepEqual(first!.map((slice) => slice.length), [0, 0]);
  const texts = second!.map((slice) => new TextDecoder().decode(slice));
  for (const [index, value] of values.entries()) ok(texts[index]!.includes(value));
});

test("Produce with acks=0 holds its buffer until the batch is written", async () => {
  const disk = new FaultyDisk();
  await using kafka = await openWithTopic("log", disk);
  const { promise: opened, resolve: open } = Promise.withResolvers<void>();
  disk.before = async ({ operation, path }) => {
    if (operation === "write" && path.includes(`/${TOPIC}-0/`)) await opened;
  };
  const buffer = trackBuffer();
  await kafka.session.handle(produceBody(batchOf(["a".repeat(UNCOPIED_BYTES)]), 0), buffer.refCount);
  for (let part = 0; part < 3; part += 1) await kafka.session.handle(produceBody(batchOf(["x".repeat(900_000)]), 0));
  equal(buffer.isReleased, false);
  open();
  await evictTailCache(kafka);
  equal(buffer.isReleased, true);
});

test("Produce holds its buffer after a timeout while the append is still pending", async () => {
  const disk = new FaultyDisk();
  await using kafka = await openWithTopic("log", disk);
  const { promise: opened, resolve: open } = Promise.withResolvers<void>();
  disk.before = async ({ operation, path }) => {
    if (operation === "sync" && path.includes(`/${TOPIC}-0/`) && path.endsWith(".log")) await opened;
  };
  const buffer = trackBuffer();
  const response = kafka.session.handle(produceBody(batchOf(["a".repeat(UNCOPIED_BYTES)])), buffer.refCount);
  for (let part = 0; part < 3; part += 1) await kafka.session.handle(produceBody(batchOf(["x".repeat(900_000)]), 0));
  kafka.clock.advance(LIMITS.kafkaProduceTimeoutMsMin);
  await response;
  await turns();
  equal(buffer.isReleased, false);
  open();
  await evictTailCache(kafka);
  equal(buffer.isReleased, true);
});

test("Produce releases its buffer on the LSM engine as on the segment log", async () => {
  await using kafka = await openWithTopic("lsm");
  const buffer = trackBuffer();
  await kafka.session.handle(produceBody(batchOf(["a".repeat(UNCOPIED_BYTES)])), buffer.refCount);
  equal(buffer.isReleased, false);
  await evictTailCache(kafka);
  equal(buffer.isReleased, true);
});

test("Produce never releases the buffer of a rejected batch", async () => {
  await using kafka = await openWithTopic("log");
  const corrupt = trackBuffer();
  const bytes = batchOf(["b".repeat(UNCOPIED_BYTES)]);
  bytes[bytes.length - 1]! ^= 1;
  await kafka.session.handle(produceBody(bytes), corrupt.refCount);
  await evictTailCache(kafka);
  equal(corrupt.isReleased, false);
});

test("Fetch never releases its request buffer", async () => {
  await using kafka = await openWithTopic("log");
  await kafka.session.handle(produceBody(batchOf(["a".repeat(UNCOPIED_BYTES)])));
  const buffer = trackBuffer();
  const reply = await kafka.session.handle(fetchBody(0), buffer.refCount);
  kafka.session.onSent(reply!);
  equal(buffer.isReleased, false);
});
