/**
 * The HTTP/1.1 server based on `node:http`. Deno uses it too, because `Deno.serve` has no timeouts or limits: slow
 * headers, slow bodies and idle connections stay open forever (measured with Deno 2.9.6), and its API cannot close
 * them. This adapter adds sequential request handling per connection, body limits and orderly connection shutdown.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { ConnectionShares } from "../../src/base/connection_shares.ts";
import { UnauthenticatedPool } from "../../src/base/unauthenticated_pool.ts";
import type { Clock } from "../../src/platform/clock.ts";
import { TimeoutQueue } from "./timeout_queue.ts";
import type { HttpListener, HttpServer, HttpServerOptions } from "../../src/platform/http_server.ts";
import type { Address, Listener } from "../../src/platform/network.ts";
import type { ServerIdentity, TlsPeer } from "../../src/platform/tls.ts";
import { formatAddress } from "../../src/base/address.ts";
import { platformError } from "./errors.ts";
import { listenTls } from "./tls_listener.ts";
import { type Handler, HttpConnection, rejectConnection } from "./http_connection.ts";

/** How many times per header timeout Node checks for overdue headers and bodies. */
const CHECKS_PER_TIMEOUT = 10;
const CHECK_MS_MAX = 1_000;

/** `onSocket` is called for each accepted connection. */
export function createHttpServer(clock: Clock, onSocket?: (socket: Socket) => void): HttpServer {
  return {
    async listen(address, handler, options): Promise<HttpListener> {
      const server = createNodeServer(options);
      if (onSocket !== undefined) server.on("connection", onSocket);
      const peers = new Map<Socket, TlsPeer>();
      const listener = options.identity === undefined
        ? await listen(server, address)
        : await listenEncrypted(server, address, options.identity, { peers, connectionsMax: options.connectionsMax });
      return serve(server, { listener, peers, clock, handler, options });
    },
  };
}

function createNodeServer(options: HttpServerOptions): Server {
  const server = createServer({
    headersTimeout: options.headerMsMax,
    // Covers the entire request. `readBody` has its own timeout, which expires first.
    requestTimeout: options.headerMsMax + options.bodyMsMax,
    keepAliveTimeout: options.idleMsMax,
    connectionsCheckingInterval: Math.min(CHECK_MS_MAX, Math.ceil(options.headerMsMax / CHECKS_PER_TIMEOUT)),
    maxHeaderSize: options.headerBytesMax,
    noDelay: true,
  });
  // Node silently drops headers above this count. Their total size is limited, so no count limit is needed.
  server.maxHeadersCount = 0;
  server.maxConnections = options.connectionsMax;
  server.setTimeout(options.idleMsMax);
  return server;
}

async function listen(server: Server, address: Address): Promise<Listener> {
  await new Promise<void>((resolve, reject) => {
    server.once("error", (thrown) => reject(platformError(thrown, "listen on", formatAddress(address))));
    server.listen(address.port, address.host, resolve);
  });
  return {
    address: { host: address.host, port: (server.address() as AddressInfo).port },
    async close() {
      server.close();
    },
  };
}

/** Passes the connections of a TLS listener to `server` as if it had accepted them itself. */
async function listenEncrypted(
  server: Server,
  address: Address,
  identity: () => ServerIdentity,
  { peers, connectionsMax }: { readonly peers: Map<Socket, TlsPeer>; readonly connectionsMax: number },
): Promise<Listener> {
  const listener = await listenTls(address, identity, (socket, peer) => {
    if (peers.size >= connectionsMax) return void socket.destroy();
    peers.set(socket, peer);
    // Header values are bytes. Bun would write them in UTF-8.
    socket.setDefaultEncoding("latin1");
    socket.once("close", () => peers.delete(socket));
    server.emit("connection", socket);
  });
  // Pretend to be listening. Node then checks for overdue headers, and Deno would otherwise close each connection after
  // its first request.
  let isOpen = true;
  Object.defineProperty(server, "listening", { get: () => isOpen });
  server.emit("listening");
  return {
    address: listener.address,
    close() {
      isOpen = false;
      return listener.close();
    },
  };
}

interface Served {
  readonly listener: Listener;
  /** The TLS identity of each connection. Plaintext connections have no entry. */
  readonly peers: ReadonlyMap<Socket, TlsPeer>;
  readonly clock: Clock;
  readonly handler: Handler;
  readonly options: HttpServerOptions;
}

function serve(server: Server, { listener, peers, clock, handler, options }: Served): HttpListener {
  const connections = new Map<Socket, HttpConnection>();
  let openRequests = 0;
  let isStopping = false;
  let onDrained: (() => void) | null = null;
  const { unauthenticatedConnectionsMax: poolSize } = options;
  const unauthenticated = poolSize === undefined ? null : new UnauthenticatedPool(poolSize);
  const shared = {
    clock,
    unauthenticated,
    shares: unauthenticated && new ConnectionShares(options.connectionsMax, unauthenticated),
    bodyDeadlines: new TimeoutQueue(clock, options.bodyMsMax),
    headDeadlines: new TimeoutQueue(clock, options.headerMsMax),
    idleDeadlines: new TimeoutQueue(clock, options.idleMsMax),
    handler,
    options,
    isStopping: () => isStopping,
    onRequest: () => openRequests++,
    onRequestEnd: () => {
      openRequests--;
      if (openRequests === 0) onDrained?.();
    },
  };
  // A failed accept (the peer disconnected, or no descriptor was available) must not stop the listener.
  server.on("error", () => {});
  server.on("connection", (socket: Socket) => {
    connections.set(socket, new HttpConnection(socket, peers.get(socket) ?? null, shared));
    socket.once("close", () => connections.delete(socket));
  });
  server.on("request", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    connections.get(incoming.socket)?.enqueue(incoming, outgoing);
  });
  const rejected = new WeakSet<Socket>();
  server.on("clientError", (error: Error & { code?: string }, socket: Socket) => {
    // On TLS connections, Node keeps parsing and reports further errors while the first error response is being sent.
    if (rejected.has(socket)) return;
    rejected.add(socket);
    const connection = connections.get(socket);
    if (connection === undefined || !connection.canReject()) socket.destroy();
    else rejectConnection(socket, error.code);
  });
  return {
    address: listener.address,
    openRequests: () => openRequests,
    close: () => listener.close(),
    async stop(deadlineMs) {
      isStopping = true;
      // With TLS, `server` is not actually listening and closes immediately.
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      await listener.close();
      // `closeIdleConnections` would miss connections that never sent a request.
      for (const connection of connections.values()) connection.closeIfIdle();
      if (openRequests > 0) {
        await new Promise<void>((resolve) => {
          const cancel = clock.after(deadlineMs, resolve);
          onDrained = () => {
            cancel();
            resolve();
          };
        });
      }
      for (const socket of connections.keys()) socket.destroy();
      await closed;
    },
  };
}
