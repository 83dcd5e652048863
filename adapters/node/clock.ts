import { performance } from "node:perf_hooks";
import { clearImmediate, clearTimeout, setImmediate, setTimeout } from "node:timers";
import type { Clock } from "../../src/platform/clock.ts";

/** The setTimeout delay is a signed 32-bit integer. A larger delay would fire immediately. */
const TIMER_MS_MAX = 2_147_483_647;

/**
 * A test may install fake timers and dates while a broker runs in the same process, and the broker must keep running.
 * The real functions are therefore captured at load time, from modules because the globals may already be faked.
 */
const real = {
  setTimeout,
  clearTimeout,
  setImmediate,
  clearImmediate,
  nowMs: Date.now,
  monotonicMs: performance.now.bind(performance),
};

/** The host's clock. */
export const systemClock: Clock = {
  nowMs: () => real.nowMs(),
  monotonicMs: () => real.monotonicMs(),
  after(delayMs, run) {
    // A timer waits at least a millisecond, which is longer than one slice of the work that yields this way.
    if (delayMs === 0) {
      const immediate = real.setImmediate(run);
      return () => real.clearImmediate(immediate);
    }
    const dueMs = real.monotonicMs() + delayMs;
    let timer: ReturnType<typeof setTimeout>;
    const wait = (): void => {
      const restMs = dueMs - real.monotonicMs();
      // Timers have millisecond resolution and may fire early, but `after` guarantees the minimum delay.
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
