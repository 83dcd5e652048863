/**
 * The HTTP server for Bun, based on `Bun.serve`, which is twice as fast as a server on top of Bun's sockets.
 *
 * Bun's built-in behavior (measured with Bun 1.4.5):
 * - It closes a connection whose headers are incomplete after 12 s, regardless of configuration, and an idle connection
 *   after `idleTimeout`. Timeouts are in seconds and are checked every four seconds.
 * - It rejects ambiguous framing (two lengths, a length with chunked encoding, no Host) with 400, and headers above 16
 *   KiB with 431.
 * - It closes a connection that pipelines requests.
 * - It reports requests but not connections, so `connectionsMax` limits requests here.
 *
 * This file adds the size and time limits for bodies and the timeout for stalled clients. Listeners that need access to
 * their connections are served by `node/http_server.ts`.
 */
import { concatBytes } from "../../src/bytes/concat.ts";
import type { HttpListener, HttpServer, HttpServerOptions, RequestContext } from "../../src/platform/http_server.ts";
import { bodyTooLarge, bodyTooSlow } from "../node/body_limits.ts";
import { TimeoutQueue } from "../node/timeout_queue.ts";
import { formatAddress } from "../../src/base/address.ts";
import { isLoopbackHost } from "../../src/server/listener_validation.ts";
import { platformError } from "../node/errors.ts";
import { bunClock } from "./clock.ts";
import { DEFERRED_BYTES_MAX, endOfTick } from "./end_of_tick.ts";

type Handler = (request: Request, context: RequestContext) => Response | Promise<Response>;

const EMPTY = new Uint8Array(0);
/** Bun's limit on the header block. A smaller configured limit is enforced in this file. */
const BUN_HEADER_BYTES_MAX = 16 * 1024;
/** The longest timeout that Bun supports. */
const TIMEOUT_SECONDS_MAX = 255;
/** Disables Bun's body limit, which would send an empty 413 and close the connection without calling the handler. */
const BODY_BYTES_UNBOUNDED = Number.MAX_SAFE_INTEGER;

/** A response of this size fits in the kernel's socket buffer, so a client that stops reading cannot stall it. */
const UNSTALLED_BYTES_MAX = 64 * 1024;

/** A body that is too large is read and dropped if it has at most this size, for at most this long. */
const DISCARDED_BYTES_MAX = 16 * 1024 * 1024;
const DISCARD_MS_MAX = 3_000;

const HOST = /^(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._~-]+)(?::[0-9]{1,5})?$/;

/** Bun checks timeouts every four seconds and may fire one up to that early. Adding this to a timeout compensates. */
const TICK_MS = 4_000;

/** The idle timeout in the unit that Bun expects. */
const idleSeconds = ({ idleMsMax }: HttpServerOptions): number => seconds(idleMsMax + TICK_MS);

const seconds = (ms: number): number => Math.min(TIMEOUT_SECONDS_MAX, Math.max(1, Math.ceil(ms / 1000)));

/** State shared by all requests of a listener. */
interface Host {
  readonly handler: Handler;
  readonly options: HttpServerOptions;
  readonly bodyDeadlines: TimeoutQueue;
  isStopping: boolean;
}

class BunRequestContext implements RequestContext {
  readonly tls = null;
  readonly #server: Bun.Server<undefined>;
  readonly #request: Request;
  readonly #options: HttpServerOptions;
  readonly #deadlines: TimeoutQueue;
  /** The Content-Length header. Accessing `Request.body` instead would force the body through a stream. */
  readonly #declared: string | null;
  isKeptOpen = false;
  /** While part of the body is unread, the connection cannot be reused. */
  isBodyRead: boolean;

  constructor(server: Bun.Server<undefined>, request: Request, host: Host) {
    this.#server = server;
    this.#request = request;
    this.#options = host.options;
    this.#deadlines = host.bodyDeadlines;
    this.#declared = request.headers.get("content-length");
    this.isBodyRead = this.#declared === null
      ? request.headers.get("transfer-encoding") === null
      : this.#declared === "0";
  }

  get peer(): string {
    const found = this.#server.requestIP(this.#request);
    return found === null ? "" : formatAddress({ host: found.address, port: found.port });
  }

  keepOpen(): void {
    this.isKeptOpen = true;
    this.#server.timeout(this.#request, 0);
  }

