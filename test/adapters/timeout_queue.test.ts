import assert from "node:assert/strict";
import { test } from "node:test";
import { TimeoutQueue } from "../../adapters/node/timeout_queue.ts";
import type { Clock } from "../../src/platform/clock.ts";

/** A clock that advances only on request and exposes its timer count. */
class ManualClock implements Clock {
  #atMs = 0;
  #timers: { readonly dueMs: number; readonly run: () => void }[] = [];

  nowMs(): number {
    return this.#atMs;
  }

  monotonicMs(): number {
    return this.#atMs;
  }

  after(delayMs: number, run: () => void): () => void {
    const timer = { dueMs: this.#atMs + delayMs, run };
    this.#timers.push(timer);
    return () => void (this.#timers = this.#timers.filter((other) => other !== timer));
  }

  get timers(): number {
    return this.#timers.length;
  }

  advance(ms: number): void {
    const endMs = this.#atMs + ms;
    while (true) {
      const [next] = this.#timers.filter((timer) => timer.dueMs <= endMs).sort((a, b) => a.dueMs - b.dueMs);
      if (next === undefined) break;
      this.#timers = this.#timers.filter((timer) => timer !== next);
      this.#atMs = Math.max(this.#atMs, next.dueMs);
      next.run();
    }
    this.#atMs = endMs;
  }
}

test("TimeoutQueue fires each timeout after its full delay, using a single timer", () => {
  const clock = new ManualClock();
  const deadlines = new TimeoutQueue(clock, 100);
  const fired: string[] = [];
  const begin = (name: string) => deadlines.start(() => fired.push(`${name} at ${clock.monotonicMs()}`));
  begin("a");
  clock.advance(30);
  const cancelB = begin("b");
  clock.advance(30);
  begin("c");
  assert.equal(clock.timers, 1);
  cancelB();
  clock.advance(39);
  assert.deepEqual(fired, []);
  clock.advance(1_000);
  assert.deepEqual(fired, ["a at 100", "c at 160"]);
  assert.equal(clock.timers, 0);
  begin("d");
  clock.advance(99);
  assert.equal(fired.length, 2);
  clock.advance(1);
  assert.equal(fired[2], "d at 1199");
});

test("TimeoutQueue skips canceled timeouts and allows starting one from a callback", () => {
  const clock = new ManualClock();
  const deadlines = new TimeoutQueue(clock, 100);
  const fired: string[] = [];
  const cancel = deadlines.start(() => fired.push("cancelled"));
  cancel();
  cancel();
  clock.advance(50);
  deadlines.start(() => {
    fired.push("first");
    deadlines.start(() => fired.push(`again at ${clock.monotonicMs()}`));
  });
  clock.advance(20);
  deadlines.start(() => fired.push(`second at ${clock.monotonicMs()}`));
  clock.advance(500);
  assert.deepEqual(fired, ["first", "second at 170", "again at 250"]);
});
