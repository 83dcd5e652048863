/** The HTTP client's transport: single requests, retries with backoff and failover, and streaming responses. */
import { encodeBase64Url } from "../../bytes/base64.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { ClientOptions } from "./client_interface.ts";
import type { RecordCodec } from "./record_codec.ts";
import { TokenSource } from "./token_source.ts";

/**
 * The functions that the client needs from its runtime. Its timers may keep the process alive, because each one belongs
 * to a call that the application is awaiting.
 */
export interface ClientPlatform {
  readonly fetch: (url: string, init: RequestInit) => Promise<Response>;
  readonly clock: Clock;
  readonly random: Random;
  /** Reports an error of background work that the application has no handler for. */
  readonly logError: (message: string, error: unknown) => void;
}

export interface HttpRequest {
  readonly method?: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly signal?: AbortSignal | undefined;
  /** The long-poll time, which is added to the request timeout. */
  readonly waitMs?: number;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array;
}

/** The broker's maximum long-poll time. It is below the 30-second timeout of most gateways. */
export const WAIT_SECONDS = 25;
const REQUEST_TIMEOUT_MS = 30_000;
const RETRY_FOR_MS = 60_000;
/** Exponential backoff as in Kafka's clients: the delay doubles with each retry, from the minimum to the maximum. */
const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 2_000;
/** Caps `Retry-After`. A longer value is probably a mistake or not intended for automatic retries. */
const RETRY_AFTER_MS_MAX = 30_000;

/** Programming errors in V8's and JavaScriptCore's words, and the restrictions of Cloudflare Workers. */
const LOCAL_ERROR =
  /illegal invocation|is not (?:a function|an object|implemented)|cannot read propert|too many subrequests|different request|global scope/i;

export class HttpTransport {
  readonly codec: RecordCodec;
  readonly platform: ClientPlatform;
  readonly keys: IdempotencyKeys;
  /** How long a call is retried. */
  readonly retryForMs: number;
  /** Null unless the `token` option is a callback. */
  readonly tokens: TokenSource | null;
  /** The base URL of each node. Requests go to the same node until it fails. */
  readonly #bases: readonly string[];
  #baseIndex = 0;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #timeoutMs: number;
  readonly #onRetry: ClientOptions["onRetry"];