  async readBody(onBytes: (count: number) => void = () => {}): Promise<Uint8Array> {
    if (this.isBodyRead) return EMPTY;
    const { bodyBytesMax, bodyMsMax, idleMsMax } = this.#options;
    if (this.#declared !== null) {
      // Bun never delivers more than the declared length.
      if (Number(this.#declared) > bodyBytesMax) throw bodyTooLarge(bodyBytesMax);
      onBytes(Number(this.#declared));
    }
    // Extend Bun's timeout, which would close the connection silently and up to a tick early. Ours reports an error.
    const mayTimeOutInBun = idleMsMax <= bodyMsMax + TICK_MS;
    if (mayTimeOutInBun) this.#server.timeout(this.#request, seconds(bodyMsMax + idleMsMax + TICK_MS));
    const reading = this.#declared === null ? this.#readChunks(onBytes) : this.#request.bytes();
    const bytes = await withBodyTimeout(reading, this.#deadlines, bodyMsMax);
    this.isBodyRead = true;
    if (mayTimeOutInBun && !this.isKeptOpen) this.#server.timeout(this.#request, idleSeconds(this.#options));
    if (bytes.length <= DEFERRED_BYTES_MAX) await endOfTick();
    return bytes;
  }

  async #readChunks(onBytes: (count: number) => void): Promise<Uint8Array> {
    const chunks: Uint8Array[] = [];
    let length = 0;
    const reader = this.#request.body!.getReader();
    try {
      while (true) {
        const { value } = await reader.read();
        if (value === undefined) return concatBytes(chunks);
        length += value.length;
        if (length > this.#options.bodyBytesMax) throw bodyTooLarge(this.#options.bodyBytesMax);
        onBytes(value.length);
        chunks.push(value);
      }
    } catch (thrown) {
      reader.cancel().catch(() => {});
      throw thrown;
    }
  }
}

/**
 * Reads and drops a body that was rejected. Bun closes the connection right after the response, and a client that
 * is still sending would get a reset instead of the error.
 */
async function discardBody(request: Request): Promise<void> {
  if (request.bodyUsed || Number(request.headers.get("content-length") ?? Infinity) > DISCARDED_BYTES_MAX) return;
  const reader = request.body!.getReader();
  const stop = (): void => void reader.cancel().catch(() => {});
  const cancel = bunClock.after(DISCARD_MS_MAX, stop);
  try {
    while (!(await reader.read()).done);
  } catch {
    // The client has disconnected.
  } finally {
    cancel();
  }
}

/** Returns the result of `work`, or fails with `timed_out` without canceling `work`. */
function withBodyTimeout(work: Promise<Uint8Array>, deadlines: TimeoutQueue, bodyMsMax: number): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const cancel = deadlines.start(() => reject(bodyTooSlow(bodyMsMax)));
    work.then((bytes) => {
      cancel();
      resolve(bytes);
    }, (thrown) => {
      cancel();
      reject(thrown);
    });
  });
}

function headBytes(request: Request): number {
  let count = request.method.length + request.url.length + 12;
  request.headers.forEach((value, name) => count += name.length + value.length + 4);
  return count;
}

/** Methods that the Fetch standard forbids in a `Request`. Bun creates the `Request` anyway. */
const FORBIDDEN_METHODS = new Set(["CONNECT", "TRACE", "TRACK"]);

/** The last Host header that passed validation. Nearly all requests to a server use the same one. */
let lastValidHost = "";

/**
 * Detects requests that Bun accepts but that two parsers could interpret differently. For example, Bun joins two Host
 * headers with a comma, and it is unknown which of them a proxy used (RFC 9112 §3.2).
 */
function isAmbiguous(request: Request): boolean {
  if (FORBIDDEN_METHODS.has(request.method)) return true;
  const host = request.headers.get("host");
  // Bun itself rejects HTTP/1.1 requests without a Host.
  if (host === null) return !URL.canParse(withHost(request.url));
  if (host === lastValidHost && host !== "") return false;
  if (!HOST.test(host) || !URL.canParse(request.url)) return true;
  lastValidHost = host;
  return false;
}

/** HTTP/1.0 requests, such as load balancer health checks, may have no Host. Bun then reports a relative URL. */
function withHost(url: string): string {
  return url.startsWith("/") ? `http://localhost${url}` : url;
}

function withAbsoluteUrl(request: Request): Request {
  if (!request.url.startsWith("/")) return request;
  const { method, headers, signal } = request;
  return new Request(withHost(request.url), { method, headers, signal });
}

/** Marks the connection to be closed after this response. */
function closing(response: Response): Response {
  response.headers.set("connection", "close");
  return response;
}

async function serveOne(request: Request, server: Bun.Server<undefined>, host: Host): Promise<Response> {
  const { handler, options } = host;
  // Connections without a request cannot be counted. Bun times them out (see the file header).
  const isOverLimit = server.pendingRequests > options.connectionsMax;
  if (host.isStopping || isOverLimit) return closing(new Response(null, { status: 503 }));
  if (isAmbiguous(request)) return closing(new Response(null, { status: 400 }));
  if (options.headerBytesMax < BUN_HEADER_BYTES_MAX && headBytes(request) > options.headerBytesMax) {
    return closing(new Response(null, { status: 431 }));
  }
  const context = new BunRequestContext(server, request, host);
  const response = await handler(withAbsoluteUrl(request), context);
  if (response.status === 413 && !context.isBodyRead) await discardBody(request);
  const guarded = context.isKeptOpen ? withStallTimeout(response, server, request, options) : response;
  return context.isBodyRead && !host.isStopping ? guarded : closing(guarded);
}

/**
 * Wraps the response to a `keepOpen` request so that Bun's timeout runs only while the client has unread data. The
 * timeout is off while the handler produces the next chunk, because an idle stream is not stalled.
 *
 * The body must be canceled when the client disconnects. Bun does that for a body that it has received, so nothing is
 * read here until Bun pulls. However, Bun drops a body whose first chunk arrives after the disconnect, so the abort
 * signal covers that case.
 */
function withStallTimeout(
  response: Response,
  server: Bun.Server<undefined>,
  request: Request,
  options: HttpServerOptions,
): Response {
  const stallSeconds = seconds(options.writeStallMsMax + TICK_MS);
  const { status, statusText, headers, body } = response;
  if (body === null) {
    server.timeout(request, idleSeconds(options));
    return response;
  }
  const reader = body.getReader();
  const cancelBody = (): void => void reader.cancel().catch(() => {});
  request.signal.addEventListener("abort", cancelBody, { once: true });
  if (request.signal.aborted) cancelBody();
  let bytes = 0;
  const stream = new ReadableStream<Uint8Array>({
    async pull(controller) {
      server.timeout(request, 0);
      const { done, value } = await reader.read();
      bytes += value?.length ?? 0;
      // The last timeout also applies to the idle connection afterward. Bun may still hold a large body at its end.
      server.timeout(request, done && bytes <= UNSTALLED_BYTES_MAX ? idleSeconds(options) : stallSeconds);
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: (reason) => reader.cancel(reason),
  }, { highWaterMark: 0 });
  return new Response(stream, { status, statusText, headers });
}

/** Groups the small requests of a `node:http` listener by tick, as `BunRequestContext.readBody` does. */
function deferringSmallBodies(handler: Handler): Handler {
  return (request, context) =>
    handler(request, {
      ...context,
      async readBody(onBytes) {
        const bytes = await context.readBody(onBytes);
        if (bytes.length > 0 && bytes.length <= DEFERRED_BYTES_MAX) await endOfTick();
        return bytes;
      },
    });
}

export const bunHttpServer: HttpServer = {
  async listen(address, handler, options): Promise<HttpListener> {
    // `Bun.serve` cannot reload a certificate, expose a request's client certificate, or count and evict connections
    // (Bun 1.4.5). Only local processes reach a loopback listener, so it keeps the faster server without the pool.
    const needsPool = options.unauthenticatedConnectionsMax !== undefined && !isLoopbackHost(address.host);
    if (options.identity !== undefined || needsPool) {
      const { createHttpServer } = await import("../node/http_server.ts");
      return await createHttpServer(bunClock).listen(address, deferringSmallBodies(handler), options);
    }
    const host = { handler, options, bodyDeadlines: new TimeoutQueue(bunClock, options.bodyMsMax), isStopping: false };
    let server: Bun.Server<undefined>;
    try {
      server = Bun.serve({
        hostname: address.host,
        port: address.port,
        development: false,
        // With `development: false` its default is true, and a second broker on the port would silently share it.
        reusePort: false,
        idleTimeout: idleSeconds(options),
        maxRequestBodySize: BODY_BYTES_UNBOUNDED,
        fetch: (request, of) => serveOne(request, of, host),
        error: () => new Response(null, { status: 500 }),
      });
    } catch (thrown) {
      throw platformError(thrown, "listen on", formatAddress(address));
    }
    return {
      address: { host: address.host, port: server.port! },
      openRequests: () => server.pendingRequests,
      close() {
        // Not awaited, because the promise resolves only after all connections have closed.
        void server.stop(false);
        return Promise.resolve();
      },
      async stop(deadlineMs) {
        // Do not call `stop(false)` first: Bun would lose track of the idle connections and leave them open.
        host.isStopping = true;
        await waitForRequests(server, deadlineMs);
        server.closeIdleConnections();
        await server.stop(true);
      },
    };
  },
};

/** Bun has no event for the end of a request. Polling is acceptable during shutdown. */
async function waitForRequests(server: Bun.Server<undefined>, deadlineMs: number): Promise<void> {
  const endMs = bunClock.monotonicMs() + deadlineMs;
  while (server.pendingRequests > 0 && bunClock.monotonicMs() < endMs) {
    await new Promise<void>((resolve) => bunClock.after(5, resolve));
  }
}
