/**
 * The listener for encrypted connections, on all three runtimes. Their own ones lack what a broker needs: Deno's cannot
 * ask for a client's certificate; Bun's cannot take a new certificate while it runs, and its HTTP server does not tell
 * whose certificate a request came with.
 *
 * The first byte is looked at before TLS gets it. It is 22 in every handshake (RFC 8446 §5.1), a letter in HTTP, and 0 in
 * frames of Kafka and ours: so a caller with `http://` is told what to do, and the others are cut at once.
 */
import * as net from "node:net";
import * as tls from "node:tls";
import { assert } from "../../src/base/assert.ts";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Address, Listener } from "../../src/platform/network.ts";
import type { ServerIdentity, TlsPeer } from "../../src/platform/tls.ts";
import { formatAddress } from "../../src/base/address.ts";
import { systemClock } from "./clock.ts";
import { TimeoutQueue } from "./timeout_queue.ts";
import { errnoName, platformError } from "./errors.ts";
import { NodeServerIdentity, peerOf } from "./tls.ts";
import { pauseBelow } from "./tls_back_pressure.ts";

const HANDSHAKE = 22;
const TEXT = "This port speaks TLS: use https://\n";
const PLAIN_HTTP_ANSWER = `HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: ${TEXT.length}\r\n` +
  `connection: close\r\n\r\n${TEXT}`;

export interface TlsListenerOptions extends Partial<TlsListenerLimits> {
  /** What is spoken inside, for clients that insist on agreeing on it (ALPN). The others are served as well. */
  readonly protocols?: readonly string[];
}

export interface TlsListenerLimits {
  readonly tlsHandshakeMsMax: number;
  readonly tlsHandshakesMax: number;
}

function contextOf(identity: ServerIdentity): NodeServerIdentity["context"] {
  assert(identity instanceof NodeServerIdentity, "An identity is used on the platform that made it");
  return identity.context;
}

/** Connections that have not agreed on keys yet, the oldest first, by the address of their other side. */
class Handshakes {
  readonly #sockets = new Map<string, { readonly socket: net.Socket; readonly cancel: () => void }>();
  readonly #deadlines: TimeoutQueue;
  readonly #countMax: number;

  constructor(limits: TlsListenerLimits) {
    this.#deadlines = new TimeoutQueue(systemClock, limits.tlsHandshakeMsMax);
    this.#countMax = limits.tlsHandshakesMax;
  }

  begin(peer: string, socket: net.Socket): void {
    if (this.#sockets.size >= this.#countMax) this.#sockets.values().next().value?.socket.destroy();
    const cancel = this.#deadlines.begin(() => socket.destroy());
    this.#sockets.set(peer, { socket, cancel });
  }

  /** With `closed`, only if it is that one: its address may have been used again meanwhile. */
  end(peer: string, closed?: net.Socket): void {
    const handshake = this.#sockets.get(peer);
    if (handshake === undefined || (closed !== undefined && handshake.socket !== closed)) return;
    handshake.cancel();
    this.#sockets.delete(peer);
  }

  cutAll(): void {
    for (const { socket } of this.#sockets.values()) socket.destroy();
  }
}

/** `onSocket` gets each connection once it is encrypted and, where one is asked for, the client's certificate is checked. */
export async function listenTls(
  address: Address,
  identity: () => ServerIdentity,
  onSocket: (socket: tls.TLSSocket, peer: TlsPeer) => void,
  options: TlsListenerOptions = {},
): Promise<Listener> {
  const handshakes = new Handshakes({ ...LIMITS, ...options });
  const alpn = options.protocols === undefined ? {} : { ALPNProtocols: [...options.protocols] };
  let shown = identity();
  const encrypted = tls.createServer({ ...contextOf(shown), ...alpn, allowHalfOpen: true }, (socket) => {
    // A connection that breaks before anybody listens for it.
    socket.on("error", () => {});
    pauseBelow(socket);
    handshakes.end(peerText(socket));
    const peer = peerOf(socket, contextOf(shown).requestCert);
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
      if (first[0] !== HANDSHAKE) return refusePlain(socket, first[0]!);
      const now = identity();
      if (now !== shown) encrypted.setSecureContext(contextOf(now));
      shown = now;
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
    // Deno's `node:net` says so of an address that is not ours.
    if (errnoName(thrown) === "EINVAL") {
      throw new PlatformError("address_not_available", "listen on", formatAddress(address), { cause: thrown });
    }
    throw platformError(thrown, "listen on", formatAddress(address));
  }
  // A failed accept (a peer that left again, no descriptor for it) is not the listener's end.
  server.on("error", () => {});
  return {
    address: { host: address.host, port: (server.address() as net.AddressInfo).port },
    close() {
      server.close();
      handshakes.cutAll();
      return Promise.resolve();
    },
  };
}

/** A letter is the beginning of an HTTP request. Its sender gets an answer and, with what is read, no reset before it. */
function refusePlain(socket: net.Socket, first: number): void {
  if (first < 0x41 || first > 0x5a) return void socket.destroy();
  socket.end(PLAIN_HTTP_ANSWER);
  socket.resume();
  // Both sides have ended; a caller that does not is cut by the deadline of its handshake.
  socket.once("end", () => socket.destroySoon());
}

const peerText = ({ remoteAddress, remotePort }: net.Socket): string =>
  formatAddress({ host: remoteAddress ?? "", port: remotePort ?? 0 });
