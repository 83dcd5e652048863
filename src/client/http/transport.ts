/** One request and its answer; the same again while the broker is busy or away; a long answer piece by piece. */
import { encodeBase64Url } from "../../bytes/base64.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import { ClientError, errorOfProblem } from "./client_error.ts";
import type { ClientOptions } from "./client_interface.ts";
import type { RecordCodec } from "./record_codec.ts";

/**
 * The functions that the client needs from its runtime. A timer here belongs to a call that somebody waits for: it may
 * keep a process alive.
 */
export interface ClientPlatform {
  readonly fetch: (url: string, init: RequestInit) => Promise<Response>;
  readonly clock: Clock;
  readonly random: Random;
}

export interface HttpRequest {
  readonly method?: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly signal?: AbortSignal | undefined;
  /** How long the broker may wait before it answers, on top of the usual time. */
  readonly waitMs?: number;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array;
}

/** The broker's longest long poll, below the 30 s at which most gateways cut. */
export const WAIT_SECONDS = 25;
const REQUEST_TIMEOUT_MS = 30_000;
const RETRY_FOR_MS = 60_000;
/** The first pause is up to so long, each next one up to twice the last one, as in Kafka's clients. */
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 2_000;
/** A longer `Retry-After` is a mistake, or meant for people. */
const RETRY_AFTER_MS_MAX = 30_000;

export class HttpTransport {
  readonly codec: RecordCodec;
  readonly world: ClientPlatform;
  readonly keys: IdempotencyKeys;
  /** How long a call is tried again. */
  readonly retryForMs: number;
  /** One for each node. Requests go to the same one until it fails. */
  readonly #bases: readonly string[];
  #baseIndex = 0;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #timeoutMs: number;
  readonly #onRetry: ClientOptions["onRetry"];

  /** Does no I/O and draws no chance: Workers allow neither outside of a request. Throws a TypeError for a bad URL or header. */
  constructor(url: string, options: ClientOptions, codec: RecordCodec, world: ClientPlatform) {
    this.#bases = url.split(/,\s*(?=https?:)/).map((each) => {
      const { href, search, hash } = new URL(each);
      return href.slice(0, href.length - search.length - hash.length).replace(/\/+$/, "");
    });
    const { token, headers, requestTimeoutMs, retryForMs, onRetry } = options;
    this.#headers = { ...headers, ...(token === undefined ? {} : { authorization: `Bearer ${token}` }) };
    new Headers(this.#headers);
    this.#timeoutMs = requestTimeoutMs ?? REQUEST_TIMEOUT_MS;
    this.retryForMs = retryForMs ?? RETRY_FOR_MS;
    this.#onRetry = onRetry;
    this.codec = codec;
    this.keys = new IdempotencyKeys(world.random);
    this.world = options.fetch === undefined ? world : { ...world, fetch: options.fetch };
  }

  /** The answer of a request that may be sent again, decoded from JSON. */
  async json<Answer>(request: HttpRequest): Promise<Answer> {
    return await this.retry(request.signal, async () => parseJson(await this.once(request)) as Answer);
  }

  /** One attempt. Fails with a `ClientError` for a status of 400 and up, and with the signal's reason. */
  async once(request: HttpRequest): Promise<HttpResponse> {
    const watch = new Watch(this.world.clock, request.signal);
    try {
      const response = await this.#fetch(request, watch);
      const bytes = new Uint8Array(await response.arrayBuffer());
      const answer = { status: response.status, headers: response.headers, bytes };
      if (answer.status >= 400) throw this.#refusal(answer);
      return answer;
    } catch (thrown) {
      throw watch.reasonOf(thrown);
    } finally {
      watch.end();
    }
  }

  /** Opens a long answer. Each piece must come within `silentMsMax`; `close` must be called. */
  async open(request: HttpRequest, silentMsMax: number): Promise<ChunkReader> {
    const watch = new Watch(this.world.clock, request.signal);
    try {
      const response = await this.#fetch(request, watch);
      if (response.status >= 400) {
        const bytes = new Uint8Array(await response.arrayBuffer());
        throw this.#refusal({ status: response.status, headers: response.headers, bytes });
      }
      if (response.body === null) throw new ClientError("unexpected_answer", `The stream ${request.path} has no body`);
      return new ChunkReader(response.body.getReader(), watch, silentMsMax);
    } catch (thrown) {
      watch.end();
      throw watch.reasonOf(thrown);
    }
  }

  /** Runs `attempt` until it succeeds, is refused, or `forMs` are over. */
  async retry<Result>(
    signal: AbortSignal | undefined,
    attempt: (number: number) => Promise<Result>,
    forMs = this.retryForMs,
  ): Promise<Result> {
    const { clock, random } = this.world;
    const startMs = clock.monotonicMs();
    for (let number = 0;; number++) {
      signal?.throwIfAborted();
      const baseIndex = this.#baseIndex;
      try {
        return await attempt(number);
      } catch (thrown) {
        if (!(thrown instanceof ClientError) || !thrown.isPassing) throw thrown;
        // Calls that fail together move on by one node. A quota is not to be had anew elsewhere.
        if (baseIndex === this.#baseIndex && thrown.status !== 429) {
          this.#baseIndex = (baseIndex + 1) % this.#bases.length;
        }
        // Clients that were refused together must not come back together.
        const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_MS_MIN * 2 ** number) * (0.5 + random.uint32() / 2 ** 33);
        const delayMs = Math.max(thrown.retryAfterMs, pauseMs);
        if (clock.monotonicMs() + delayMs - startMs > forMs) throw thrown;
        this.#onRetry?.(thrown, delayMs);
        await pause(clock, delayMs, signal);
      }
    }
  }

  async #fetch(request: HttpRequest, watch: Watch): Promise<Response> {
    request.signal?.throwIfAborted();
    watch.restart(this.#timeoutMs + (request.waitMs ?? 0));
    const { method = "GET", path, headers, body } = request;
    return await this.world.fetch(this.#bases[this.#baseIndex] + path, {
      method,
      headers: { ...this.#headers, ...headers },
      signal: watch.signal,
      ...(body === undefined ? {} : { body }),
    });
  }

  /** The problem in an answer; a gateway's page is none. */
  #refusal({ status, headers, bytes }: HttpResponse): ClientError {
    const retryAfterMs = this.#retryAfterMs(headers.get("retry-after"));
    try {
      const isCbor = headers.get("content-type")?.includes("cbor") === true;
      const problem = (isCbor ? this.codec.decode(bytes) : parse(bytes)) as Record<string, unknown>;
      if (typeof problem?.["code"] === "string") return errorOfProblem(problem, status, retryAfterMs);
    } catch {
      // Told below.
    }
    const code = status >= 500 || status === 429 || status === 408 ? "unexpected_answer" : "invalid_request";
    return new ClientError(code, `The answer is ${status}, without a problem of the broker`, { status, retryAfterMs });
  }

  /** Seconds, or a date (RFC 9110 §10.2.3). */
  #retryAfterMs(text: string | null): number {
    if (text === null) return 0;
    const ms = /^\d+$/.test(text) ? Number(text) * 1_000 : Date.parse(text) - this.world.clock.nowMs();
    return ms > 0 ? Math.min(ms, RETRY_AFTER_MS_MAX) : 0;
  }
}

