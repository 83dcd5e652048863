import { LIMITS } from "../base/limits.ts";
import { MemoryWaitQueue } from "../partitions/fetch/memory_wait_queue.ts";
import type { MemoryReservation, ReadMemory } from "../partitions/types.ts";
import type { Clock } from "../platform/clock.ts";
import type { MemoryBudget } from "./memory_budget.ts";

/** Granted even when little is left, so that a reader goes on in small steps. */
const GRANT_BYTES_MIN = LIMITS.smallRequestBytesMax;
/** So much more may be held for readers that lack no more than that grant. */
const RESERVE_SHARE = 0.25;

/**
 * The part of all connections' memory that answers may take: from when their records are read until their clients have
 * taken them. The rest is always there for requests, so clients that do not read cannot block producers. While the part
 * is full, the next reads wait in the order in which they came; meanwhile clients are cut that have taken nothing for
 * `LIMITS.responseStallMsMax`. Readers that keep up with their logs need little, and do not wait for that.
 */
export class ResponseBudget implements ReadMemory {
  readonly bytesMax: number;
  readonly #shared: MemoryBudget;
  #heldBytes = 0;
  readonly #waiting: MemoryWaitQueue;

  constructor(clock: Clock, shared: MemoryBudget, bytesMax: number) {
    this.#shared = shared;
    this.bytesMax = bytesMax;
    this.#waiting = new MemoryWaitQueue(clock, (bytes) => this.#hasRoomFor(bytes) ? this.take(bytes) : null);
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  get leftBytes(): number {
    return Math.max(0, Math.min(this.bytesMax - this.#heldBytes, this.#shared.leftBytes));
  }

  /** Whether a read waits for room. */
  get isWanted(): boolean {
    return !this.#waiting.isEmpty;
  }

  /** At most half of what is left, so that one client never takes it all, but never less than a small grant. */
  take(wantedBytes: number): number {
    const bytes = Math.min(wantedBytes, Math.max(Math.floor(this.leftBytes / 2), GRANT_BYTES_MIN));
    this.#heldBytes += bytes;
    this.#shared.change(bytes);
    return bytes;
  }

  /** Wakes no waiter at once: the answer that was read is about to count, and its connection tells of it with `change`. */
  giveBack(bytes: number): void {
    this.#shared.change(-bytes);
    this.#heldBytes -= bytes;
    this.#waiting.noteRead();
  }

  /** So many bytes of answers more are held; fewer when it is negative. */
  change(bytes: number): void {
    this.#heldBytes += bytes;
    this.#shared.change(bytes);
    this.admitWaiting();
  }

  awaitRoom(wantedBytes: number, hasAtMost?: (bytes: number) => boolean): MemoryReservation | null {
    if (this.#hasRoomFor(wantedBytes) && !this.isWanted) return null;
    const hasReserve = this.#heldBytes < this.bytesMax * (1 + RESERVE_SHARE) && !this.#shared.isFull;
    if (hasReserve && hasAtMost?.(GRANT_BYTES_MIN)) return null;
    return this.#waiting.join(wantedBytes);
  }

  admitWaiting(): void {
    this.#waiting.admit();
  }

  /** A batch comes whole, however little is granted: there must be room for an ordinary one. */
  #hasRoomFor(wantedBytes: number): boolean {
    return this.leftBytes >= Math.min(wantedBytes, LIMITS.fetchBytesDefault, this.bytesMax / 4);
  }
}
