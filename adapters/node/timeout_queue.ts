import type { Cancel, Clock } from "../../src/platform/clock.ts";

interface Deadline {
  readonly dueMs: number;
  readonly onLate: () => void;
}

/**
 * Time-outs of one length, of which many run at once and hardly any passes: one timer serves them all, since they are due
 * in the order in which they began. With a timer and a race for each body, a handler that only parses a small one took 13
 * us of Bun's own time for a request, with these 11.
 */
export class TimeoutQueue {
  readonly #clock: Clock;
  readonly #delayMs: number;
  /** In the order in which they are due. As many as callers have begun and not cancelled. */
  readonly #running = new Set<Deadline>();
  #isArmed = false;

  constructor(clock: Clock, delayMs: number) {
    this.#clock = clock;
    this.#delayMs = delayMs;
  }

  /** Calls `onLate` once, not before the delay has passed, unless it is cancelled. */
  begin(onLate: () => void): Cancel {
    const deadline = { dueMs: this.#clock.monotonicMs() + this.#delayMs, onLate };
    this.#running.add(deadline);
    if (!this.#isArmed) this.#arm(this.#delayMs);
    return () => void this.#running.delete(deadline);
  }

  #arm(delayMs: number): void {
    this.#isArmed = true;
    this.#clock.after(delayMs, () => this.#look());
  }

  /** Those that were cancelled are gone, so the timer often finds nothing due, and waits for what is due first now. */
  #look(): void {
    this.#isArmed = false;
    const nowMs = this.#clock.monotonicMs();
    const late: Deadline[] = [];
    for (const deadline of this.#running) {
      if (deadline.dueMs > nowMs) {
        this.#arm(deadline.dueMs - nowMs);
        break;
      }
      this.#running.delete(deadline);
      late.push(deadline);
    }
    for (const { onLate } of late) onLate();
  }
}
