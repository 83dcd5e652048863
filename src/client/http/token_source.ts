/** Obtains bearer tokens from the application's `token` callback, and caches them. */
import { decodeBase64Url } from "../../bytes/base64.ts";
import type { Clock } from "../../platform/clock.ts";
import { ClientError } from "./client_error.ts";

/** The part of a JWT's lifetime for which it is reused. The rest allows for requests in flight. */
const REUSE_FRACTION = 0.8;

/**
 * Caches the token and never the promise, because a Cloudflare Worker cannot await a promise that another request
 * created. Concurrent calls may therefore each run the callback.
 */
export class TokenSource {
  readonly #callback: () => string | Promise<string>;
  readonly #clock: Clock;
  #token: string | null = null;
  /** On the wall clock, because the monotonic clock stops while a device sleeps. */
  #renewAtMs = 0;

  constructor(callback: () => string | Promise<string>, clock: Clock) {
    this.#callback = callback;
    this.#clock = clock;
  }

  /** Returns the cached token or a new one. Rejects with a `ClientError`, or with the signal's reason. */
  async get(signal: AbortSignal): Promise<string> {
    const nowMs = this.#clock.nowMs();
    if (this.#token !== null && nowMs < this.#renewAtMs) return this.#token;
    const token: unknown = await new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason), { once: true });
      Promise.resolve().then(this.#callback).then(resolve, (cause: unknown) => {
        // The callback usually makes a network request, so its failure is retried like one.
        const detail = cause instanceof Error ? cause.message : String(cause);
        reject(new ClientError("unreachable", `The token callback failed: ${detail}`, { cause }));
      });
    });
    if (typeof token !== "string" || !/^[!-~]+$/.test(token)) {
      throw new ClientError("unauthenticated", "The token callback must return a string of visible ASCII characters");
    }
    this.#token = token;
    this.#renewAtMs = nowMs + REUSE_FRACTION * lifetimeMsOf(token, nowMs);
    return token;
  }

  /** Drops a token that the broker rejected, unless another call has already replaced it. */
  invalidate(token: string): void {
    if (this.#token === token) this.#token = null;
  }
}

/** Prefers `exp - iat`, which does not depend on this device's clock. Any other token lasts until it is rejected. */
function lifetimeMsOf(token: string, nowMs: number): number {
  try {
    const { exp, iat } = JSON.parse(new TextDecoder().decode(decodeBase64Url(token.split(".")[1]!)!));
    return typeof exp === "number" ? 1_000 * exp - (typeof iat === "number" ? 1_000 * iat : nowMs) : Infinity;
  } catch {
    return Infinity;
  }
}
