import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { MemoryBudget } from "../../../src/server/memory_budget.ts";
import { fetchOne, isLogOf, openBroker, produce, values, valuesOf } from "../../broker/broker_fixture.ts";
import { ManualClock } from "../../manual_clock.ts";

/** Whether a promise is still pending after all runnable tasks have run. */
async function isPending(promise: Promise<unknown>): Promise<boolean> {
  let isSettled = false;
  promise.then(() => (isSettled = true), () => (isSettled = true));
  for (let tick = 0; tick < 50; tick++) await new Promise((resolve) => setTimeout(resolve, 0));
  return !isSettled;
}

const one = (topic: string, offset: number | "earliest" | "latest", maxBytes = 1_000_000, partition = 0) => ({
  topic,
  partition,
  offset,
  maxBytes,
});

test("fetch() waits for minBytes until waitMs expires", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await produce(broker, "orders", "first");
  const bytes = (await fetchOne(broker, "orders")).batches[0]!.sizeBytes;
  const enough = broker.fetch({ partitions: [one("orders", 0)], minBytes: bytes, waitMs: 1_000, maxBytes: 1_000 });
  assert.deepEqual(valuesOf((await enough.result)[0]!), ["first"]);
  const waiting = broker.fetch({ partitions: [one("orders", 0)], minBytes: bytes + 1, waitMs: 1_000, maxBytes: 1_000 });
  assert.ok(await isPending(waiting.result));
  clock.advance(999);
  assert.ok(await isPending(waiting.result));
  clock.advance(1);
  assert.deepEqual(valuesOf((await waiting.result)[0]!), ["first"]);
  const woken = broker.fetch({ partitions: [one("orders", 1)], minBytes: 1, waitMs: 1_000, maxBytes: 1_000 });
  assert.ok(await isPending(woken.result));
  await produce(broker, "orders", "second");
  assert.deepEqual(valuesOf((await woken.result)[0]!), ["second"]);
});

test("fetch() resolves the offset latest once, at the start of the request", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await produce(broker, "orders", "old");
  const waiting = broker.fetch({ partitions: [one("orders", "latest")], minBytes: 1, waitMs: 1_000, maxBytes: 1_000 });
  assert.ok(await isPending(waiting.result));
  await produce(broker, "orders", "new");
  const [fetched] = await waiting.result;
  assert.deepEqual([fetched!.offset, valuesOf(fetched!)], [1, ["new"]]);
});

test("fetch() lets only the first batch of the response exceed the byte limits", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 3 });
  for (const partition of [1, 2]) {
    for (const value of ["a", "b"]) await produce(broker, "orders", value.repeat(100), partition);
  }
  const partitions = [0, 1, 2].map((partition) => one("orders", 0, 1, partition));
  const fetched = await broker.fetch({ partitions, minBytes: 0, waitMs: 0, maxBytes: 1 }).result;
  assert.deepEqual(fetched.map(({ batches }) => batches.length), [0, 1, 0]);
  const wide = await broker.fetch({
    partitions: partitions.map((part) => ({ ...part, maxBytes: 300 })),
    minBytes: 0,
    waitMs: 0,
    maxBytes: 10_000,
  }).result;
  assert.deepEqual(wide.map(({ batches }) => batches.length), [0, 1, 1]);
});

test("fetch() reads across segment boundaries", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { config: { "segment.bytes": "200" } });
  const expected = Array.from({ length: 12 }, (_, count) => `value ${count}`);
  for (const value of expected) await produce(broker, "orders", value);
  await opened.broker.close();
  await using again = await openBroker({}, opened.disk);
  assert.deepEqual(await values(again.broker, "orders"), expected);
});

test("fetch() immediately returns per-partition errors for out-of-range offsets and unknown topics and partitions", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await produce(broker, "orders", "value");
  const partitions = [
    one("orders", 0),
    one("orders", 2),
    one("orders", -1),
    one("orders", 0.5),
    one("none", 0),
    one("orders", 0, 1_000, 9),
  ];
  const fetched = await broker.fetch({ partitions, minBytes: 1_000_000, waitMs: 60_000, maxBytes: 1_000_000 }).result;
  assert.deepEqual(fetched.map(({ error }) => error?.code), [
    undefined,
    "offset_out_of_range",
    "offset_out_of_range",
    "offset_out_of_range",
    "unknown_topic",
    "unknown_partition",
  ]);
  assert.equal(fetched[1]!.error!.details["tail"], 1);
});

test("fetch() keeps waiting despite an unknown topic or partition, but returns immediately on other errors", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await produce(broker, "orders", "value");
  const fetchPartitions = (...partitions: readonly ReturnType<typeof one>[]) =>
    broker.fetch({ partitions, minBytes: 1, waitMs: 1_000, maxBytes: 1_000 }).result;
  const [noTopic, noPartition] = [one("none", 0), one("orders", 0, 1_000, 9)];
  const onlyMissing = await fetchPartitions(noTopic, noPartition);
  assert.deepEqual(onlyMissing.map(({ error }) => error?.code), ["unknown_topic", "unknown_partition"]);
  assert.equal((await fetchPartitions(one("orders", 1), one("orders", 7)))[1]!.error?.code, "offset_out_of_range");
  const waiting = fetchPartitions(noTopic, one("orders", 1), noPartition);
  assert.ok(await isPending(waiting));
  clock.advance(1_000);
  assert.deepEqual((await waiting).map(({ error }) => error?.code), ["unknown_topic", undefined, "unknown_partition"]);
});

