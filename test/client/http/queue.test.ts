/** Verifies queues against a real broker. `queue_worker.test.ts` covers the worker's timing. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { EnqueueOptions, Job } from "../../../src/client/http/client_interface.ts";
import { NonRetryable, RetryAfter } from "../../../src/client/http/job.ts";
import { CODECS, collect, startBroker, testClient } from "./client_fixture.ts";

// Starting a cluster for each test would be slow, so the tests share a broker and use different topics.
const broker = await startBroker();
after(() => broker.stop());

let topics = 0;
const newTopic = (): string => `jobs-${++topics}`;
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const QUIET = { drain: true, onError: () => {} };

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: workers share a queue, and finish each job once despite retries`, async () => {
    const { log, requests, assertNoTimers } = testClient(broker.http, {}, codec);
    const queue = log.queue<number>(newTopic());
    await log.topics.create(queue.topic, { partitions: 3 });
    await Promise.all(numbers(30).map((data) => queue.enqueue(data, { key: `k${data}` })));
    assert.equal(requests.filter((request) => request.endsWith("/records")).length, 1);
    const done: number[] = [];
    const ids = new Set<string>();
    const handler = ({ id, data, attempt }: Job<number>): void => {
      ids.add(id);
      if (data % 3 === 0 && attempt === 1) throw new RetryAfter(0);
      done.push(data);
    };
    await Promise.all([4, 1].map((concurrency) => queue.work(handler, { concurrency, drain: true }).done));
    assert.deepEqual([done.toSorted((left, right) => left - right), ids.size], [numbers(30), 30]);
    const { ready, inFlight, delayed, dead } = await queue.depth();
    assert.deepEqual([ready, inFlight, delayed, dead], [0, 0, 0, 0]);
    assertNoTimers();
  });
}

test("a worker that starts before its topic exists receives every kind of JSON value", async () => {
  const { log, assertNoTimers } = testClient(broker.http);
  const queue = log.queue("late", { group: "a/b ü" });
  await queue.work(() => {}, { drain: true }).done;
  const values = ["text", "12", 12, null, { a: [false] }];
  const seen: unknown[] = [];
  const worker = queue.work(({ data }) => seen.push(data) === values.length && void worker.stop());
  for (const value of values) await queue.enqueue(value);
  await worker.done;
  assert.deepEqual(seen, values);
  assertNoTimers();
});

for (const ordering of ["partition", "key"] as const) {
  test(`${ordering} ordering holds across failures`, async () => {
    const queue = testClient(broker.http).log.queue<number>(newTopic());
    await Promise.all(numbers(24).map((data) => queue.enqueue(data, { key: `k${data % 2}` })));
    await queue.configure({ ordering });
    const done: number[][] = [[], []];
    await queue.work(({ data, attempt }) => {
      if (data % 7 === 0 && attempt === 1) throw new RetryAfter(0);
      done[data % 2]!.push(data);
    }, { concurrency: 8, drain: true }).done;
    assert.deepEqual(done, [0, 1].map((key) => numbers(12).map((at) => 2 * at + key)));
  });
}

test("stop returns unstarted jobs to the next worker without using up an attempt", async () => {
  const queue = testClient(broker.http).log.queue<number>(newTopic());
  await Promise.all(numbers(4).map((data) => queue.enqueue(data)));
  await queue.configure({ ordering: "partition", maxAttempts: 1 });
  const worker = queue.work(() => void worker.stop(), { concurrency: 4 });
  await worker.done;
  const rest: number[][] = [];
  await queue.work(({ data, attempt }) => rest.push([data, attempt]), { drain: true }).done;
  assert.deepEqual(rest, [[1, 1], [2, 1], [3, 1]]);
});

test("dead letters can be listed, purged and redriven", async () => {
  const queue = testClient(broker.http).log.queue<number>(newTopic());
  await Promise.all(numbers(3).map((data) => queue.enqueue(data)));
  assert.deepEqual([(await queue.depth()).ready, await collect(queue.deadLetters())], [3, []]);
  await queue.work(({ data }) => Promise.reject(new NonRetryable(`no ${data}`)), QUIET).done;
  const letters = await collect(queue.deadLetters());
  assert.deepEqual(
    letters.map(({ reason, attempts, record }) => [reason, attempts, record.json()]),
    numbers(3).map((data) => [`no ${data}`, 1, data]),
  );
  assert.deepEqual([await queue.purge({ upTo: letters[0]!.offset }), await queue.redrive()], [1, 2]);
  const again: number[][] = [];
  await queue.work(({ data, attempt }) => again.push([data, attempt]), QUIET).done;
  assert.deepEqual([again, await collect(queue.deadLetters())], [[[1, 1], [2, 1]], []]);
});

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: a job keeps its id however often it is redriven`, async () => {
    const queue = testClient(broker.http, {}, codec).log.queue<number>(newTopic());
    await Promise.all(numbers(2).map((data) => queue.enqueue(data)));
    const ids: string[] = [];
    for (let round = 0; round < 3; round++) {
      await queue.work(({ id, data }) => {
        if (data === 0) return;
        ids.push(id);
        throw new NonRetryable("no");
      }, QUIET).done;
      assert.equal(await queue.redrive(), 1);
    }
    assert.deepEqual(ids, Array(3).fill(`${queue.topic}:0:1`));
  });
}

test("configure does not remove a group's other topics unless it lists the topics", async () => {
  const { log } = testClient(broker.http);
  const [orders, refunds] = [log.queue(newTopic(), { group: "billing" }), log.queue(newTopic(), { group: "billing" })];
  await orders.configure({});
  await orders.enqueue(1);
  await assert.rejects(refunds.configure({}), { code: "invalid_parameter", message: /also consumes jobs-/ });
  await refunds.configure({ topics: [orders.topic, refunds.topic] });
  assert.equal((await orders.depth()).ready, 1);
  await refunds.configure({ topics: [refunds.topic] });
  await refunds.configure({});
});

test("pause stops delivery until resume", async () => {
  const queue = testClient(broker.http).log.queue(newTopic());
  await queue.enqueue(1);
  let count = 0;
  await queue.configure({});
  await queue.pause();
  await queue.work(() => count++, QUIET).done;
  assert.equal(count, 0);
  await queue.resume();
  await queue.work(() => count++, QUIET).done;
  assert.equal(count, 1);
});

test("enqueue deduplicates, and fails only the invalid jobs of a batch", async () => {
  const queue = testClient(broker.http).log.queue(newTopic());
  assert.deepEqual(await queue.enqueue(1, { dedupId: "a" }), { partition: 0, offset: 0 });
  assert.deepEqual(await queue.enqueue(2, { dedupId: "a" }), { partition: 0, offset: 0, duplicate: true });
  const results = await Promise.allSettled([3, NaN, "x".repeat(1_100_000), 4].map((data) => queue.enqueue(data)));
  assert.deepEqual(results.map(({ status }) => status), ["fulfilled", "rejected", "rejected", "fulfilled"]);
  const invalid = [{ delay: 5 }, { delayMs: NaN }, { deliverAt: new Date(NaN) }, { delayMs: 1, deliverAt: 1 }];
  for (const options of invalid) {
    await assert.rejects(queue.enqueue(1, options as EnqueueOptions), { code: "invalid_parameter" });
  }
});

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: a delayed job runs when it is due, unless it is cancelled`, async () => {
    const queue = testClient(broker.http, {}, codec).log.queue(newTopic());
    const deliverAt = new Date(Date.now() + 86_400_000);
    const [later] = await Promise.all([
      queue.enqueue("later", { deliverAt }),
      queue.enqueue("overdue", { delayMs: -0.5 }),
      queue.enqueue("now"),
    ]);
    assert.equal(later.deliverAt, deliverAt.getTime());
    const seen: unknown[] = [];
    const worker = queue.work(({ data }) => seen.push(data) === 2 && void worker.stop());
    await worker.done;
    assert.deepEqual(seen.toSorted(), ["now", "overdue"]);
    assert.deepEqual([await queue.cancel(later.scheduledId), await queue.cancel(later.scheduledId)], [true, false]);
  });
}
