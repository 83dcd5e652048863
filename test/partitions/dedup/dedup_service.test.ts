/**
 * Verifies that requests with an idempotency key are stored once despite retries, concurrency, restarts and crashes.
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import { INTERNAL_TOPICS } from "../../../src/metadata/internal_topics.ts";
import type { IdempotentResult, ProduceOptions, ProducerRecord } from "../../../src/partitions/types.ts";
import { ManualClock } from "../../manual_clock.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { bySize } from "../../test_size.ts";
import { IN_DIRECTORIES, openBroker, produce, values } from "../../broker/broker_fixture.ts";
import { offsetsOf } from "./dedup_fixture.ts";

const ALL: ProduceOptions = { acks: "all" };

/** Builds records from values. A value of the form `p:text` goes to partition p. */
function recordsOf(...texts: string[]): ProducerRecord[] {
  return texts.map((text) => {
    const partition = /^(\d):/.exec(text)?.[1];
    const record = { key: null, value: new TextEncoder().encode(text), headers: [] };
    return partition === undefined ? { record } : { record, partition: Number(partition) };
  });
}

/** Formats each outcome as `partition:first+count`. */
function rangesOf({ outcomes }: IdempotentResult): string[] {
  return outcomes.map((outcome) =>
    outcome.ok ? `${outcome.ack.partition}:${outcome.ack.first}+${outcome.ack.count}` : `${outcome.partition}:failed`
  );
}

async function allValues(broker: Broker, partitions: number): Promise<string[]> {
  const found: string[] = [];
  for (let partition = 0; partition < partitions; partition++) found.push(...await values(broker, "orders", partition));
  return found;
}

test("produceIdempotent returns the original result for a retry and stores the records once", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await produce(broker, "orders", "before");
  const first = await broker.produceIdempotent("orders", "k1", recordsOf("a", "b"), ALL);
  await produce(broker, "orders", "after");
  const second = await broker.produceIdempotent("orders", "k1", recordsOf("a", "b"), ALL);
  deepEqual([first.replayed, rangesOf(first)], [false, ["0:1+2"]]);
  deepEqual([second.replayed, rangesOf(second)], [true, ["0:1+2"]]);
  deepEqual(second.outcomes.map(({ indexes }) => indexes), [[0, 1]]);
  deepEqual(await values(broker, "orders"), ["before", "a", "b", "after"]);
});

test("produceIdempotent rejects a key reused for a different request, and scopes keys by topic", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.produceIdempotent("orders", "k1", recordsOf("a"), ALL);
  for (const other of [recordsOf("b"), recordsOf("a", "a")]) {
    await rejects(broker.produceIdempotent("orders", "k1", other, ALL), { code: "idempotency_mismatch" });
  }
  equal((await broker.produceIdempotent("invoices", "k1", recordsOf("b"), ALL)).replayed, false);
  await broker.deleteTopic("orders");
  equal((await broker.produceIdempotent("orders", "k1", recordsOf("b"), ALL)).replayed, false);
});

test("produceIdempotent stores concurrent duplicates once, and gives all of them the same offsets", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const results = await Promise.all([1, 2, 3].map(() => broker.produceIdempotent("orders", "k1", recordsOf("a"), ALL)));
  deepEqual(results.map(rangesOf), [["0:0+1"], ["0:0+1"], ["0:0+1"]]);
  deepEqual(results.map(({ replayed }) => replayed).sort(), [false, true, true]);
  deepEqual([await values(broker, "orders"), broker.counters.duplicateRecords], [["a"], 2]);
});

test("produceIdempotent replays the original partitioning after partitions are added", async () => {
  await using opened = await openBroker({ partitions: 3 });
  const { broker } = opened;
  const records = recordsOf("2:a", "0:b", "2:c", "1:d", "1:e");
  const first = await broker.produceIdempotent("orders", "k1", records, ALL);
  await broker.alterTopic("orders", { partitions: 7 });
  const second = await broker.produceIdempotent("orders", "k1", records, ALL);
  deepEqual(rangesOf(first), ["0:0+1", "1:0+2", "2:0+2"]);
  deepEqual([second.replayed, rangesOf(second)], [true, rangesOf(first)]);
  deepEqual(first.outcomes.map(({ indexes }) => indexes), [[1], [3, 4], [0, 2]]);
});

