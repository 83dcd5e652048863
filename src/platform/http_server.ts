import type { Owner } from "../base/fair_share.ts";
import type { Address, Listener } from "./network.ts";
import type { ServerIdentity, TlsPeer } from "./tls.ts";

/** Per-request information and operations that `Request` does not provide. */
export interface RequestContext {
  /** `host:port` of the client. */
  readonly peer: string;
  /** Null if the connection does not use TLS. */
  readonly tls: TlsPeer | null;
  /** Marks the request as a long poll or stream, which may stay open longer than an ordinary request. */
  keepOpen(): void;
  /** Moves the connection from the unauthenticated pool to the share of `owner`. Absent if the listener has no such pool. */
  onAuthenticated?(owner: Owner): void;
  /**
   * Reads the complete body, which may be empty. Call it at most once per request. The body is not available through
   * `Request`, because a web stream would dominate the cost of a request.
   *
   * `onBytes` is called before each chunk is buffered and may throw to abort the read. Fails with `too_large`,
   * `timed_out`, or `invalid_request` if the body is malformed or truncated.
   */
  readBody(onBytes?: (count: number) => void): Promise<Uint8Array>;
}

export interface HttpServerOptions {
  /** The connection is closed if a request's headers do not arrive within this time. */
  readonly headerMsMax: number;
  /**
   * The connection is closed after this long without a request, or without progress on a request that did not call
   * `keepOpen`.
   */
  readonly idleMsMax: number;
  /** A request with a larger header block is rejected with 431. */
  readonly headerBytesMax: number;
  /** `readBody` fails above this size, regardless of the declared length. */
  readonly bodyBytesMax: number;
  /** Time to receive the complete body. */
  readonly bodyMsMax: number;
  /** A `keepOpen` request is aborted if the client reads none of the response for this long. */
  readonly writeStallMsMax: number;
  /** Further connections are closed, or get 503 on runtimes that can only count requests. */
  readonly connectionsMax: number;
  /**
   * The size of the `UnauthenticatedPool`, in which a connection stays until one of its requests calls
   * `onAuthenticated`. Absent if clients need no credentials.
   */
  readonly unauthenticatedConnectionsMax?: number;
  /**
   * Enables HTTPS. Each new connection uses the identity that the function currently returns, as in `Network.listen`.
   */
  readonly identity?: () => ServerIdentity;
}

export interface HttpListener extends Listener {
  /** The number of open requests and streams. */
  openRequests(): number;
  /** Stops accepting requests, waits up to `deadlineMs` for in-flight requests, then aborts them. */
  stop(deadlineMs: number): Promise<void>;
}

/** An HTTP server. The core supplies the handler and the adapter manages the sockets. */
export interface HttpServer {
  listen(
    address: Address,
    handler: (request: Request, context: RequestContext) => Response | Promise<Response>,
    options: HttpServerOptions,
  ): Promise<HttpListener>;
}
