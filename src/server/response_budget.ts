import { LIMITS } from "../base/limits.ts";
import { MemoryWaitQueue } from "../partitions/fetch/memory_wait_queue.ts";
import type { MemoryReservation, ReadMemory } from "../partitions/types.ts";
import type { Clock } from "../platform/clock.ts";
import type { MemoryBudget } from "./memory_budget.ts";

/** The minimum grant, even when memory is low, so that consumers keep making progress. */
const GRANT_BYTES_MIN = LIMITS.smallRequestBytesMax;
/** The fraction by which the budget can be exceeded for consumers that need no more than the minimum grant. */
const RESERVE_SHARE = 0.25;

/**
 * The part of the `MemoryBudget` that responses can use, from reading their records until the client has received them.
 * The rest is reserved for requests, so stalled consumers cannot block producers.
 *
 * While this part is exhausted, reads wait in FIFO order, and clients that have read nothing for
 * `LIMITS.responseStallMsMax` are disconnected. Consumers that are caught up need little memory and skip the queue.
 */
export class ResponseBudget implements ReadMemory {
  readonly bytesMax: number;
  readonly #shared: MemoryBudget;
  #heldBytes = 0;
  readonly #waiting: MemoryWaitQueue;

  constructor(clock: Clock, shared: MemoryBudget, bytesMax: number) {
    this.#shared = shared;
    this.bytesMax = bytesMax;
    this.#waiting = new MemoryWaitQueue(clock, (bytes) => this.#hasCapacityFor(bytes) ? this.reserve(bytes) : null);
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  get leftBytes(): number {
    return Math.max(0, Math.min(this.bytesMax - this.#heldBytes, this.#shared.leftBytes));
  }

  /** True if a read is waiting for memory. */
  get isContended(): boolean {
    return !this.#waiting.isEmpty;
  }

  /**
   * Grants at most half of the remaining memory, so that no client gets all of it, or the minimum grant if that is
   * larger.
   */
  reserve(wantedBytes: number): number {
    const bytes = Math.min(wantedBytes, Math.max(Math.floor(this.leftBytes / 2), GRANT_BYTES_MIN));
    this.#heldBytes += bytes;
    this.#shared.change(bytes);
    return bytes;
  }

  /**
   * Returns a grant without waking waiters immediately, because the connection is about to `change` in the response's
   * size.
   */
  release(bytes: number): void {
    this.#shared.change(-bytes);
    this.#heldBytes -= bytes;
    this.#waiting.onRead();
  }

  /** Adjusts the memory in use by `bytes`, which can be negative. */
  change(bytes: number): void {
    this.#heldBytes += bytes;
    this.#shared.change(bytes);
    this.admitWaiting();
  }

  waitForCapacity(wantedBytes: number, hasAtMost?: (bytes: number) => boolean): MemoryReservation | null {
    if (this.#hasCapacityFor(wantedBytes) && !this.isContended) return null;
    const hasReserve = this.#heldBytes < this.bytesMax * (1 + RESERVE_SHARE) && !this.#shared.isFull;
    if (hasReserve && hasAtMost?.(GRANT_BYTES_MIN)) return null;
    return this.#waiting.join(wantedBytes);
  }

  admitWaiting(): void {
    this.#waiting.admit();
  }

  /** A batch is returned in full even if the grant is smaller, so require enough memory for a typical batch. */
  #hasCapacityFor(wantedBytes: number): boolean {
    return this.leftBytes >= Math.min(wantedBytes, LIMITS.fetchBytesDefault, this.bytesMax / 4);
  }
}
