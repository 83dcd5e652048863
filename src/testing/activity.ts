import type { Cancel, Clock } from "../platform/clock.ts";
import { TEST_LIMITS } from "./limits.ts";

/** Counts the work in flight on all nodes (disk operations, peer messages and yields), so that a test can await it. */
export class Activity {
  /** The host's clock, with every yield counted as work. */
  readonly clock: Clock;
  readonly #host: Clock;
  #inFlight = 0;
  #started = 0;

  constructor(host: Clock) {
    this.#host = host;
    this.clock = {
      nowMs: () => host.nowMs(),
      monotonicMs: () => host.monotonicMs(),
      after: (delayMs, run) => delayMs === 0 ? this.#yieldTo(run) : host.after(delayMs, run),
    };
  }

  async track<Result>(work: Promise<Result>): Promise<Result> {
    const end = this.#begin();
    try {
      return await work;
    } finally {
      end();
    }
  }

  /** Resolves after an event-loop tick without work. Gives up after `settleMsMax`, because clients may never pause. */
  async settle(): Promise<void> {
    const untilMs = this.#host.monotonicMs() + TEST_LIMITS.settleMsMax;
    let started: number;
    do {
      started = this.#inFlight === 0 ? this.#started : -1;
      await new Promise<void>((resolve) => void this.#host.after(0, resolve));
    } while (started !== this.#started && this.#host.monotonicMs() < untilMs);
  }

  #yieldTo(run: () => void): Cancel {
    const end = this.#begin();
    const cancel = this.#host.after(0, () => {
      end();
      run();
    });
    return () => {
      end();
      cancel();
    };
  }

  /** Returns an idempotent function that ends the work. */
  #begin(): () => void {
    let isEnded = false;
    this.#inFlight += 1;
    this.#started += 1;
    return () => {
      if (!isEnded) this.#inFlight -= 1;
      isEnded = true;
    };
  }
}
