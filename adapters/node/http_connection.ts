/** One HTTP connection. It serves requests sequentially and enforces their timeouts and size limits. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { SentinelError } from "../../src/base/errors.ts";
import type { ConnectionShares, ConnectionSlot } from "../../src/base/connection_shares.ts";
import type { Cancel, Clock } from "../../src/platform/clock.ts";
import type { TimeoutQueue } from "./timeout_queue.ts";
import type { HttpServerOptions, RequestContext } from "../../src/platform/http_server.ts";
import type { TlsPeer } from "../../src/platform/tls.ts";
import { formatAddress } from "../../src/base/address.ts";
import { writeResponse } from "./http_response.ts";
import { readBody, readHead, type RequestHead } from "./http_request.ts";

export type Handler = (request: Request, context: RequestContext) => Response | Promise<Response>;

/**
 * After a rejection, input is read and discarded for this long, because a reset could make the client lose the
 * response.
 */
const LINGER_MS = 1_000;
const LINGER_BYTES_MAX = 8 * 1024 * 1024;

/** A final chunk up to this size is copied, so that it is sent together with the headers. */
const JOINED_BYTES_MAX = 16 * 1024;

/** A large response over TLS is written in pieces of this size, each with its own stall timeout. */
const ENCRYPTED_PIECE_BYTES = 256 * 1024;

/** State shared by all connections of a server. */
export interface ConnectionHost {
  readonly clock: Clock;
  readonly bodyDeadlines: TimeoutQueue;
  /** Timeouts for the headers of a connection's first request, and of each later request. */
  readonly headDeadlines: TimeoutQueue;
  readonly idleDeadlines: TimeoutQueue;
  /** Null if clients need no credentials. */
  readonly shares: ConnectionShares | null;
  readonly handler: Handler;
  readonly options: HttpServerOptions;
  isStopping(): boolean;
  onRequest(): void;
  onRequestEnd(): void;
}

interface Exchange {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
}

export class HttpConnection {
  readonly #socket: Socket;
  readonly #host: ConnectionHost;
  readonly #peer: string;
  readonly #tls: TlsPeer | null;
  readonly #slot: ConnectionSlot | undefined;
  /** Pipelined requests waiting for the in-flight request to complete. */
  readonly #waiting: Exchange[] = [];
  #inFlight: Exchange | null = null;
  #isKeptOpen = false;
  #abort: AbortController | null = null;
  #stream: ReadableStreamDefaultReader<Uint8Array> | null = null;
  #onAbort: () => void = () => {};
  #cancelHeadTimeout: () => void = () => {};

  constructor(socket: Socket, tls: TlsPeer | null, host: ConnectionHost) {
    this.#socket = socket;
    this.#tls = tls;
    this.#host = host;
    this.#peer = formatAddress({ host: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 });
    this.#slot = host.shares?.add(this.#peer, () => socket.destroy());
    socket.on("error", () => {});
    socket.once("close", () => this.#onClose());
    if (tls === null) return;
    socket.setTimeout(host.options.idleMsMax, () => socket.destroy());
    this.#startHeadTimeout(host.headDeadlines);
  }

  /**
   * Bun's `node:http` applies no timeouts to connections that it did not accept itself, which includes TLS connections.
   */
  #startHeadTimeout(deadlines: TimeoutQueue): void {
    if (this.#tls !== null && !this.#socket.destroyed) {
      this.#cancelHeadTimeout = deadlines.start(() => this.#socket.destroy());
    }
  }

