/**
 * The memory of answers, from when their records are read until their callers have taken them. Half of it is for answers
 * of ordinary size: a few callers who ask for much and take nothing leave the others their room. When that is used up
 * too, answers become smaller, and a record that needs more gets the room of a caller who has taken nothing for long.
 */
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { MemoryWaitQueue } from "../partitions/fetch/memory_wait_queue.ts";
import type { MemoryReservation, ReadMemory } from "../partitions/types.ts";
import type { Clock } from "../platform/clock.ts";
import type { HttpAppOptions, HttpLimits, SharedMemory } from "./http_options.ts";

/** An answer that its caller is taking. */
export interface UnsentResponse {
  /** Gives its memory back and ends its connection. */
  cut(): void;
}

export interface ResponseMemoryOptions {
  readonly clock: Clock;
  readonly bytesMax: number;
  /** An answer of which nothing was taken for so long may be cut for others. */
  readonly stallMsMax: number;
  readonly shared: SharedMemory;
}

/** An answer of ordinary size: the default of `maxBytes`. */
const ORDINARY_BYTES = LIMITS.fetchBytesDefault;
/** Given out although nothing is left. The buffers of a socket hold it, whether its caller reads or not. */
const GRANT_BYTES_MIN = 32 * 1024;

/** Of reads that are in work at once. Each makes several times its size in texts, which only the collector takes back. */
const READING_BYTES_MAX = 16 * ORDINARY_BYTES;

export class ResponseMemory implements ReadMemory {
  readonly #options: ResponseMemoryOptions;
  /** When something was last taken of each; the one that is stalled for longest comes first. */
  readonly #unsent = new Map<UnsentResponse, number>();
  readonly #waiting: MemoryWaitQueue;
  #heldBytes = 0;
  #readingBytes = 0;

  constructor(options: ResponseMemoryOptions) {
    this.#options = options;
    this.#waiting = new MemoryWaitQueue(options.clock, (bytes) => this.take(bytes));
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  take(wantedBytes: number): number {
    const ordinaryBytes = Math.min(ORDINARY_BYTES, this.#leftBytes);
    const largeBytes = Math.floor(this.#leftForLargeBytes / 2);
    const bytes = Math.min(wantedBytes, Math.max(largeBytes, ordinaryBytes, GRANT_BYTES_MIN));
    this.hold(bytes);
    this.#readingBytes += bytes;
    return bytes;
  }

  /** A batch is read whole, however little is granted. So while much is held or being read, large reads take turns. */
  awaitRoom(wantedBytes: number, hasAtMost?: (bytes: number) => boolean): MemoryReservation | null {
    const isCalm = this.#leftForLargeBytes > 0 && this.#readingBytes < READING_BYTES_MAX && this.#waiting.isEmpty;
    return isCalm || hasAtMost?.(LIMITS.smallRequestBytesMax) ? null : this.#waiting.join(wantedBytes);
  }

  giveBack(bytes: number): void {
    this.hold(-bytes);
    this.#readingBytes -= bytes;
    this.#waiting.noteRead();
  }

  /** Counts bytes that are there already; negative when they are gone. */
  hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#options.shared.change(bytes);
  }

  /** The caller has taken a piece of the answer, or its first piece is ready. */
  noteTaken(answer: UnsentResponse): void {
    this.#unsent.delete(answer);
    this.#unsent.set(answer, this.#options.clock.monotonicMs());
  }

  /** Nothing of the answer is held any more. */
  noteSent(answer: UnsentResponse): void {
    this.#unsent.delete(answer);
  }

  /** A record comes whole, however small its answer should be. Fails with `overloaded` when there is no room for it. */
  assertRoomFor(recordBytes: number): void {
    const { bytesMax, clock, stallMsMax } = this.#options;
    for (const [answer, takenMs] of this.#unsent) {
      if (this.#hasRoomFor(recordBytes) || clock.monotonicMs() - takenMs < stallMsMax) break;
      answer.cut();
    }
    if (this.#hasRoomFor(recordBytes)) return;
    throw new SentinelError(
      "overloaded",
      `A record has ${recordBytes} bytes, and other callers have not taken ${this.#heldBytes} bytes of their answers; ` +
        `the limit is ${bytesMax}`,
      { facts: { limit: bytesMax } },
    );
  }

  #hasRoomFor(recordBytes: number): boolean {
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

/** Of one app. */
export function answerMemory({ clock, sharedMemory }: HttpAppOptions, limits: HttpLimits): ResponseMemory {
  return new ResponseMemory({
    clock,
    bytesMax: limits.httpResponsesBytesMax,
    stallMsMax: limits.httpResponseStallMsMax,
    shared: sharedMemory ?? { leftBytes: Infinity, change: () => {} },
  });
}