  /**
   * Throws for an invalid URL or header. Uses no I/O or randomness, because Cloudflare Workers allow
   * neither outside a request.
   */
  constructor(url: string, options: ClientOptions, codec: RecordCodec, platform: ClientPlatform) {
    // The URL usually comes from an environment variable, which may be unset.
    if (typeof url !== "string" || url === "") {
      throw new ClientError("invalid_parameter", "The broker URL must be a string such as http://localhost:8080");
    }
    this.#bases = url.split(/,\s*(?=https?:)/).map((each) => {
      const { href, search, hash, protocol, username, password } = new URL(each);
      if (!/^https?:$/.test(protocol) || username + password !== "") {
        throw new ClientError(
          "invalid_parameter",
          "The broker URL must begin with http:// or https:// and have no credentials",
        );
      }
      return href.slice(0, href.length - search.length - hash.length).replace(/\/+$/, "");
    });
    const { token, headers, requestTimeoutMs, retryForMs, onRetry } = options;
    this.#headers = { ...headers, ...(typeof token === "string" ? { authorization: `Bearer ${token}` } : {}) };
    this.tokens = typeof token === "function" ? new TokenSource(token, platform.clock) : null;
    new Headers(this.#headers);
    this.#timeoutMs = requestTimeoutMs ?? REQUEST_TIMEOUT_MS;
    this.retryForMs = retryForMs ?? RETRY_FOR_MS;
    this.#onRetry = onRetry;
    this.codec = codec;
    this.keys = new IdempotencyKeys(platform.random);
    this.platform = options.fetch === undefined ? platform : { ...platform, fetch: options.fetch };
  }

  /** Sends an idempotent request with retries, and parses the response as JSON. */
  async json<Result>(request: HttpRequest): Promise<Result> {
    return await this.retry(request.signal, async () => parseJson(await this.once(request)) as Result);
  }

  /**
   * Makes one attempt. Rejects with a `ClientError` for a network error or a status of 400 or above, or with the
   * signal's reason.
   */
  async once(request: HttpRequest): Promise<HttpResponse> {
    const watch = new AbortWatcher(this.platform.clock, request.signal);
    try {
      const response = await this.#fetch(request, watch);
      const bytes = new Uint8Array(await response.arrayBuffer());
      const result = { status: response.status, headers: response.headers, bytes };
      if (result.status >= 400) throw this.#errorOf(result);
      return result;
    } catch (thrown) {
      throw watch.reasonOf(thrown);
    } finally {
      watch.end();
    }
  }

  /** Opens a streaming response. Each chunk must arrive within `idleMsMax`. The caller must close the reader. */
  async open(request: HttpRequest, idleMsMax: number): Promise<ChunkReader> {
    const watch = new AbortWatcher(this.platform.clock, request.signal);
    try {
      const response = await this.#fetch(request, watch);
      if (response.status >= 400) {
        const bytes = new Uint8Array(await response.arrayBuffer());
        throw this.#errorOf({ status: response.status, headers: response.headers, bytes });
      }
      if (response.body === null) {
        throw new ClientError("unexpected_response", `The stream ${request.path} has no body`);
      }
      return new ChunkReader(response.body.getReader(), watch, idleMsMax);
    } catch (thrown) {
      watch.end();
      throw watch.reasonOf(thrown);
    }
  }

  /** Runs `attempt` until it succeeds, fails with a non-transient error, or `forMs` has elapsed. */
  async retry<Result>(
    signal: AbortSignal | undefined,
    attempt: (number: number) => Promise<Result>,
    forMs = this.retryForMs,
  ): Promise<Result> {
    const { clock, random } = this.platform;
    const startMs = clock.monotonicMs();
    for (let number = 0;; number++) {
      signal?.throwIfAborted();
      const baseIndex = this.#baseIndex;
      try {
        return await attempt(number);
      } catch (thrown) {
        if (!(thrown instanceof ClientError) || !thrown.isTransient) throw thrown;
        // Fail over to the next node, but only once for concurrent calls, and not after a 429, to avoid bypassing a
        // quota.
        if (baseIndex === this.#baseIndex && thrown.status !== 429) {
          this.#baseIndex = (baseIndex + 1) % this.#bases.length;
        }
        // Add jitter so that clients that failed together do not retry together.
        const backoffMs = Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** number) * (0.5 + random.uint32() / 2 ** 33);
        const delayMs = Math.max(thrown.retryAfterMs, backoffMs);
        if (clock.monotonicMs() + delayMs - startMs > forMs) throw thrown;
        this.#onRetry?.(thrown, delayMs);
        await pause(clock, delayMs, signal);
      }
    }
  }

  /** Sends the request. With a token callback, a 401 is retried once with a new token. */
  async #fetch(request: HttpRequest, watch: AbortWatcher): Promise<Response> {
    if (this.tokens === null) return await this.#send(request, watch);
    for (let isRetry = false;; isRetry = true) {
      request.signal?.throwIfAborted();
      watch.restart(this.#timeoutMs);
      const token = await this.tokens.get(watch.signal);
      const headers = { ...request.headers, authorization: `Bearer ${token}` };
      const response = await this.#send({ ...request, headers }, watch);
      if (response.status !== 401) return response;
      this.tokens.invalidate(token);
      if (isRetry) return response;
      await response.arrayBuffer();
    }
  }

  async #send(request: HttpRequest, watch: AbortWatcher): Promise<Response> {
    request.signal?.throwIfAborted();
    watch.restart(this.#timeoutMs + (request.waitMs ?? 0));
    const { method = "GET", path, headers, body } = request;
    // Browsers and workerd throw "Illegal invocation" if `fetch` is called as a method of another object.
    const { fetch: send } = this.platform;
    const init = {
      method,
      // Next.js 13 and 14 cache every other response, whatever its headers say.
      cache: "no-store" as const,
      headers: { ...this.#headers, ...headers },
      signal: watch.signal,
      ...(body === undefined ? {} : { body }),
    };
    try {
      return await send(this.#bases[this.#baseIndex] + path, init);
    } catch (thrown) {
      // Throws if a header value is invalid. Checking only after a failure keeps it off the fast path.
      checkHeaders(init.headers);
      throw thrown;
    }
  }

  /** Converts an error response. The body may be a gateway's error page instead of a problem document. */
  #errorOf({ status, headers, bytes }: HttpResponse): ClientError {
    const retryAfterMs = this.#retryAfterMs(headers.get("retry-after"));
    try {
      const isCbor = headers.get("content-type")?.includes("cbor") === true;
      const problem = (isCbor ? this.codec.decode(bytes) : parse(bytes)) as Record<string, unknown>;
      if (typeof problem?.["code"] === "string") return errorOfProblem(problem, status, retryAfterMs);
    } catch {
      // Not a problem document: fall through to the generic error.
    }
    const code = status >= 500 || status === 429 || status === 408 ? "unexpected_response" : "invalid_request";
    return new ClientError(code, `HTTP ${status} response is not a broker error. Check the URL and any proxy`, {
      status,
      retryAfterMs,
    });
  }

  /** Parses `Retry-After`, which is a number of seconds or a date (RFC 9110 §10.2.3). */
  #retryAfterMs(text: string | null): number {
    if (text === null) return 0;
    const ms = /^\d+$/.test(text) ? Number(text) * 1_000 : Date.parse(text) - this.platform.clock.nowMs();
    return ms > 0 ? Math.min(ms, RETRY_AFTER_MS_MAX) : 0;
  }
}

