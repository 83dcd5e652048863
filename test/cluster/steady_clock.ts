import { systemClock } from "../../adapters/node/clock.ts";
import type { Clock } from "../../src/platform/clock.ts";

const TICK_MS = 5;
/** One event-loop tick advances the clock by at most this much. */
const TURN_MS_MAX = 20;

/**
 * The system clock with this process's stalls removed. Nodes in one process stall together, so by the real clock they
 * would consider each other dead, and a busy host would cause elections. Keeps the process alive until disposed.
 */
export class SteadyClock implements Clock, Disposable {
  #tickMs = systemClock.monotonicMs();
  #passedMs = 0;
  readonly #ticks = setInterval(() => {
    this.#passedMs = this.monotonicMs();
    this.#tickMs = systemClock.monotonicMs();
  }, TICK_MS);
  #turnMsMax = TURN_MS_MAX;

  nowMs(): number {
    return systemClock.nowMs();
  }

  monotonicMs(): number {
    return this.#passedMs + Math.min(systemClock.monotonicMs() - this.#tickMs, this.#turnMsMax);
  }

  after(delayMs: number, run: () => void): () => void {
    const dueMs = this.monotonicMs() + delayMs;
    const wait = (): void => {
      const restMs = dueMs - this.monotonicMs();
      if (restMs <= 0) run();
      else cancel = systemClock.after(restMs, wait);
    };
    let cancel = systemClock.after(delayMs, wait);
    return () => cancel();
  }

  /** Remaining timers then fire by the real clock. */
  [Symbol.dispose](): void {
    clearInterval(this.#ticks);
    this.#turnMsMax = Infinity;
  }
}
