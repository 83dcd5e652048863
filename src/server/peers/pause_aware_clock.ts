import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";

/**
 * A monotonic clock that excludes time during which the process was paused or the host was suspended. Failure detection
 * uses it, because silence during a local pause says nothing about the other nodes.
 */
export class PauseAwareClock {
  readonly #clock: Clock;
  #lastMs: number;
  #ms = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#lastMs = clock.monotonicMs();
  }

  /** Returns milliseconds. Must be called at least every `peerPingMs`, because longer gaps are treated as pauses. */
  now(): number {
    const nowMs = this.#clock.monotonicMs();
    this.#ms += Math.min(nowMs - this.#lastMs, 2 * LIMITS.peerPingMs);
    this.#lastMs = nowMs;
    return this.#ms;
  }
}