test("fetch() returns the available data on cancel() or shutdown, and unknown_topic on topic deletion", async () => {
  const opened = await openBroker();
  const { broker, clock } = opened;
  for (const topic of ["a", "b", "c"]) await produce(broker, topic, "value");
  const wait = (topic: string) =>
    broker.fetch({ partitions: [one(topic, 1)], minBytes: 1, waitMs: 60_000, maxBytes: 1_000 });
  const [cancelled, deleted, stopped] = [wait("a"), wait("b"), wait("c")];
  assert.ok(await isPending(Promise.race([cancelled.result, deleted.result, stopped.result])));
  cancelled.cancel();
  assert.deepEqual((await cancelled.result)[0]!.batches, []);
  await broker.deleteTopic("b");
  assert.equal((await deleted.result)[0]!.error?.code, "unknown_topic");
  broker.endWaits();
  assert.deepEqual((await stopped.result)[0]!.batches, []);
  assert.deepEqual((await wait("c").result)[0]!.batches, [], "a fetch must not wait after shutdown has started");
  await broker.close();
  assert.equal(clock.pending, 0, "no timer may remain");
});

test("fetch() returns only durable records, without gaps", async () => {
  await using opened = await openBroker();
  const { broker, disk } = opened;
  await produce(broker, "orders", "durable");
  const held = Promise.withResolvers<void>();
  disk.before = async ({ operation, path }) => {
    if (operation === "sync" && isLogOf(path, "orders-0")) await held.promise;
  };
  const producing = produce(broker, "orders", "not yet");
  assert.ok(await isPending(producing));
  assert.deepEqual(await values(broker, "orders"), ["durable"]);
  assert.equal((await broker.offsetFor("orders", 0, "latest")).offset, 1);
  held.resolve();
  assert.equal(await producing, 1);
  assert.deepEqual(await values(broker, "orders"), ["durable", "not yet"]);
});

test("fetch() does not throw for invalid limits or an empty partition list", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await produce(broker, "orders", "value");
  for (const maxBytes of [-1, 0, NaN]) {
    const fetched = await broker.fetch({ partitions: [one("orders", 0, maxBytes)], minBytes: -1, waitMs: -1, maxBytes })
      .result;
    assert.equal(fetched.length, 1);
  }
  assert.deepEqual(await broker.fetch({ partitions: [], minBytes: 1, waitMs: 60_000, maxBytes: 1 }).result, []);
  const error = await broker.offsetFor("orders", 9, "latest").catch((thrown: unknown) => thrown);
  assert.ok(error instanceof SentinelError && error.code === "unknown_partition");
});

test("fetch() with a topic id fails with topic_id_mismatch after the topic is recreated", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await produce(broker, "orders", "old");
  const { topicId } = broker.describeTopic("orders")!;
  const fetch = () =>
    broker.fetch({ partitions: [{ ...one("orders", 0), topicId }], minBytes: 1, waitMs: 0, maxBytes: 1_000 }).result;
  assert.deepEqual(valuesOf((await fetch())[0]!), ["old"]);
  await broker.deleteTopic("orders");
  await produce(broker, "orders", "new");
  const [fetched] = await fetch();
  assert.deepEqual([fetched!.error?.code, fetched!.batches.length], ["topic_id_mismatch", 0]);
});

test("fetch() with partitionsKnown returns when partitions are added; other fetches keep waiting", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  const request = { partitions: [one("orders", 0)], minBytes: 1, waitMs: 1_000, maxBytes: 1_000 };
  const allPartitions = broker.fetch({ ...request, partitionsKnown: 1 });
  const listedPartitions = broker.fetch(request);
  assert.ok(await isPending(allPartitions.result));
  await broker.alterTopic("orders", { partitions: 2 });
  assert.equal((await allPartitions.result)[0]!.batches.length, 0);
  // This fetch arrives with the old partition count after the partition was added.
  assert.equal((await broker.fetch({ ...request, partitionsKnown: 1 }).result)[0]!.batches.length, 0);
  assert.ok(await isPending(listedPartitions.result));
  listedPartitions.cancel();
  await listedPartitions.result;
});

test("fetch() serves reads of up to 64 KiB from a reserve when response memory is exhausted; larger reads wait", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const { responses: memory } = new MemoryBudget(new ManualClock(), 8_000_000, 4_000_000);
  const fetch = (...partitions: ReturnType<typeof one>[]) =>
    broker.fetch({ partitions, minBytes: 1, waitMs: 1_000, maxBytes: 1_000_000, memory });
  const isServed = async (...partitions: ReturnType<typeof one>[]): Promise<boolean> => {
    const pending = fetch(...partitions);
    pending.cancel();
    return (await pending.result)[0]!.batches.length > 0;
  };
  // A batch with one record is 72 bytes larger than its value.
  for (const [topic, bytes] of [["below", 65_535], ["at", 65_536], ["above", 65_537]] as const) {
    await produce(broker, topic, "x".repeat(bytes - 72));
  }
  memory.change(4_999_999);
  const large = fetch(one("above", 0));
  assert.ok(await isServed(one("below", 0)));
  assert.ok(await isServed(one("at", 0), one("above", 1)));
  assert.ok(!await isServed(one("above", 0)));
  assert.ok(!await isServed(one("below", 0), one("at", 0)));
  const following = fetch(one("above", 1));
  await produce(broker, "above", "new");
  assert.deepEqual(valuesOf((await following.result)[0]!), ["new"]);
  memory.change(1);
  assert.ok(!await isServed(one("below", 0)));
  memory.change(-5_000_000);
  assert.equal((await large.result)[0]!.batches.length, 2);
  assert.equal(memory.heldBytes, 0);
});
