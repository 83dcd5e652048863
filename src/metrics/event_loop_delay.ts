import { LIMITS } from "../base/limits.ts";
import { LatencyHistogram } from "../partitions/counters.ts";
import type { Cancel, Clock } from "../platform/clock.ts";

/**
 * How late timers run. There is one event loop: work that holds it holds up every connection, and this is where it shows
 * whatever the work is.
 */
export class EventLoopDelay {
  readonly histogram = new LatencyHistogram();
  readonly #clock: Clock;
  #longestMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Looks every `eventLoopCheckMs`, until it is cancelled. */
  start(): Cancel {
    const dueMs = this.#clock.monotonicMs() + LIMITS.eventLoopCheckMs;
    let cancel = this.#clock.after(LIMITS.eventLoopCheckMs, () => {
      const delayMs = Math.max(0, this.#clock.monotonicMs() - dueMs);
      this.histogram.record(delayMs);
      this.#longestMs = Math.max(this.#longestMs, delayMs);
      cancel = this.start();
    });
    return () => cancel();
  }

  /** The longest delay since the last call. */
  takeLongestMs(): number {
    const longestMs = this.#longestMs;
    this.#longestMs = 0;
    return longestMs;
  }
}
