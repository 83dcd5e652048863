/**
 * Limits password guessing on one node.
 *
 * Failures are counted per user name and client network. Counting per user would let anyone lock that user out, and
 * counting per network would let one client lock out all users behind the same proxy. Tokens and the administrator's
 * password have 256 random bits, so they need no throttle.
 */
import { Mutex } from "../base/async.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import { ADMIN } from "../sasl/secret_file.ts";

export class PasswordThrottle {
  readonly #clock: Clock;
  /** When each pair's failures are all forgiven, on the monotonic clock. The pair that failed least recently is first. */
  readonly #forgivenMs = new Map<string, number>();
  readonly #queues = new Map<string, { readonly mutex: Mutex; length: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Records the outcome of a password check. Returns a retriable error if the pair is throttled, in which case the
   * outcome must not be revealed. Deciding after the check means that concurrent guesses cannot exceed the limit, and
   * that concurrent valid attempts do not count against it.
   */
  record(network: string, user: string, isValid: boolean): SentinelError | null {
    if (user === ADMIN) return null;
    const { authFailuresBurstMax, authFailureIntervalMs, authFailureSourcesMax, userNameCharsMax } = LIMITS;
    const key = `${network} ${user.slice(0, userNameCharsMax + 1)}`;
    const nowMs = this.#clock.monotonicMs();
    const debtMs = Math.max(0, (this.#forgivenMs.get(key) ?? nowMs) - nowMs);
    const retryAfterMs = Math.ceil(debtMs - (authFailuresBurstMax - 1) * authFailureIntervalMs);
    if (retryAfterMs > 0) {
      const detail = "Too many failed attempts for this user from this address. Check the password, and retry in " +
        `${authFailureIntervalMs / 1_000} s`;
      return new SentinelError("overloaded", detail, { details: { retryAfterMs } });
    }
    if (isValid) return null;
    this.#forgivenMs.delete(key);
    this.#forgivenMs.set(key, nowMs + debtMs + authFailureIntervalMs);
    if (this.#forgivenMs.size > authFailureSourcesMax) this.#forgivenMs.delete(this.#forgivenMs.keys().next().value!);
    return null;
  }

  /** Runs one expensive check per network at a time, so that a flood delays other networks by at most one check. */
  async inTurn<Result>(network: string, check: () => Promise<Result>): Promise<Result> {
    const queue = this.#queues.get(network) ?? { mutex: new Mutex(), length: 0 };
    this.#queues.set(network, queue);
    queue.length += 1;
    try {
      return await queue.mutex.run(check);
    } finally {
      queue.length -= 1;
      if (queue.length === 0) this.#queues.delete(network);
    }
  }
}
