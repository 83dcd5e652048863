/** The clock of one simulated process, based on the scheduler's virtual time. */
import type { Cancel, Clock } from "../../src/platform/clock.ts";
import type { ProcessEventQueue } from "./process_events.ts";
import type { Scheduler } from "./scheduler.ts";

/** 2026-01-01. Every simulation starts at the same wall-clock time. */
const EPOCH_MS = 1_767_225_600_000;
/** About 140 years. Beyond it, sums of microseconds lose precision. */
const DELAY_US_MAX = 2 ** 52;

export class SimulatedClock implements Clock {
  readonly #scheduler: Scheduler;
  readonly #events: ProcessEventQueue | null;
  #isHalted = false;
  /** Wall-clock skew. It does not affect the monotonic clock. */
  wallOffsetMs = 0;
  /** The number of timers that have neither fired nor been cancelled. */
  pendingTimers = 0;

  constructor(scheduler: Scheduler, events: ProcessEventQueue | null = null) {
    this.#scheduler = scheduler;
    this.#events = events;
  }

  nowMs(): number {
    return EPOCH_MS + Math.floor(this.#scheduler.nowUs / 1_000) + this.wallOffsetMs;
  }

  monotonicMs(): number {
    return this.#scheduler.nowUs / 1_000;
  }

  after(delayMs: number, run: () => void): Cancel {
    const delayUs = Math.min(DELAY_US_MAX, Math.max(0, Math.ceil(delayMs * 1_000)));
    let isPending = true;
    this.pendingTimers += 1;
    const settle = (): void => {
      if (isPending) this.pendingTimers -= 1;
      isPending = false;
    };
    const fire = (): void => {
      if (this.#isHalted || !isPending) return;
      settle();
      run();
    };
    const cancel = this.#scheduler.after(
      delayUs,
      "timer",
      () => this.#events === null ? fire() : this.#events.sleep(fire),
    );
    return () => {
      settle();
      cancel();
    };
  }

  /** Stops all timers because the process has died. */
  halt(): void {
    this.#isHalted = true;
  }
}
