/**
 * The TLS listener for all three runtimes. The native listeners are insufficient: Deno's cannot request a client
 * certificate, Bun's cannot reload its certificate, and Bun's HTTP server does not expose a request's client
 * certificate.
 *
 * The listener inspects the first byte before starting TLS. It is 22 in a TLS handshake (RFC 8446 §5.1), a letter in
 * HTTP, and 0 in Kafka and native frames. A plaintext HTTP client gets an explanatory response, and other plaintext
 * connections are closed immediately.
 */
import * as net from "node:net";
import * as tls from "node:tls";
import { assert } from "../../src/base/assert.ts";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { UnauthenticatedPool } from "../../src/base/unauthenticated_pool.ts";
import type { Address, Listener } from "../../src/platform/network.ts";
import type { ServerIdentity, TlsPeer } from "../../src/platform/tls.ts";
import { formatAddress } from "../../src/base/address.ts";
import { systemClock } from "./clock.ts";
import { TimeoutQueue } from "./timeout_queue.ts";
import { errnoName, platformError } from "./errors.ts";
import { NodeServerIdentity, peerOf } from "./tls.ts";
import { enableTlsBackpressure } from "./tls_back_pressure.ts";

const HANDSHAKE = 22;
const TEXT = "This port requires TLS: use https://\n";
const PLAIN_HTTP_REPLY = `HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: ${TEXT.length}\r\n` +
  `connection: close\r\n\r\n${TEXT}`;

export interface TlsListenerOptions extends Partial<TlsListenerLimits> {
  /** ALPN protocols, for clients that require negotiation. Clients without ALPN are also accepted. */
  readonly protocols?: readonly string[];
}

export interface TlsListenerLimits {
  readonly tlsHandshakeMsMax: number;
  readonly tlsHandshakesMax: number;
}

function contextOf(identity: ServerIdentity): NodeServerIdentity["context"] {
  assert(identity instanceof NodeServerIdentity, "The server identity was created by another platform");
  return identity.context;
}

/** Connections with a pending handshake, keyed by peer address. */
class Handshakes {
  readonly #sockets = new Map<string, { readonly socket: net.Socket; readonly cancel: () => void }>();
  readonly #deadlines: TimeoutQueue;
  readonly #pool: UnauthenticatedPool;

  constructor(limits: TlsListenerLimits) {
    this.#deadlines = new TimeoutQueue(systemClock, limits.tlsHandshakeMsMax);
    this.#pool = new UnauthenticatedPool(limits.tlsHandshakesMax);
  }

  begin(peer: string, socket: net.Socket): void {
    const leavePool = this.#pool.add(peer, () => socket.destroy());
    const cancelDeadline = this.#deadlines.start(() => socket.destroy());
    const cancel = (): void => {
      leavePool();
      cancelDeadline();
    };
    this.#sockets.set(peer, { socket, cancel });
  }

  /** With `closed`, removes the entry only if it is that socket, because the address may have been reused. */
  end(peer: string, closed?: net.Socket): void {
    const handshake = this.#sockets.get(peer);
    if (handshake === undefined || (closed !== undefined && handshake.socket !== closed)) return;
    handshake.cancel();
    this.#sockets.delete(peer);
  }

  closeAll(): void {
    for (const { socket } of this.#sockets.values()) socket.destroy();
  }
}

/**
 * Calls `onSocket` for each connection after the handshake, and after verifying the client certificate if one is
 * required.
 */
export async function listenTls(
  address: Address,
  identity: () => ServerIdentity,
  onSocket: (socket: tls.TLSSocket, peer: TlsPeer) => void,
  options: TlsListenerOptions = {},
): Promise<Listener> {
  const handshakes = new Handshakes({ ...LIMITS, ...options });
  const alpn = options.protocols === undefined ? {} : { ALPNProtocols: [...options.protocols] };
  let current = identity();
  const encrypted = tls.createServer({ ...contextOf(current), ...alpn, allowHalfOpen: true }, (socket) => {
    // The connection may fail before its owner has added an error listener.
    socket.on("error", () => {});
    enableTlsBackpressure(socket);
    handshakes.end(peerText(socket));
    const peer = peerOf(socket, contextOf(current).requestCert);
    if (peer === null) socket.destroy();
    else onSocket(socket, peer);
  });
  encrypted.on("tlsClientError", (_error, socket) => socket.destroy());
  const accept = (socket: net.Socket): void => {
    const peer = peerText(socket);
    handshakes.begin(peer, socket);
    socket.on("error", () => {});
    socket.once("close", () => handshakes.end(peer, socket));
    socket.once("readable", () => {
      const first = socket.read() as Uint8Array | null;
      if (first === null) return socket.destroy();
      if (first[0] !== HANDSHAKE) return rejectPlaintext(socket, first[0]!);
      const now = identity();
      if (now !== current) encrypted.setSecureContext(contextOf(now));
      current = now;
      socket.unshift(first);
      encrypted.emit("connection", socket);
    });
  };
  const server = net.createServer({ allowHalfOpen: true, noDelay: true }, accept);
  try {
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen(address.port, address.host, resolve);
    });
  } catch (thrown) {
    // Deno's `node:net` reports EINVAL for an address that is not local.
    if (errnoName(thrown) === "EINVAL") {
      throw new PlatformError("address_not_available", "listen on", formatAddress(address), { cause: thrown });
    }
    throw platformError(thrown, "listen on", formatAddress(address));
  }
  // A failed accept (the peer disconnected, or no descriptor was available) must not stop the listener.
  server.on("error", () => {});
  return {
    address: { host: address.host, port: (server.address() as net.AddressInfo).port },
    close() {
      server.close();
      handshakes.closeAll();
      return Promise.resolve();
    },
  };
}

/**
 * An uppercase letter starts an HTTP request. The client gets a response, and its input is drained to avoid a reset.
 */
function rejectPlaintext(socket: net.Socket, first: number): void {
  if (first < 0x41 || first > 0x5a) return void socket.destroy();
  socket.end(PLAIN_HTTP_REPLY);
  socket.resume();
  // Close once the client has closed too. Otherwise the handshake timeout closes the connection.
  socket.once("end", () => socket.destroySoon());
}

const peerText = ({ remoteAddress, remotePort }: net.Socket): string =>
  formatAddress({ host: remoteAddress ?? "", port: remotePort ?? 0 });
