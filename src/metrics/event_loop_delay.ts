import { LIMITS } from "../base/limits.ts";
import { LatencyHistogram } from "../partitions/counters.ts";
import type { Cancel, Clock } from "../platform/clock.ts";

/**
 * Measures event loop delay as the lateness of a periodic timer. The broker has a single event loop, so any work that
 * blocks it delays every connection and shows up here.
 */
export class EventLoopDelay {
  readonly histogram = new LatencyHistogram();
  readonly #clock: Clock;
  #maxMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Takes a sample every `eventLoopCheckMs` until cancelled. */
  start(): Cancel {
    const dueMs = this.#clock.monotonicMs() + LIMITS.eventLoopCheckMs;
    let cancel = this.#clock.after(LIMITS.eventLoopCheckMs, () => {
      const delayMs = Math.max(0, this.#clock.monotonicMs() - dueMs);
      this.histogram.record(delayMs);
      this.#maxMs = Math.max(this.#maxMs, delayMs);
      cancel = this.start();
    });
    return () => cancel();
  }

  /** Returns the longest delay since the previous call, and resets it. */
  readAndResetMaxMs(): number {
    const maxMs = this.#maxMs;
    this.#maxMs = 0;
    return maxMs;
  }
}
