import type { Cancel, Clock } from "../src/platform/clock.ts";

interface Timer {
  readonly delayMs: number;
  readonly dueMs: number;
  readonly order: number;
  readonly run: () => void;
}

/** A clock that advances only when a test calls `advance`. Timers run by due time, then in creation order. */
export class ManualClock implements Clock {
  #wallMs: number;
  #monotonicMs = 0;
  #order = 0;
  readonly #timers = new Set<Timer>();

  constructor(wallMs = 1_700_000_000_000) {
    this.#wallMs = wallMs;
  }

  nowMs(): number {
    return this.#wallMs;
  }

  monotonicMs(): number {
    return this.#monotonicMs;
  }

  /** Timers that have neither run nor been cancelled. */
  get pending(): number {
    return this.#timers.size;
  }

  /** Like `pending`, but excludes timers that were set with this delay. */
  pendingExcept(delayMs: number): number {
    return [...this.#timers].filter((timer) => timer.delayMs !== delayMs).length;
  }

  after(delayMs: number, run: () => void): Cancel {
    const timer = { delayMs, dueMs: this.#monotonicMs + delayMs, order: this.#order++, run };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  /** Advances both clocks and runs all timers that become due, including those set by the callbacks. */
  advance(ms: number): void {
    const untilMs = this.#monotonicMs + ms;
    while (true) {
      const due = [...this.#timers].filter((timer) => timer.dueMs <= untilMs);
      if (due.length === 0) break;
      due.sort((left, right) => left.dueMs - right.dueMs || left.order - right.order);
      const next = due[0]!;
      this.#timers.delete(next);
      this.#wallMs += Math.max(0, next.dueMs - this.#monotonicMs);
      this.#monotonicMs = Math.max(this.#monotonicMs, next.dueMs);
      next.run();
    }
    this.#wallMs += untilMs - this.#monotonicMs;
    this.#monotonicMs = untilMs;
  }
}