/** Reads a streaming response chunk by chunk. */
export class ChunkReader {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #watch: AbortWatcher;
  readonly #idleMsMax: number;

  constructor(reader: ReadableStreamDefaultReader<Uint8Array>, watch: AbortWatcher, idleMsMax: number) {
    this.#reader = reader;
    this.#watch = watch;
    this.#idleMsMax = idleMsMax;
  }

  /** Returns the next chunk, or null at the end of the response. */
  async next(): Promise<Uint8Array | null> {
    this.#watch.restart(this.#idleMsMax);
    try {
      const { value } = await this.#reader.read();
      this.#watch.pause();
      return value ?? null;
    } catch (thrown) {
      throw this.#watch.reasonOf(thrown);
    }
  }

  close(): void {
    this.#reader.cancel().catch(() => {});
    this.#watch.abort();
  }
}

/**
 * Aborts a fetch on timeout or when the caller's signal aborts, and remembers which. `end` removes its timer and
 * listener.
 */
class AbortWatcher {
  readonly #clock: Clock;
  readonly #caller: AbortSignal | undefined;
  readonly #stop = new AbortController();
  readonly #onAbort = (): void => this.#stop.abort(this.#caller!.reason);
  #cancelTimer: Cancel = () => {};
  #timeoutError: ClientError | null = null;

