import type { SentinelError } from "../base/errors.ts";

interface Wait {
  readonly isAnswered: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

/** Who waits at a leader for a majority's word: that it still leads, or that a trim is durable. */
export class MajorityWaits {
  readonly #waits: Wait[] = [];

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /** Resolves at the first `settle` that finds it answered, and all that came before it. */
  until(isAnswered: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => this.#waits.push({ isAnswered, resolve, reject }));
  }

  settle(): void {
    while (this.#waits[0]?.isAnswered()) this.#waits.shift()!.resolve();
  }

  fail(error: SentinelError): void {
    for (const { reject } of this.#waits.splice(0)) reject(error);
  }
}
