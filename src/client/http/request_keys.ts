import { encodeBase64Url } from "../../bytes/base64.ts";
import type { Random } from "../../platform/random.ts";

/** So many random bytes name a request. */
const KEY_BYTES = 16;
/** Keys that one topic's next request tells to be done, in a header. */
const DONE_KEYS_MAX = 50;

/**
 * The keys of one client. The broker keeps each for a day, and a bounded number of them: the next request names the
 * keys that are no longer needed. That is a request whose first attempt was answered: no other one can still be on its
 * way.
 */
export class RequestKeys {
  readonly #random: Random;
  readonly #done = new Map<string, string[]>();

  constructor(random: Random) {
    this.#random = random;
  }

  /** A unique key. */
  next(): string {
    const bytes = new Uint8Array(KEY_BYTES);
    this.#random.fill(bytes);
    return encodeBase64Url(bytes);
  }

  takeDone(topic: string): readonly string[] {
    const done = this.#done.get(topic) ?? [];
    this.#done.delete(topic);
    return done;
  }

  finish(topic: string, key: string): void {
    const done = this.#done.get(topic) ?? [];
    if (done.length < DONE_KEYS_MAX) this.#done.set(topic, [...done, key]);
  }
}
