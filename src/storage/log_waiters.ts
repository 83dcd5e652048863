import type { Offset } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";

/** What a waiter waits for: a write to the page cache, or a sync. */
export type WaitKind = "written" | "durable";

interface Waiter {
  readonly kind: WaitKind;
  readonly endOffset: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

/** The callers that are waiting for a log to be written or synced up to an offset. */
export class LogWaiters {
  #waiters: Waiter[] = [];

  wait(kind: WaitKind, endOffset: Offset): Promise<void> {
    return new Promise((resolve, reject) => this.#waiters.push({ kind, endOffset, resolve, reject }));
  }

  /** Resolves every waiter whose offset has been reached. */
  settle(reached: Readonly<Record<WaitKind, Offset>>): void {
    if (this.#waiters.length === 0) return;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) {
      if (waiter.endOffset <= reached[waiter.kind]) waiter.resolve();
      else this.#waiters.push(waiter);
    }
  }

  /** Rejects every waiter that needs a record at or above `offset`. */
  rejectFrom(offset: Offset, error: SentinelError): void {
    const rejected = this.#waiters.filter((waiter) => waiter.endOffset > offset);
    this.#waiters = this.#waiters.filter((waiter) => waiter.endOffset <= offset);
    for (const waiter of rejected) waiter.reject(error);
  }
}
