import type { Cancel, Clock } from "../../src/platform/clock.ts";

interface Deadline {
  readonly dueMs: number;
  readonly onTimeout: () => void;
}

/**
 * Many concurrent timeouts with the same delay, few of which expire. They are due in the order in which they started,
 * so one timer serves all of them. On Bun, this reduced a request whose handler only parses a small body from 13 µs
 * (one timer and race per body) to 11 µs.
 */
export class TimeoutQueue {
  readonly #clock: Clock;
  readonly #delayMs: number;
  /** Active timeouts, in expiry order. */
  readonly #running = new Set<Deadline>();
  #isArmed = false;

  constructor(clock: Clock, delayMs: number) {
    this.#clock = clock;
    this.#delayMs = delayMs;
  }

  /** Calls `onTimeout` once after at least the delay, unless it is canceled. */
  start(onTimeout: () => void): Cancel {
    const deadline = { dueMs: this.#clock.monotonicMs() + this.#delayMs, onTimeout };
    this.#running.add(deadline);
    if (!this.#isArmed) this.#arm(this.#delayMs);
    return () => void this.#running.delete(deadline);
  }

  #arm(delayMs: number): void {
    this.#isArmed = true;
    this.#clock.after(delayMs, () => this.#onTimer());
  }

  /**
   * Canceled timeouts are already removed, so often nothing has expired. The timer is then rearmed for the earliest
   * one.
   */
  #onTimer(): void {
    this.#isArmed = false;
    const nowMs = this.#clock.monotonicMs();
    const expired: Deadline[] = [];
    for (const deadline of this.#running) {
      if (deadline.dueMs > nowMs) {
        this.#arm(deadline.dueMs - nowMs);
        break;
      }
      this.#running.delete(deadline);
      expired.push(deadline);
    }
    for (const { onTimeout } of expired) onTimeout();
  }
}
