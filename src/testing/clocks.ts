/** The two clocks of a test broker: one for Raft and I/O, and one that tests can advance. */
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";

/**
 * The host's clock without the time in which the process was blocked. Nodes in one process stall together, at a
 * breakpoint or on a busy CI host, and would otherwise consider each other dead. Raft reads it on every tick, so a
 * longer gap between two readings is a stall.
 */
export class StallFreeClock implements Clock {
  readonly #host: Clock;
  #readMs: number;
  #passedMs = 0;

  constructor(host: Clock) {
    this.#host = host;
    this.#readMs = host.monotonicMs();
  }

  nowMs(): number {
    return this.#host.nowMs();
  }

  monotonicMs(): number {
    const readMs = this.#host.monotonicMs();
    this.#passedMs += Math.min(readMs - this.#readMs, 2 * LIMITS.raftTickMs);
    this.#readMs = readMs;
    return this.#passedMs;
  }

  after(delayMs: number, run: () => void): Cancel {
    const dueMs = this.monotonicMs() + delayMs;
    const check = (): void => {
      const leftMs = dueMs - this.monotonicMs();
      if (leftMs <= 0) run();
      else cancel = this.#host.after(leftMs, check);
    };
    let cancel = this.#host.after(delayMs, check);
    return () => cancel();
  }
}

interface Timer {
  readonly dueMs: number;
  readonly run: () => void;
  cancel: Cancel;
}

/** A running clock that can also jump ahead. */
export class AdvanceableClock implements Clock {
  readonly #host: Clock;
  readonly #timers = new Set<Timer>();
  #aheadMs = 0;

  constructor(host: Clock) {
    this.#host = host;
  }

  nowMs(): number {
    return this.#host.nowMs() + this.#aheadMs;
  }

  monotonicMs(): number {
    return this.#host.monotonicMs() + this.#aheadMs;
  }

  after(delayMs: number, run: () => void): Cancel {
    const timer: Timer = { dueMs: this.monotonicMs() + delayMs, run, cancel: () => {} };
    this.#timers.add(timer);
    this.#arm(timer, delayMs);
    return () => {
      this.#timers.delete(timer);
      timer.cancel();
    };
  }

  /**
   * Timers that become due run in order, each in its own tick. A periodic task runs once, as after a suspend: stepping
   * through a week of 15-second timers would take seconds.
   */
  jump(durationMs: number): void {
    this.#aheadMs += durationMs;
    const nowMs = this.monotonicMs();
    for (const timer of [...this.#timers].sort((left, right) => left.dueMs - right.dueMs)) {
      timer.cancel();
      this.#arm(timer, Math.max(0, timer.dueMs - nowMs));
    }
  }

  #arm(timer: Timer, delayMs: number): void {
    timer.cancel = this.#host.after(delayMs, () => {
      this.#timers.delete(timer);
      timer.run();
    });
  }
}