  constructor(clock: Clock, caller: AbortSignal | undefined) {
    this.#clock = clock;
    this.#caller = caller;
    caller?.addEventListener("abort", this.#onAbort, { once: true });
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  restart(ms: number): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#clock.after(ms, () => {
      this.#timeoutError = new ClientError("timed_out", `Request timed out after ${ms} ms`);
      this.#stop.abort(this.#timeoutError);
    });
  }

  pause(): void {
    this.#cancelTimer();
  }

  /** Aborts the fetch and cleans up. */
  abort(): void {
    this.end();
    this.#stop.abort();
  }

  end(): void {
    this.#cancelTimer();
    this.#caller?.removeEventListener("abort", this.#onAbort);
  }

  /** Maps a failure of the fetch to the error that the caller should see. */
  reasonOf(thrown: unknown): unknown {
    if (this.#caller?.aborted === true) return this.#caller.reason;
    if (this.#timeoutError !== null) return this.#timeoutError;
    if (thrown instanceof ClientError || isLocalError(thrown)) return thrown;
    const detail = thrown instanceof Error ? thrown.message : String(thrown);
    return new ClientError("unreachable", `Cannot reach the broker: ${detail}`, { cause: thrown });
  }
}

/**
 * Whether `fetch` failed for a reason that no retry can fix. Runtimes report network failures as a TypeError or a plain
 * Error with messages of their own, so anything that is not recognized here counts as a network failure.
 */
function isLocalError(thrown: unknown): boolean {
  const error = Object(thrown);
  // Next.js throws errors with a `digest` from `fetch` to switch a page to dynamic rendering, and must get them back.
  return "digest" in error || /^(?:Reference|Syntax|Range)Error$/.test(error.name) || LOCAL_ERROR.test(error.message);
}

function checkHeaders(headers: Readonly<Record<string, string>>): void {
  const name = Object.keys(headers).find((each) => /[^\t -~\x80-\xff]/.test(headers[each]!));
  if (name === undefined) return;
  throw new ClientError("invalid_parameter", `The ${name} header has a character that HTTP does not allow. Use ASCII`);
}

/** Waits for `ms`. Rejects with the signal's reason if it aborts first. */
export function pause(clock: Clock, ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      cancel();
      reject(signal!.reason);
    };
    const cancel = clock.after(ms, () => {
      signal?.removeEventListener("abort", onAbort);
      resolve();
    });
    signal?.addEventListener("abort", onAbort, { once: true });
    if (signal?.aborted === true) onAbort();
  });
}

/** Parses a JSON response. Failure is transient, because a truncated response can still have a success status. */
export function parseJson({ status, bytes }: HttpResponse): unknown {
  try {
    return parse(bytes);
  } catch (cause) {
    throw new ClientError("unexpected_response", `HTTP ${status} response is not valid JSON (${bytes.length} bytes)`, {
      cause,
    });
  }
}

/** Runs a record decoder, and reports its failure as a transient error like `parseJson`. */
export function decoded<Value>(decode: () => Value): Value {
  try {
    return decode();
  } catch (cause) {
    throw new ClientError("unexpected_response", "Cannot decode the records in the response", { cause });
  }
}

function parse(bytes: Uint8Array): unknown {
  return JSON.parse(new TextDecoder().decode(bytes));
}

export function jsonRequest(method: string, path: string, body: object, signal: AbortSignal | undefined): HttpRequest {
  const headers = { "content-type": "application/json" };
  return { method, path, headers, body: new TextEncoder().encode(JSON.stringify(body)), signal };
}

/** Appends the defined query parameters to `path`. */
export function pathWith(path: string, query: Readonly<Record<string, string | number | undefined>>): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== undefined);
  if (pairs.length === 0) return path;
  return `${path}?${pairs.map(([name, value]) => `${name}=${encodeURIComponent(value!)}`).join("&")}`;
}

/** The URL path of a topic. Validates the name, so that a name such as `..` cannot address another resource. */
export function topicPath(topic: string): string {
  if (!/^(?!\.{1,2}$)[a-zA-Z0-9._-]{1,249}$/.test(topic)) {
    throw new ClientError("invalid_topic", `Topic name ${JSON.stringify(topic)} does not match [a-zA-Z0-9._-]{1,249}`);
  }
  return `/v1/topics/${topic}`;
}

/** The number of random bytes in a generated idempotency key. */
const KEY_BYTES = 16;

/** Generates the idempotency keys that protect the retries of one request. */
class IdempotencyKeys {
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Returns a new random key. */
  next(): string {
    const bytes = new Uint8Array(KEY_BYTES);
    this.#random.fill(bytes);
    return encodeBase64Url(bytes);
  }
}
