import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";

/**
 * Milliseconds in which this process ran. What it did not hear while it was stopped, or its machine asleep, says nothing
 * about other nodes.
 */
export class PauseAwareClock {
  readonly #clock: Clock;
  #lastMs: number;
  #ms = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#lastMs = clock.monotonicMs();
  }

  /** To be called at least every `peerPingMs`: a longer pause counts as one in which the process did not run. */
  now(): number {
    const nowMs = this.#clock.monotonicMs();
    this.#ms += Math.min(nowMs - this.#lastMs, 2 * LIMITS.peerPingMs);
    this.#lastMs = nowMs;
    return this.#ms;
  }
}
