import { systemClock } from "../../adapters/node/clock.ts";
import type { Clock } from "../../src/platform/clock.ts";

const TICK_MS = 5;
/** One turn of the event loop counts for at most so long. */
const TURN_MS_MAX = 20;

/**
 * The machine's time without the stalls of this process. Nodes that share a process stall together. By the real clock
 * each would then take the others for dead, and a busy machine would cause elections. It keeps the process alive.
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

  /** Timers that are left end by the real clock. */
  [Symbol.dispose](): void {
    clearInterval(this.#ticks);
    this.#turnMsMax = Infinity;
  }
}
