import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { ConversionQueue } from "../../../src/partitions/produce/ordering.ts";

/** Conversions that finish only when the test calls `end`. */
class Work {
  readonly started: string[] = [];
  readonly #ends = new Map<string, () => void>();
  readonly #queue = new ConversionQueue();

  get queue(): ConversionQueue {
    return this.#queue;
  }

  start(partition: string, name: string): Promise<string> {
    return this.#queue.run(partition, async () => {
      this.started.push(name);
      await new Promise<void>((resolve) => this.#ends.set(name, resolve));
      return { started: Promise.resolve(name) };
    });
  }

  async end(name: string): Promise<void> {
    this.#ends.get(name)!();
    await nextTick();
  }
}

const nextTick = () => new Promise((resolve) => setTimeout(resolve));

test("ConversionQueue runs one partition's work in order, and different partitions concurrently", async () => {
  const work = new Work();
  const all = [work.start("a", "a1"), work.start("a", "a2"), work.start("b", "b1")];
  await nextTick();
  assert.deepEqual(work.started, ["a1", "b1"]);
  assert.ok(work.queue.isBusy("a") && !work.queue.isBusy("c"));
  await work.end("a1");
  assert.deepEqual(work.started, ["a1", "b1", "a2"]);
  await work.end("a2");
  await work.end("b1");
  assert.deepEqual(await Promise.all(all), ["a1", "a2", "b1"]);
  assert.ok(!work.queue.isBusy("a"));
});

test("ConversionQueue limits total concurrency, and each partition uses one slot at a time", async () => {
  const work = new Work();
  const max = LIMITS.produceConversionsMax;
  const all = Array.from({ length: max }, (_, at) => work.start(`p${at}`, `p${at}`));
  all.push(work.start("p0", "p0 again"), work.start("late", "late"));
  await nextTick();
  assert.equal(work.started.length, max);
  await work.end("p0");
  // The longest waiter gets the slot, not the partition that released it.
  assert.equal(work.started.at(-1), "late");
  await work.end("p1");
  assert.equal(work.started.at(-1), "p0 again");
  for (const name of work.started) await work.end(name);
  assert.equal((await Promise.all(all)).length, max + 2);
});

test("ConversionQueue continues after a conversion fails", async () => {
  const queue = new ConversionQueue();
  const fail = () => queue.run("a", () => Promise.reject(new Error("no")));
  for (let round = 0; round <= LIMITS.produceConversionsMax; round += 1) await assert.rejects(fail(), /no/);
  assert.equal(await queue.run("a", () => Promise.resolve({ started: Promise.resolve(1) })), 1);
});
