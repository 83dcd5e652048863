import { performance } from "node:perf_hooks";
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from "node:timers";
import type { Clock } from "../../src/platform/clock.ts";

/** setTimeout takes a signed 32-bit count of milliseconds; more would fire at once. */
const TIMER_MS_MAX = 2_147_483_647;

/**
 * A test may replace timers and dates by faked ones while a broker runs in its process. The broker must not stand still
 * then: it takes these functions once, before the test begins, and from modules, since the globals may be faked already.
 */
const real = {
  setTimeout,
  clearTimeout,
  setImmediate,
  clearImmediate,
  nowMs: Date.now,
  monotonicMs: performance.now.bind(performance),
};

/** The machine's time. */
export const systemClock: Clock = {
  nowMs: () => real.nowMs(),
  monotonicMs: () => real.monotonicMs(),
  after(delayMs, run) {
    // A timer sleeps for a millisecond at least. That is longer than a slice of the work that yields in this way.
    if (delayMs === 0) {
      const immediate = real.setImmediate(run);
      return () => real.clearImmediate(immediate);
    }
    const dueMs = real.monotonicMs() + delayMs;
    let timer: ReturnType<typeof setTimeout>;
    const wait = (): void => {
      const restMs = dueMs - real.monotonicMs();
      // Timers count whole milliseconds and may fire a little early: the promise is "not before".
      if (restMs <= 0) return run();
      arm(restMs);
    };
    const arm = (restMs: number): void => {
      timer = real.setTimeout(wait, Math.min(Math.ceil(restMs), TIMER_MS_MAX));
      // A waiting timer must not keep a finished command alive.
      timer.unref();
    };
    arm(Math.max(0, delayMs));
    return () => real.clearTimeout(timer);
  },
};
