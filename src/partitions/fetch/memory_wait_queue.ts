import { LIMITS } from "../../base/limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { MemoryReservation } from "../types.ts";

interface WaitingRead {
  readonly wantedBytes: number;
  readonly grant: (bytes: number) => void;
}

/**
 * A FIFO queue of reads that wait for memory. Reads are admitted one at a time, each limited to the default fetch size.
 * Otherwise, disconnecting hundreds of stalled clients would start as many reads concurrently, which would block the
 * event loop for seconds and load entire batches before any of them is accounted for.
 */
export class MemoryWaitQueue {
  readonly #clock: Clock;
  readonly #reserve: (wantedBytes: number) => number | null;
  readonly #waiting = new Set<WaitingRead>();
  #isPausing = false;
  #cancelPause: Cancel | null = null;

  /**
   * `reserve` returns the granted bytes, or null if no memory is available. The owner calls `admit` when memory is
   * released.
   */
  constructor(clock: Clock, reserve: (wantedBytes: number) => number | null) {
    this.#clock = clock;
    this.#reserve = reserve;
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
    // Set the flag first, because reserving memory can call this method reentrantly.
    this.#isPausing = true;
    const bytes = this.#reserve(read.wantedBytes);
    if (bytes === null) return void (this.#isPausing = false);
    this.#waiting.delete(read);
    read.grant(bytes);
    this.#cancelPause = this.#clock.after(LIMITS.waitingReadMsMax, () => this.onRead());
  }

  /** Called when a read has finished. Admits the next one after yielding to the event loop. */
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
