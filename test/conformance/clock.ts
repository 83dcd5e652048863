/** Conformance suite for `Clock`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../src/platform/clock.ts";

/** Waits on the clock. Its timers do not keep the process alive, so an interval does that during the wait. */
async function waitOnClock(clock: Clock, delayMs: number): Promise<void> {
  const keepAlive = setInterval(() => {}, 1_000);
  await new Promise<void>((resolve) => clock.after(delayMs, resolve));
  clearInterval(keepAlive);
}

export function describeClock(name: string, clock: Clock): void {
  test(`${name}: nowMs() is a plausible integer and monotonicMs() never decreases`, () => {
    assert.ok(Number.isSafeInteger(clock.nowMs()) && clock.nowMs() > Date.UTC(2024, 0));
    for (let round = 0, before = clock.monotonicMs(); round < 10_000; round++) {
      const now = clock.monotonicMs();
      assert.ok(now >= before);
      before = now;
    }
  });

  test(`${name}: after() runs once and never early`, async () => {
    for (const delayMs of [0, 1, 7.5, 20]) {
      const startMs = clock.monotonicMs();
      await waitOnClock(clock, delayMs);
      assert.ok(clock.monotonicMs() - startMs >= delayMs, `${delayMs} ms`);
    }
    let runs = 0;
    clock.after(1, () => runs++);
    await waitOnClock(clock, 10);
    assert.equal(runs, 1);
  });

  test(`${name}: after() runs timers in order and skips canceled ones`, async () => {
    const order: number[] = [];
    clock.after(30, () => order.push(30));
    clock.after(10, () => order.push(10));
    const cancel = clock.after(20, () => order.push(20));
    cancel();
    cancel();
    await waitOnClock(clock, 50);
    assert.deepEqual(order, [10, 30]);
    cancel();
  });

  test(`${name}: after(0) runs on a later tick and can be canceled`, async () => {
    const ran: string[] = [];
    clock.after(0, () => ran.push("cancelled"))();
    const later = waitOnClock(clock, 0).then(() => ran.push("later"));
    for (let step = 0; step < 10; step += 1) await Promise.resolve();
    ran.push("this turn");
    await later;
    assert.deepEqual(ran, ["this turn", "later"]);
  });

  test(`${name}: after() does not fire early for delays that overflow a native timer`, async () => {
    let runs = 0;
    const cancels = [2 ** 31, 2 ** 40, Number.MAX_SAFE_INTEGER].map((delayMs) => clock.after(delayMs, () => runs++));
    await waitOnClock(clock, 20);
    for (const cancel of cancels) cancel();
    assert.equal(runs, 0);
  });
}
