import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { ConversionQueue } from "../../../src/partitions/produce/ordering.ts";

/** Work that ends when the test says so. */
class Work {
  readonly begun: string[] = [];
  readonly #ends = new Map<string, () => void>();
  readonly #lanes = new ConversionQueue();

  get lanes(): ConversionQueue {
    return this.#lanes;
  }

  start(partition: string, name: string): Promise<string> {
    return this.#lanes.run(partition, async () => {
      this.begun.push(name);
      await new Promise<void>((resolve) => this.#ends.set(name, resolve));
      return { begun: Promise.resolve(name) };
    });
  }

  async end(name: string): Promise<void> {
    this.#ends.get(name)!();
    await turns();
  }
}

const turns = () => new Promise((resolve) => setTimeout(resolve));

test("ConversionQueue runs one partition's work in order, and that of others beside it", async () => {
  const work = new Work();
  const all = [work.start("a", "a1"), work.start("a", "a2"), work.start("b", "b1")];
  await turns();
  assert.deepEqual(work.begun, ["a1", "b1"]);
  assert.ok(work.lanes.isBusy("a") && !work.lanes.isBusy("c"));
  await work.end("a1");
  assert.deepEqual(work.begun, ["a1", "b1", "a2"]);
  await work.end("a2");
  await work.end("b1");
  assert.deepEqual(await Promise.all(all), ["a1", "a2", "b1"]);
  assert.ok(!work.lanes.isBusy("a"));
});

test("ConversionQueue has a few places, and a partition with much work takes one at a time", async () => {
  const work = new Work();
  const max = LIMITS.produceConversionsMax;
  const all = Array.from({ length: max }, (_, at) => work.start(`p${at}`, `p${at}`));
  all.push(work.start("p0", "p0 again"), work.start("late", "late"));
  await turns();
  assert.equal(work.begun.length, max);
  await work.end("p0");
  // Who has waited for a place the longest gets it, not the partition that had it.
  assert.equal(work.begun.at(-1), "late");
  await work.end("p1");
  assert.equal(work.begun.at(-1), "p0 again");
  for (const name of work.begun) await work.end(name);
  assert.equal((await Promise.all(all)).length, max + 2);
});

test("ConversionQueue goes on after work that fails", async () => {
  const lanes = new ConversionQueue();
  const fail = () => lanes.run("a", () => Promise.reject(new Error("no")));
  for (let round = 0; round <= LIMITS.produceConversionsMax; round += 1) await assert.rejects(fail(), /no/);
  assert.equal(await lanes.run("a", () => Promise.resolve({ begun: Promise.resolve(1) })), 1);
});
