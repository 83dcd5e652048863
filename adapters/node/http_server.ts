/**
 * The HTTP server over `node:http`: what reads and writes HTTP/1.1 is the runtime's. It is not `Deno.serve`, which has no
 * time-outs and no bounds: slow heads, slow bodies and idle connections stay open for ever (measured, Deno 2.9.6), and
 * nothing in its interface can end them. Left to us: one request of a connection at a time, the bounds of a body, and
 * connections that end as they should.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import type { Clock } from "../../src/platform/clock.ts";
import { TimeoutQueue } from "./timeout_queue.ts";
import type { HttpListener, HttpServer, HttpServerOptions } from "../../src/platform/http_server.ts";
import type { Address, Listener } from "../../src/platform/network.ts";
import type { ServerIdentity, TlsPeer } from "../../src/platform/tls.ts";
import { formatAddress } from "../../src/base/address.ts";
import { platformError } from "./errors.ts";
import { listenTls } from "./tls_listener.ts";
import { type Handler, HttpConnection, refuseConnection } from "./http_connection.ts";

/** How often node looks for heads and bodies that are late, as a part of the shortest time that one may take. */
const CHECKS_PER_TIMEOUT = 10;
const CHECK_MS_MAX = 1_000;

export function makeHttpServer(clock: Clock): HttpServer {
  return {
    async listen(address, handler, options): Promise<HttpListener> {
      const server = makeServer(options);
      const peers = new Map<Socket, TlsPeer>();
      const listener = options.identity === undefined
        ? await listen(server, address)
        : await listenEncrypted(server, address, options.identity, { peers, connectionsMax: options.connectionsMax });
      return serve(server, { listener, peers, clock, handler, options });
    },
  };
}

function makeServer(options: HttpServerOptions): Server {
  const server = createServer({
    headersTimeout: options.headerMsMax,
    // Of the request as a whole. A body that the handler reads piece by piece has its own time, which ends before.
    requestTimeout: options.headerMsMax + options.bodyMsMax,
    keepAliveTimeout: options.idleMsMax,
    connectionsCheckingInterval: Math.min(CHECK_MS_MAX, Math.ceil(options.headerMsMax / CHECKS_PER_TIMEOUT)),
    maxHeaderSize: options.headerBytesMax,
    noDelay: true,
  });
  // Above a count of headers node drops the others without a word. Their bytes are bounded, so they need no count.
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

/** `server` gets the connections of a TLS listener, as if it had accepted them itself. */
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
  // From here on node looks for late heads, as it does for a server that listens itself. Deno ends a connection after its
  // first request when the server does not listen.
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
  /** By connection; those that are not encrypted are not there. */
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
  const shared = {
    clock,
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
  // A failed accept (a peer that left again, no descriptor for it) is not the listener's end.
  server.on("error", () => {});
  server.on("connection", (socket: Socket) => {
    connections.set(socket, new HttpConnection(socket, peers.get(socket) ?? null, shared));
    socket.once("close", () => connections.delete(socket));
  });
  server.on("request", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    connections.get(incoming.socket)?.take(incoming, outgoing);
  });
  const refused = new WeakSet<Socket>();
  server.on("clientError", (error: Error & { code?: string }, socket: Socket) => {
    // On encrypted connections node goes on parsing, and tells of what follows too: the answer is still on its way.
    if (refused.has(socket)) return;
    refused.add(socket);
    const connection = connections.get(socket);
    if (connection === undefined || !connection.mayRefuse()) socket.destroy();
    else refuseConnection(socket, error.code);
  });
  return {
    address: listener.address,
    openRequests: () => openRequests,
    close: () => listener.close(),
    async stop(deadlineMs) {
      isStopping = true;
      // With TLS the server does not listen itself, and is closed at once.
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      await listener.close();
      // Not `closeIdleConnections`: it does not know those that never sent a request.
      for (const connection of connections.values()) connection.endIfIdle();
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
