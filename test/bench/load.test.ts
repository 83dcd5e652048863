import assert from "node:assert/strict";
import { test } from "node:test";
import { runLoad } from "../../bench/load.ts";
import type { Clock } from "../../src/platform/clock.ts";

/** Returns a clock that advances only when the test calls `advance`. */
function steppedClock(): Clock & { advance(ms: number): void } {
  let nowMs = 0;
  return {
    nowMs: () => nowMs,
    monotonicMs: () => nowMs,
    after: () => () => {},
    advance: (ms) => void (nowMs += ms),
  };
}

test("runLoad() counts all requests, including those in flight at the deadline", async () => {
  const clock = steppedClock();
  let exchanges = 0;
  const client = {
    exchange: () => {
      exchanges += 1;
      clock.advance(3);
      return Promise.resolve();
    },
    close: () => {},
  };
  // The requests finish at 3, 6, 9 and 12 ms. The fourth starts before the deadline of 10 ms.
  assert.deepEqual(await runLoad(clock, [client], 10), { requests: 4, perSecond: 4 / 12 * 1_000 });
  assert.equal(exchanges, 4);
});

test("runLoad() rejects when a request fails", async () => {
  const failing = { exchange: () => Promise.reject(new Error("request failed")), close: () => {} };
  await assert.rejects(runLoad(steppedClock(), [failing], 10), /request failed/);
});