/** The pieces of a long answer. */
export class ChunkReader {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #watch: Watch;
  readonly #silentMsMax: number;

  constructor(reader: ReadableStreamDefaultReader<Uint8Array>, watch: Watch, silentMsMax: number) {
    this.#reader = reader;
    this.#watch = watch;
    this.#silentMsMax = silentMsMax;
  }

  /** The next piece; null when the answer is over. */
  async next(): Promise<Uint8Array | null> {
    this.#watch.restart(this.#silentMsMax);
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

/** Ends a fetch when its caller gives up or its time is over, and tells which it was. Leaves no timer and no listener. */
class Watch {
  readonly #clock: Clock;
  readonly #caller: AbortSignal | undefined;
  readonly #stop = new AbortController();
  readonly #onAbort = (): void => this.#stop.abort(this.#caller!.reason);
  #cancelTimer: Cancel = () => {};
  #timeOut: ClientError | null = null;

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
      this.#timeOut = new ClientError("timed_out", `There was no answer within ${ms} ms`);
      this.#stop.abort(this.#timeOut);
    });
  }

  pause(): void {
    this.#cancelTimer();
  }

  /** Ends the fetch and the watch. */
  abort(): void {
    this.end();
    this.#stop.abort();
  }

  end(): void {
    this.#cancelTimer();
    this.#caller?.removeEventListener("abort", this.#onAbort);
  }

  /** What a failure of the fetch means. */
  reasonOf(thrown: unknown): unknown {
    if (this.#caller?.aborted === true) return this.#caller.reason;
    if (this.#timeOut !== null) return this.#timeOut;
    if (thrown instanceof ClientError) return thrown;
    const detail = thrown instanceof Error ? thrown.message : String(thrown);
    return new ClientError("unreachable", `The broker cannot be reached: ${detail}`, { cause: thrown });
  }
}

/** Fails with the signal's reason when that comes first. */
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

/** An answer that was cut off may still look like one. */
export function parseJson({ status, bytes }: HttpResponse): unknown {
  try {
    return parse(bytes);
  } catch (cause) {
    throw new ClientError("unexpected_answer", `The answer ${status} has ${bytes.length} bytes that are no JSON`, {
      cause,
    });
  }
}

/** The same for records in any form. */
export function decoded<Value>(decode: () => Value): Value {
  try {
    return decode();
  } catch (cause) {
    throw new ClientError("unexpected_answer", "The answer has no records that can be read", { cause });
  }
}

function parse(bytes: Uint8Array): unknown {
  return JSON.parse(new TextDecoder().decode(bytes));
}

/** A path with the parameters that have a value. */
export function pathWith(path: string, query: Readonly<Record<string, string | number | undefined>>): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== undefined);
  if (pairs.length === 0) return path;
  return `${path}?${pairs.map(([name, value]) => `${name}=${encodeURIComponent(value!)}`).join("&")}`;
}

/** The topic's resource. A name that URLs would swallow is sent to nowhere else. */
export function topicPath(topic: string): string {
  if (!/^(?!\.{1,2}$)[a-zA-Z0-9._-]{1,249}$/.test(topic)) {
    throw new ClientError("invalid_topic", `Topic name ${JSON.stringify(topic)} does not match [a-zA-Z0-9._-]{1,249}`);
  }
  return `/v1/topics/${topic}`;
}

/** So many random bytes name a request. */
const KEY_BYTES = 16;
/** Keys that one topic's next request tells to be done, in a header. */
const DONE_KEYS_MAX = 50;

/**
 * The keys of one client. The broker keeps each for a day, and a bounded number of them: the next request names the
 * keys that are no longer needed. That is a request whose first attempt was answered: no other one can still be on its
 * way.
 */
class IdempotencyKeys {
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
