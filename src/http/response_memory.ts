/**
 * Accounts for response memory, from the moment records are read until the client has received them.
 *
 * Half of the budget is reserved for responses of ordinary size, so that a few clients that request a lot and then stop
 * reading cannot starve the others. When that half is exhausted too, responses get smaller. If a single record still
 * does not fit, stalled responses are aborted to free memory.
 */
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { MemoryWaitQueue } from "../partitions/fetch/memory_wait_queue.ts";
import type { MemoryReservation, ReadMemory } from "../partitions/types.ts";
import type { Clock } from "../platform/clock.ts";
import type { HttpAppOptions, HttpLimits, SharedMemory } from "./http_options.ts";

/** A response that the client has not finished reading. */
export interface UnsentResponse {
  /** Releases the response's memory and closes its connection. */
  abort(): void;
}

export interface ResponseMemoryOptions {
  readonly clock: Clock;
  readonly bytesMax: number;
  /** A response that the client has not read from for this long may be aborted to free memory. */
  readonly stallMsMax: number;
  readonly shared: SharedMemory;
}

/** The size of an ordinary response, which is the default `maxBytes`. */
const ORDINARY_BYTES = LIMITS.fetchBytesDefault;
/** Granted even when the budget is exhausted. This much fits into socket buffers even if the client does not read. */
const GRANT_BYTES_MIN = 32 * 1024;

/**
 * Limits concurrent reads. Each one allocates several times its size in strings, which only garbage collection frees.
 */
const READING_BYTES_MAX = 16 * ORDINARY_BYTES;

export class ResponseMemory implements ReadMemory {
  readonly #options: ResponseMemoryOptions;
  /** When each response last made progress, ordered so that the longest-stalled one comes first. */
  readonly #unsent = new Map<UnsentResponse, number>();
  readonly #waiting: MemoryWaitQueue;
  #heldBytes = 0;
  #readingBytes = 0;

  constructor(options: ResponseMemoryOptions) {
    this.#options = options;
    this.#waiting = new MemoryWaitQueue(options.clock, (bytes) => this.reserve(bytes));
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  reserve(wantedBytes: number): number {
    const ordinaryBytes = Math.min(ORDINARY_BYTES, this.#leftBytes);
    const largeBytes = Math.floor(this.#leftForLargeBytes / 2);
    const bytes = Math.min(wantedBytes, Math.max(largeBytes, ordinaryBytes, GRANT_BYTES_MIN));
    this.hold(bytes);
    this.#readingBytes += bytes;
    return bytes;
  }

  /**
   * A batch is always read completely, even if the grant is smaller. Large reads are therefore queued under memory
   * pressure.
   */
  waitForCapacity(wantedBytes: number, hasAtMost?: (bytes: number) => boolean): MemoryReservation | null {
    const hasCapacity = this.#leftForLargeBytes > 0 && this.#readingBytes < READING_BYTES_MAX && this.#waiting.isEmpty;
    return hasCapacity || hasAtMost?.(LIMITS.smallRequestBytesMax) ? null : this.#waiting.join(wantedBytes);
  }

  release(bytes: number): void {
    this.hold(-bytes);
    this.#readingBytes -= bytes;
    this.#waiting.onRead();
  }

  /** Accounts for bytes that are already allocated. A negative value releases them. */
  hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#options.shared.change(bytes);
  }

  /** Called when the first chunk of a response is ready and whenever the client reads another one. */
  onProgress(response: UnsentResponse): void {
    this.#unsent.delete(response);
    this.#unsent.set(response, this.#options.clock.monotonicMs());
  }

  /** Called when a response no longer holds any memory. */
  onSent(response: UnsentResponse): void {
    this.#unsent.delete(response);
  }

  /**
   * Ensures that one record fits, because records are never split. Aborts stalled responses if necessary, and throws
   * `overloaded` if that does not free enough memory.
   */
  ensureCapacityFor(recordBytes: number): void {
    const { bytesMax, clock, stallMsMax } = this.#options;
    for (const [response, progressMs] of this.#unsent) {
      if (this.#hasCapacityFor(recordBytes) || clock.monotonicMs() - progressMs < stallMsMax) break;
      response.abort();
    }
    if (this.#hasCapacityFor(recordBytes)) return;
    throw new SentinelError(
      "overloaded",
      `Not enough response memory for a record of ${recordBytes} bytes: unread responses hold ${this.#heldBytes} ` +
        `bytes (limit ${bytesMax})`,
      { details: { limit: bytesMax } },
    );
  }

  #hasCapacityFor(recordBytes: number): boolean {
    const leftBytes = recordBytes > ORDINARY_BYTES ? this.#leftForLargeBytes : this.#leftBytes;
    return recordBytes <= Math.max(leftBytes, GRANT_BYTES_MIN);
  }

  get #leftForLargeBytes(): number {
    return this.#leftBytes - this.#options.bytesMax / 2;
  }

  get #leftBytes(): number {
    const { bytesMax, shared } = this.#options;
    return Math.max(0, Math.min(bytesMax - this.#heldBytes, shared.leftBytes));
  }
}

/** Creates the response memory budget of one app. */
export function createResponseMemory({ clock, sharedMemory }: HttpAppOptions, limits: HttpLimits): ResponseMemory {
  return new ResponseMemory({
    clock,
    bytesMax: limits.httpResponsesBytesMax,
    stallMsMax: limits.httpResponseStallMsMax,
    shared: sharedMemory ?? { leftBytes: Infinity, change: () => {} },
  });
}