  /** Serves a request once all earlier requests have completed. */
  enqueue(incoming: IncomingMessage, outgoing: ServerResponse): void {
    this.#cancelHeadTimeout();
    if (this.#inFlight === null) return void this.#serve({ incoming, outgoing });
    // Otherwise Node would keep reading and dispatching pipelined requests without limit.
    this.#waiting.push({ incoming, outgoing });
    this.#socket.pause();
  }

  closeIfIdle(): void {
    if (this.#inFlight === null) this.#socket.destroy();
  }

  /**
   * Whether an error response to unparsable input may be sent, which must not precede or interrupt another response.
   */
  canReject(): boolean {
    if (!this.#socket.writable) return false;
    return this.#inFlight === null || (!this.#inFlight.incoming.complete && !this.#inFlight.outgoing.headersSent);
  }

  async #serve(first: Exchange): Promise<void> {
    let next: Exchange | undefined = first;
    while (next !== undefined && !this.#socket.destroyed) {
      this.#inFlight = next;
      this.#host.onRequest();
      try {
        await this.#serveOne(next);
      } catch {
        // The client disconnected or stalled, or the response failed after its headers. No error can be sent.
        this.#socket.destroy();
      } finally {
        this.#inFlight = null;
        this.#abort = null;
        this.#stream = null;
        this.#host.onRequestEnd();
      }
      next = this.#waiting.shift();
      if (next !== undefined && this.#waiting.length === 0) this.#socket.resume();
    }
    this.#startHeadTimeout(this.#host.idleDeadlines);
  }

  async #serveOne({ incoming, outgoing }: Exchange): Promise<void> {
    const { handler, options } = this.#host;
    this.#isKeptOpen = false;
    const head = readHead(incoming, options.headerBytesMax, this.#tls === null ? "http" : "https");
    let response: Response;
    if (typeof head === "number") {
      response = new Response(null, { status: head });
    } else {
      response = await this.#handle(incoming, head, handler);
    }
    if (this.#socket.destroyed) {
      // The close event has already fired, so cancel the body here.
      await response.body?.cancel();
      throw disconnected();
    }
    const closes = !incoming.complete || typeof head === "number" || this.#host.isStopping();
    if (this.#isKeptOpen) this.#socket.setTimeout(options.writeStallMsMax);
    let last = await writeResponse(response, outgoing, {
      closes,
      isKeptOpen: this.#isKeptOpen,
      onStream: (reader) => {
        this.#stream = reader;
        if (this.#isKeptOpen) this.#socket.setTimeout(0);
      },
      drained: () => this.#drained(outgoing),
    });
    if (!incoming.complete) {
      if (last !== null) outgoing.write(last);
      last = null;
      await this.#linger(incoming);
    }
    while (this.#tls !== null && last !== null && last.length > ENCRYPTED_PIECE_BYTES) {
      const canWriteMore = outgoing.write(last.subarray(0, ENCRYPTED_PIECE_BYTES));
      last = last.subarray(ENCRYPTED_PIECE_BYTES);
      if (!canWriteMore) await this.#drained(outgoing);
    }
    if (this.#isKeptOpen) this.#socket.setTimeout(options.writeStallMsMax);
    const cancelStallTimeout = this.#startStallTimeout();
    await new Promise<void>((resolve, reject) => {
      if (this.#socket.destroyed) return reject(disconnected());
      this.#onAbort = () => reject(disconnected());
      if (last === null) outgoing.end(resolve);
      // With TLS, write bytes: Deno would encrypt the string's UTF-8 encoding instead of its Latin-1 bytes.
      else if (last.length > JOINED_BYTES_MAX || this.#tls !== null) outgoing.end(last, resolve);
      // A string is joined with the headers. Bytes would need a vectored write, which costs a fifth of Deno's time.
      else outgoing.end(Buffer.from(last.buffer, last.byteOffset, last.length).toString("latin1"), "latin1", resolve);
    });
    cancelStallTimeout();
    // Bun's `node:http` would otherwise keep the stall timeout while the connection is idle.
    if (this.#isKeptOpen) this.#socket.setTimeout(options.idleMsMax);
  }

  /** Times out a TLS client that stops reading, which the socket's own timeout does not detect. */
  #startStallTimeout(): Cancel {
    const { clock, options: { writeStallMsMax } } = this.#host;
    return this.#tls === null ? () => {} : clock.after(writeStallMsMax, () => this.#socket.destroy());
  }

  async #handle(
    incoming: IncomingMessage,
    head: RequestHead,
    handler: Handler,
  ): Promise<Response> {
    const { bodyDeadlines: deadlines, options: { bodyBytesMax, bodyMsMax } } = this.#host;
    let request: Request;
    try {
      request = new Request(head.url, { method: incoming.method!, headers: head.headers });
    } catch {
      // The parser accepted something that `Request` rejects.
      return new Response(null, { status: 400 });
    }
    // Create the signal lazily. Most handlers never use it, and it costs as much as parsing the request.
    Object.defineProperty(request, "signal", { get: () => (this.#abort ??= new AbortController()).signal });
    try {
      return await handler(request, {
        peer: this.#peer,
        tls: this.#tls,
        keepOpen: () => this.#keepOpen(),
        onAuthenticated: (owner) => this.#slot?.onAuthenticated(owner),
        readBody: (onBytes) => readBody(incoming, { deadlines, bodyBytesMax, bodyMsMax }, onBytes),
      });
    } catch {
      return new Response(null, { status: 500 });
    }
  }

  #keepOpen(): void {
    this.#isKeptOpen = true;
    this.#socket.setTimeout(0);
  }

  /** Waits for the socket to drain, with a timeout so that a stalled client cannot hold memory indefinitely. */
  async #drained(outgoing: ServerResponse): Promise<void> {
    if (this.#isKeptOpen) this.#socket.setTimeout(this.#host.options.writeStallMsMax);
    const cancelStallTimeout = this.#startStallTimeout();
    await new Promise<void>((resolve, reject) => {
      if (this.#socket.destroyed) return reject(disconnected());
      this.#onAbort = () => reject(disconnected());
      outgoing.once("drain", resolve);
    });
    cancelStallTimeout();
    this.#onAbort = () => {};
    if (this.#isKeptOpen) this.#socket.setTimeout(0);
  }

  /** Aborts the work for this connection. */
  #onClose(): void {
    const reason = disconnected();
    this.#slot?.onClosed();
    this.#cancelHeadTimeout();
    this.#abort?.abort(reason);
    this.#stream?.cancel(reason).catch(() => {});
    this.#onAbort();
  }

  /** Briefly discards remaining input before the connection is closed. */
  #linger(incoming: IncomingMessage): Promise<void> {
    return new Promise((resolve) => {
      let leftBytes = LINGER_BYTES_MAX;
      const done = (): void => {
        cancel();
        resolve();
      };
      const cancel = this.#host.clock.after(LINGER_MS, resolve);
      incoming.removeAllListeners("readable");
      incoming.on("data", (piece: Uint8Array) => {
        leftBytes -= piece.length;
        if (leftBytes < 0) done();
      });
      incoming.on("end", done);
      incoming.on("close", done);
      incoming.resume();
    });
  }
}

const disconnected = (): SentinelError => new SentinelError("shutting_down", "The client disconnected");

const PARSE_ERROR_STATUSES: Readonly<Record<string, readonly [status: number, title: string]>> = {
  HPE_HEADER_OVERFLOW: [431, "Request Header Fields Too Large"],
  HPE_CHUNK_EXTENSIONS_OVERFLOW: [413, "Content Too Large"],
  ERR_HTTP_REQUEST_TIMEOUT: [408, "Request Timeout"],
};

/** Sends an error response to input that could not be parsed as a request, and closes the connection. */
export function rejectConnection(socket: Socket, code: string | undefined): void {
  const [status, title] = PARSE_ERROR_STATUSES[code ?? ""] ?? [400, "Bad Request"];
  const body = JSON.stringify({ type: "about:blank", title, status });
  socket.end(
    `HTTP/1.1 ${status} ${title}\r\ncontent-type: application/problem+json\r\ncontent-length: ${body.length}\r\n` +
      `connection: close\r\n\r\n${body}`,
  );
  // Discard any further input.
  socket.resume();
  const timer = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once("close", () => clearTimeout(timer));
}
