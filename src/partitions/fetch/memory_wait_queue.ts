import { LIMITS } from "../../base/limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { MemoryReservation } from "../types.ts";

interface WaitingRead {
  readonly wantedBytes: number;
  readonly grant: (bytes: number) => void;
}

/**
 * Reads that wait for memory, in the order in which they came. They go on one at a time, each with an answer of ordinary
 * size. Else, when hundreds of stalled clients are cut, as many reads would begin at once: they would
 * hold the event loop for seconds, and bring in whole batches before any of them is counted.
 */
export class MemoryWaitQueue {
  readonly #clock: Clock;
  readonly #take: (wantedBytes: number) => number | null;
  readonly #waiting = new Set<WaitingRead>();
  #isPausing = false;
  #cancelPause: Cancel | null = null;

  /** `take` grants bytes; null: there is no room now, and `admit` is called when there may be. */
  constructor(clock: Clock, take: (wantedBytes: number) => number | null) {
    this.#clock = clock;
    this.#take = take;
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  join(wantedBytes: number): MemoryReservation {
    const { promise: result, resolve: grant } = Promise.withResolvers<number>();
    const read = { wantedBytes: Math.min(wantedBytes, LIMITS.fetchBytesDefault), grant };
    this.#waiting.add(read);
    this.admit();
    return { result, cancel: () => void (this.#waiting.delete(read) && grant(0)) };
  }

  admit(): void {
    if (this.isEmpty || this.#isPausing) return;
    const read = this.#waiting.values().next().value!;
    // Already now: to take memory may call this again.
    this.#isPausing = true;
    const bytes = this.#take(read.wantedBytes);
    if (bytes === null) return void (this.#isPausing = false);
    this.#waiting.delete(read);
    read.grant(bytes);
    this.#cancelPause = this.#clock.after(LIMITS.waitingReadMsMax, () => this.onRead());
  }

  /** A read is over. The next one begins when others have had the event loop. */
  onRead(): void {
    if (this.#cancelPause === null) return;
    this.#cancelPause();
    this.#cancelPause = null;
    this.#clock.after(0, () => {
      this.#isPausing = false;
      this.admit();
    });
  }
}
