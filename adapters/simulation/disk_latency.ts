/**
 * Simulated disk latency. Each operation is a scheduler event, so later operations may complete before earlier ones.
 */
import type { DiskOperation } from "./disk_faults.ts";
import type { SimulatedRandom } from "./random.ts";
import type { Scheduler } from "./scheduler.ts";

/** Decides when a simulated disk operation takes effect and when it completes. */
export interface DiskLatency {
  /** Runs `effect` once. Its result or exception is always delivered asynchronously. */
  perform<Result>(operation: DiskOperation, bytes: number, effect: () => Result): Promise<Result>;
}

export interface DiskTiming {
  /** Mean latency of an operation that is served from the page cache. */
  readonly cachedUs: number;
  /** Mean latency of a sync. */
  readonly syncUs: number;
  /** One in this many operations stalls for up to `stallUs`. */
  readonly stallOneIn: number;
  readonly stallUs: number;
}

const READS: readonly DiskOperation[] = ["open", "list", "look at", "measure", "read", "close"];

export class ScheduledLatency implements DiskLatency {
  readonly #scheduler: Scheduler;
  readonly #random: SimulatedRandom;
  /** May be changed at any time to simulate a disk that slows down. */
  timing: DiskTiming;
  #stall: { readonly blocks: (operation: DiskOperation) => boolean; readonly blocked: (() => void)[] } | null = null;

  constructor(scheduler: Scheduler, random: SimulatedRandom, timing: DiskTiming) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.timing = timing;
  }

  /**
   * Makes operations hang without an error until `resume`: all of them, like a lost network volume, or only those that
   * change something, like a frozen file system.
   */
  stall(scope: "all" | "changes"): void {
    this.#stall ??= { blocks: (operation) => scope === "all" || !READS.includes(operation), blocked: [] };
  }

  get isStalled(): boolean {
    return this.#stall !== null;
  }

  resume(): void {
    const blocked = this.#stall?.blocked ?? [];
    this.#stall = null;
    for (const start of blocked) start();
  }

  perform<Result>(operation: DiskOperation, bytes: number, effect: () => Result): Promise<Result> {
    const stall = this.#stall;
    if (stall?.blocks(operation)) {
      return new Promise((resolve) => stall.blocked.push(() => resolve(this.perform(operation, bytes, effect))));
    }
    // The effect happens at the start or the end, so the process can die either before it or before seeing its result.
    const isEarly = this.#random.chance(1, 2);
    return new Promise((resolve, reject) => {
      const earlyOutcome = isEarly ? outcomeOf(effect) : null;
      this.#scheduler.after(this.#durationUs(operation, bytes), operation, () => {
        const outcome = earlyOutcome ?? outcomeOf(effect);
        if (outcome.isOk) resolve(outcome.value);
        else reject(outcome.thrown);
      }, bytes);
    });
  }

  #durationUs(operation: DiskOperation, bytes: number): number {
    const { cachedUs, syncUs, stallOneIn, stallUs } = this.timing;
    if (stallUs > 0 && this.#random.chance(1, stallOneIn)) return this.#random.below(stallUs);
    const meanUs = operation === "sync" || operation === "sync directory" ? syncUs : cachedUs;
    // Transfer time at about 1 GiB/s.
    return 1 + this.#random.below(2 * meanUs + 1) + (bytes >>> 10);
  }
}

type Outcome<Result> = { readonly isOk: true; readonly value: Result } | {
  readonly isOk: false;
  readonly thrown: unknown;
};

function outcomeOf<Result>(effect: () => Result): Outcome<Result> {
  try {
    return { isOk: true, value: effect() };
  } catch (thrown) {
    return { isOk: false, thrown };
  }
}

/** Applies effects in call order, each after one microtask and no virtual time. For runs that count effects. */
export const noLatency: DiskLatency = {
  async perform(_operation, _bytes, effect) {
    await undefined;
    return effect();
  },
};
