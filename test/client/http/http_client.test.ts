/** Verifies the HTTP client against a real broker, with both the JSON and the CBOR codec. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClientError } from "../../../src/client/http/client_error.ts";
import type { KnownErrorCode } from "../../../src/client/http/client_interface.ts";
import { type ErrorCode, ERRORS } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { BATCH_BYTES_MAX, BATCH_RECORDS_MAX } from "../../../src/client/http/batching_producer.ts";
import { CODECS, collect, startBroker, testClient } from "./client_fixture.ts";

const hasCode = (code: string) => (thrown: unknown): boolean => thrown instanceof ClientError && thrown.code === code;

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: produce and consume round-trip every kind of record`, async () => {
    await using broker = await startBroker({ partitions: 3 });
    const { log, assertNoTimers } = testClient(broker.http, {}, codec);
    const bytes = new Uint8Array([0, 255, 128]);
    const timestamp = 1_760_000_000_123;
    const positions = await log.produce("orders", [
      { key: "u1", value: { total: 9, at: new Date(0) }, headers: { trace: "abc", raw: bytes }, timestamp },
      { key: bytes, value: bytes, headers: [["a", null], ["a", "2"]], partition: 2 },
      { key: "u1", value: null },
      { value: "Grüße", partition: 0 },
      { value: 7, partition: 0 },
      { value: new Date(0), partition: 0 },
    ]);
    assert.equal(positions.length, 6);
    assert.equal(positions[1]!.partition, 2);
    const records = await collect(log.consume("orders", { follow: false }));
    const at = (index: number) =>
      records.find(({ partition, offset }) =>
        partition === positions[index]!.partition && offset === positions[index]!.offset
      )!;
    assert.deepEqual(at(0).json(), { total: 9, at: "1970-01-01T00:00:00.000Z" });
    assert.deepEqual([at(0).key, at(0).timestamp, at(0).headers], ["u1", timestamp, [["trace", "abc"], [
      "raw",
      bytes,
    ]]]);
    assert.deepEqual([at(1).key, at(1).bytes(), at(1).headers], [bytes, bytes, [["a", null], ["a", "2"]]]);
    assert.deepEqual([at(2).value, at(2).text(), at(2).bytes().length], [null, "", 0]);
    assert.deepEqual([at(3).key, at(3).text(), at(4).json(), at(5).json()], [
      null,
      "Grüße",
      7,
      "1970-01-01T00:00:00.000Z",
    ]);
    assert.equal(typeof at(3).value, name === "json" ? "string" : "object");
    assertNoTimers();
  });

  test(`${name}: consume yields each new record once and in order, by stream and by long poll`, async () => {
    await using broker = await startBroker();
    const { log, assertNoTimers } = testClient(broker.http, {}, codec);
    for (const stream of [false, true]) {
      const topic = `numbers-${stream}`;
      await log.topics.create(topic);
      const reading = collect(log.consume(topic, { stream, limit: 7 }), 60);
      for (let count = 0; count < 60; count += 20) {
        await log.produce(topic, Array.from({ length: 20 }, (_, at) => ({ value: count + at })));
      }
      assert.deepEqual((await reading).map((record) => record.json()), Array.from({ length: 60 }, (_, at) => at));
    }
    assertNoTimers();
  });
}

test("consume from latest misses no record produced after its first response", async () => {
  await using broker = await startBroker();
  const { log, requests } = testClient(broker.http);
  await log.produce("orders", { value: "before" });
  const reading = collect(log.consume("orders", { from: "latest" }), 1);
  // The first request resolves the end offset, and the second is the long poll.
  while (requests.filter((request) => request.startsWith("GET")).length < 2) {
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  await log.produce("orders", { value: "after" });
  assert.deepEqual((await reading).map((record) => record.text()), ["after"]);
});

test("read returns a cursor from which any client can resume", async () => {
  await using broker = await startBroker({ partitions: 2 });
  const { log } = testClient(broker.http);
  await log.produce("orders", Array.from({ length: 10 }, (_, at) => ({ value: at, partition: at % 2 })));
  const first = await log.read("orders", { limit: 4 });
  assert.equal(first.records.length, 4);
  const rest = await collect(testClient(broker.http).log.consume("orders", { cursor: first.cursor, follow: false }));
  const all = [...first.records, ...rest].map((record) => record.json<number>());
  assert.deepEqual(all.toSorted((left, right) => left - right), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  const one = await log.read("orders", { partition: 1, from: 2, limit: 1 });
  assert.deepEqual(one.records.map((record) => [record.partition, record.offset, record.json()]), [[1, 2, 5]]);
  assert.deepEqual((await log.read("orders", { from: new Date(Date.now() + 60_000) })).records, []);
});

test("producer batches records into few requests and preserves their order", async () => {
  await using broker = await startBroker();
  const { log, requests, assertNoTimers } = testClient(broker.http);
  const producer = log.producer("orders", { bufferBytes: 10_000 });
  for (let at = 0; at < 500; at++) {
    await producer.ready;
    producer.send({ value: at });
  }
  await producer.close();
  assert.ok(requests.length < 30, `${requests.length} requests`);
  const records = await collect(log.consume("orders", { follow: false }));
  assert.deepEqual(records.map((record) => record.json()), Array.from({ length: 500 }, (_, at) => at));
  await assert.rejects(producer.send({ value: 1 }), hasCode("closed"));
  assertNoTimers();
});

test("producer fails only the invalid records, and flush reports the failure", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);
  const producer = log.producer("orders", { lingerMs: 1 });
  const sent = [
    producer.send({ value: "a" }),
    producer.send({ value: "x".repeat(1_100_000) }),
    producer.send({ value: "b", timestamp: -5 }),
    producer.send({ value: "c" }),
    producer.send({ value: undefined }),
  ];
  const results = await Promise.allSettled(sent);
  assert.deepEqual(results.map(({ status }) => status), ["fulfilled", "rejected", "rejected", "fulfilled", "rejected"]);
  await assert.rejects(producer.flush(), ClientError);
  await producer.flush();
  const records = await collect(log.consume("orders", { follow: false }));
  assert.deepEqual(records.map((record) => record.text()), ["a", "c"]);
});

test("producer limits its buffer, and `ready` resolves when there is capacity", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);
  const producer = log.producer("orders", { bufferBytes: 1_000 });
  const first = producer.send({ value: "x".repeat(1_000) });
  let hasCapacity = false;
  const ready = producer.ready.then(() => hasCapacity = true);
  await assert.rejects(producer.send({ value: "y" }), hasCode("buffer_full"));
  assert.equal(hasCapacity, false);
  await first;
  await ready;
  await producer.send({ value: "y" });
  // The producer cannot know that the caller handled the rejected record, so the next flush reports it too.
  await assert.rejects(producer.flush(), hasCode("buffer_full"));
  await producer.close();
});

test("produce with an explicit idempotency key stores its records once", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);
  const idempotencyKey = "evt_1";
  const first = await log.produce("orders", { value: "paid" }, { idempotencyKey });
  assert.deepEqual(await log.produce("orders", { value: "paid" }, { idempotencyKey }), first);
  await assert.rejects(log.produce("orders", { value: "x" }, { idempotencyKey }), hasCode("idempotency_mismatch"));
});

test("table sets, gets and deletes keys in a compacted topic", async () => {
  await using broker = await startBroker({ partitions: 2 });
  const { log } = testClient(broker.http);
  await log.topics.create("users", { config: { "cleanup.policy": "compact" } });
  const users = log.table("users");
  assert.equal(await users.get("u1"), null);
  const keys = ["u1", "a/b?c=ü", ".", "..", "", new Uint8Array([255, 0])];
  for (const [at, key] of keys.entries()) await users.set(key, { at });
  for (const [at, key] of keys.entries()) assert.deepEqual((await users.get(key))?.json(), { at });
  assert.deepEqual((await users.get("u1"))?.json(), { at: 0 });
  await users.set("u1", "new");
  assert.equal((await users.get("u1"))?.text(), "new");
  await users.delete("u1");
  assert.equal(await users.get("u1"), null);
  await assert.rejects(log.table("nothing").get("u1"), hasCode("unknown_topic"));
});

test("topics API creates idempotently, alters, lists and deletes topics", async () => {
  await using broker = await startBroker();
  const { log } = testClient(broker.http);
  const { partitions, config } = await log.topics.create("a", { partitions: 2, config: { "retention.ms": "1000" } });
  assert.deepEqual([partitions.length, config], [2, { "retention.ms": "1000" }]);
  await log.topics.create("a", { partitions: 2, config: { "retention.ms": "1000" } });
  await assert.rejects(log.topics.create("a", { partitions: 3 }), hasCode("topic_exists"));
  assert.equal((await log.topics.alter("a", { partitions: 3, config: { "retention.ms": null } })).partitions.length, 3);
  assert.deepEqual((await log.topics.list()).map((topic) => [topic.name, topic.partitions]), [["a", 3]]);
  await log.topics.delete("a");
  assert.equal(await log.topics.get("a"), null);
  await assert.rejects(log.topics.delete("a"), hasCode("unknown_topic"));
  await assert.rejects(log.produce("a/../b", { value: 1 }), hasCode("invalid_topic"));
});

test("HttpClient calls reject with the abort reason and leave no timers", async () => {
  await using broker = await startBroker();
  const { log, requests, assertNoTimers } = testClient(broker.http);
  await log.topics.create("orders");
  for (const stream of [false, true]) {
    const stop = new AbortController();
    const before = requests.length;
    const reading = collect(log.consume("orders", { signal: stop.signal, stream }));
    while (requests.length < before + (stream ? 1 : 2)) await new Promise((resolve) => setTimeout(resolve, 1));
    stop.abort("enough");
    await assert.rejects(reading, (reason) => reason === "enough");
  }
  const signal = AbortSignal.abort("before");
  const calls = [
    log.produce("orders", { value: 1 }, { signal }),
    log.producer("orders", { signal }).send({ value: 1 }),
    log.read("orders", { signal }),
    log.table("orders").get("a", { signal }),
    log.topics.list({ signal }),
    log.topics.delete("orders", { signal }),
  ];
  for (const call of calls) await assert.rejects(call, (reason) => reason === "before");
  assertNoTimers();
});

test("HttpClient's batch limits and error codes are consistent with the broker's", () => {
  assert.ok(BATCH_RECORDS_MAX <= LIMITS.httpRecordsMax);
  assert.ok(BATCH_BYTES_MAX < LIMITS.httpBodyBytesMax);
  type ClientOnlyCode = "unreachable" | "unexpected_response" | "buffer_full" | "closed";
  // A compile-time check: a code that the broker does not define is not assignable to ErrorCode.
  const known = (code: Exclude<KnownErrorCode, ClientOnlyCode>): ErrorCode => code;
  assert.equal(ERRORS[known("too_large")].httpStatus, 413);
});
