import { SentinelError } from "../base/errors.ts";
import { networkOfAddress } from "../base/ip_address.ts";

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

/** Limits concurrent tasks, and serves the waiting ones round-robin by client network, so that a flood delays only its sender. */
export class FairQueue {
  /** In the order in which the networks are served. No list is empty. */
  readonly #waiting = new Map<string, Waiter[]>();
  readonly #waitingMax: number;
  readonly #what: string;
  #waitingCount = 0;
  #freePermits: number;

  /** `what` is a plural noun for error messages. */
  constructor(concurrency: number, waitingMax: number, what: string) {
    this.#freePermits = concurrency;
    this.#waitingMax = waitingMax;
    this.#what = what;
  }

  /** When the queue is full, the newest task of the network with the most tasks fails with `overloaded`. */
  async run<Result>(address: string, task: () => Promise<Result>): Promise<Result> {
    if (this.#freePermits > 0) this.#freePermits -= 1;
    else await new Promise<void>((resolve, reject) => this.#enqueue(networkOfAddress(address), { resolve, reject }));
    try {
      return await task();
    } finally {
      this.#startNext();
    }
  }

  #enqueue(network: string, waiter: Waiter): void {
    const own = this.#waiting.get(network) ?? [];
    own.push(waiter);
    this.#waiting.set(network, own);
    const limit = this.#waitingMax;
    if (this.#waitingCount < limit) return void (this.#waitingCount += 1);
    let [largest, longest] = [network, own];
    for (const [other, waiters] of this.#waiting) {
      if (waiters.length > longest.length) [largest, longest] = [other, waiters];
    }
    const detail = `The limit of ${limit} queued ${this.#what} has been reached. Retry shortly`;
    longest.pop()!.reject(new SentinelError("overloaded", detail, { details: { limit } }));
    if (longest.length === 0) this.#waiting.delete(largest);
  }

  #startNext(): void {
    const [next] = this.#waiting;
    if (next === undefined) return void (this.#freePermits += 1);
    const [network, waiters] = next;
    this.#waiting.delete(network);
    if (waiters.length > 1) this.#waiting.set(network, waiters);
    this.#waitingCount -= 1;
    waiters.shift()!.resolve();
  }
}