test("produceIdempotent creates no key or topic for an invalid request", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const tooLarge = recordsOf("x".repeat(LIMITS.batchBytesDefaultMax));
  await rejects(broker.produceIdempotent("orders", "k1", tooLarge, ALL), { code: "too_large" });
  for (const key of ["", "a b", "ä", "x".repeat(256), "\n"]) {
    await rejects(broker.produceIdempotent("orders", key, recordsOf("a"), ALL), { code: "invalid_parameter" });
  }
  await rejects(broker.produceIdempotent("orders", "k1", recordsOf("a"), { acks: "none" }), {
    code: "invalid_parameter",
  });
  equal(broker.describeTopic("orders"), null);
  await broker.createTopic("orders");
  await rejects(broker.produceIdempotent("orders", "k1", tooLarge, ALL), { code: "too_large" });
  equal((await broker.produceIdempotent("orders", "k1", recordsOf("a"), ALL)).replayed, false);
});

test("produceIdempotent with If-Match replays the first result, and releases the key on an offset mismatch", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await produce(broker, "orders", "a");
  const at = (expectedOffset: number) =>
    broker.produceIdempotent("orders", "k1", recordsOf("0:b"), { ...ALL, expectedOffset });
  await rejects(at(0), { code: "offset_mismatch" });
  deepEqual([(await at(1)).replayed, (await at(1)).replayed], [false, true]);
  deepEqual(await values(broker, "orders"), ["a", "0:b"]);
});

test("produceIdempotent rejects internal topics", async () => {
  await using opened = await openBroker();
  for (const topic of INTERNAL_TOPICS) {
    await rejects(opened.broker.produceIdempotent(topic, "k", recordsOf("a"), ALL), { code: "invalid_topic" });
  }
});

test("idempotency keys survive restarts and expire after one day", async () => {
  const disk = new FaultyDisk();
  const clock = new ManualClock();
  for (let start = 0; start < 3; start++) {
    await using opened = await openBroker({}, disk, clock);
    const { replayed } = await opened.broker.produceIdempotent("orders", "k1", recordsOf("a"), ALL);
    equal(replayed, start > 0);
    clock.advance(LIMITS.dedupWindowMsDefault / 3);
  }
  await using opened = await openBroker({}, disk, clock);
  equal((await opened.broker.produceIdempotent("orders", "k1", recordsOf("a"), ALL)).replayed, false);
  deepEqual(await values(opened.broker, "orders"), ["a", "a"]);
});

test("produceIdempotent stores only the missing records when retried after one partition failed", async () => {
  await using opened = await openBroker({ ...IN_DIRECTORIES, partitions: 2 });
  const { broker, disk } = opened;
  await broker.createTopic("orders");
  const { before } = disk;
  disk.before = ({ operation, path }) => {
    if (operation === "write" && path.includes("/orders-1/") && path.endsWith(".log")) {
      throw new PlatformError("no_space", operation, path);
    }
  };
  const records = recordsOf("0:a", "1:b", "0:c");
  const first = await broker.produceIdempotent("orders", "k1", records, ALL);
  deepEqual(rangesOf(first), ["0:0+2", "1:failed"]);
  await rejects(broker.produceIdempotent("orders", "k1", recordsOf("0:a"), ALL), { code: "idempotency_mismatch" });
  disk.before = before;
  const second = await broker.produceIdempotent("orders", "k1", records, ALL);
  deepEqual([second.replayed, rangesOf(second)], [false, ["0:0+2", "1:0+1"]]);
  const third = await broker.produceIdempotent("orders", "k1", records, ALL);
  deepEqual([third.replayed, rangesOf(third)], [true, ["0:0+2", "1:0+1"]]);
  deepEqual(await allValues(broker, 2), ["0:a", "0:c", "1:b"]);
});

test("produceIdempotent releases the key of a request that stored nothing", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  await broker.createTopic("orders");
  const { before } = disk;
  disk.before = ({ operation, path }) => {
    if (operation === "write" && isSegmentOf(path)) throw new PlatformError("no_space", operation, path);
  };
  deepEqual(rangesOf(await broker.produceIdempotent("orders", "k1", recordsOf("a"), ALL)), ["0:failed"]);
  disk.before = before;
  equal((await broker.produceIdempotent("orders", "k1", recordsOf("b"), ALL)).replayed, false);
  deepEqual(await values(broker, "orders"), ["b"]);
});

const isSegmentOf = (path: string): boolean => path.includes("/orders-0/") && path.endsWith(".log");

/** The requests of the crash test, covering multiple records, batches and partitions. */
const REQUESTS: readonly { readonly key: string; readonly records: ProducerRecord[] }[] = [
  { key: "one", records: recordsOf("0:a", "1:b", "0:c") },
  { key: "two", records: recordsOf(...["d", "e", "f", "g"].map((text) => `0:${text.repeat(150)}`)) },
  { key: "three", records: recordsOf("1:h", "0:i") },
];
const SENT = REQUESTS.flatMap(({ records }) => records.map(({ record }) => new TextDecoder().decode(record.value!)));

/** Sends every request and records its result by key. A result must match any earlier one. */
async function sendAll(broker: Broker, results: Map<string, string[]>): Promise<void> {
  for (const { key, records } of REQUESTS) {
    const result = offsetsOf(await broker.produceIdempotent("orders", key, records, ALL));
    const before = results.get(key);
    if (before !== undefined) deepEqual(result, before, `the result of ${key} changed`);
    results.set(key, result);
  }
}

const isFirst = (text: string): boolean => text.startsWith("0:");

const CRASH_MODES = ["kill", "lost", "some"] as const;
const CONFIG = { config: { "max.message.bytes": "400", "segment.bytes": "600" }, partitions: 2 };

test("produceIdempotent stores each record once and returns stable results after two crashes at any step", async () => {
  const random = new SeededRandom(5);
  let effects = 0;
  for (let crashAfter = 0, isDone = false; !isDone; crashAfter += bySize(14, 2)) {
    let disk = new FaultyDisk();
    const results = new Map<string, string[]>();
    {
      await using opened = await openBroker({}, disk);
      await opened.broker.createTopic("orders", CONFIG);
    }
    // The second crash occurs at a random point in the work left by the first.
    for (const limit of [crashAfter, random.below(60)]) {
      const image = await crashWhile(disk, results, limit, random);
      if (limit === crashAfter) isDone = image === null;
      if (image !== null) disk = image;
    }
    await using opened = await openBroker({}, disk);
    await sendAll(opened.broker, results);
    await sendAll(opened.broker, results);
    // Each request completes before the next one is sent, so the order is preserved too.
    deepEqual(await allValues(opened.broker, 2), [...SENT.filter(isFirst), ...SENT.filter((text) => !isFirst(text))]);
    effects = crashAfter;
  }
  // The LSM engine needs fewer disk operations than segments.
  ok(effects > 40, `only ${effects} effects`);
});

/** Crashes after `limit` disk operations. Returns the disk image, or null if all requests finished before that. */
async function crashWhile(
  disk: FaultyDisk,
  results: Map<string, string[]>,
  limit: number,
  random: SeededRandom,
): Promise<FaultyDisk | null> {
  let count = 0;
  let image: FaultyDisk | null = null;
  const received = new Map(results);
  disk.after = () => {
    if (count++ !== limit) return;
    image = disk.crash(random.pick(CRASH_MODES), random);
    // Results returned after the crash point never reach the client.
    received.clear();
    for (const [key, result] of results) received.set(key, result);
  };
  const opened = await openBroker({}, disk);
  await sendAll(opened.broker, results);
  await opened.broker.close();
  if (image !== null) {
    results.clear();
    for (const [key, result] of received) results.set(key, result);
  }
  return image;
}
