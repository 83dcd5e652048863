/**
 * The `Network` for Node.js. Its sockets are streams that read ahead up to their high-water mark and leave the rest in
 * the operating system. A connection's `read` returns what the stream has buffered.
 */
import * as net from "node:net";
import * as tls from "node:tls";
import { assert } from "../../src/base/assert.ts";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Address, Connection, Listener, Network } from "../../src/platform/network.ts";
import type { ClientTls, ServerIdentity, TlsPeer } from "../../src/platform/tls.ts";
import { formatAddress } from "../../src/base/address.ts";
import { platformError } from "./errors.ts";
import { coalesceSlices } from "./coalesce.ts";
import { systemResolver } from "./resolver.ts";
import { clientContext } from "./tls.ts";
import { enableTlsBackpressure } from "./tls_back_pressure.ts";
import { listenTls } from "./tls_listener.ts";

const READ_BYTES_MAX = LIMITS.connectionReadBytesMax;

/** ALPN protocols. gRPC clients require `h2`, and Kafka clients do not use ALPN. */
const PROTOCOLS = ["h2"];

/** How long a locally closed TLS connection waits for the peer to close. */
const LINGER_MS = 1_000;

/** Allow half-close, so that a client that has sent its last request still receives the response. */
const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true } as const;

class NodeConnection implements Connection {
  readonly peer: string;
  readonly tls: TlsPeer | null;
  readonly #socket: net.Socket;
  /** Bytes from the last stream read that exceeded `READ_BYTES_MAX`. */
  #rest: Uint8Array | null = null;
  #wake: (() => void) | null = null;
  #reading = false;
  #writing = false;
  #closed = false;
  #failure: PlatformError | null = null;

  constructor(socket: net.Socket, tlsPeer: TlsPeer | null = null) {
    this.#socket = socket;
    this.tls = tlsPeer;
    this.peer = formatAddress({ host: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 });
    const wake = (): void => this.#wake?.();
    socket.on("readable", wake);
    socket.on("end", wake);
    socket.on("error", (thrown) => this.#failure ??= platformError(thrown, "use", this.peer));
    socket.on("close", wake);
  }

  async read(): Promise<Uint8Array | null> {
    assert(!this.#reading, "A read is already in progress");
    this.#reading = true;
    try {
      while (true) {
        if (this.#closed) throw new PlatformError("closed", "read from", this.peer);
        const chunk = this.#take();
        if (chunk !== null) return chunk;
        if (this.#failure !== null) throw this.#failure;
        if (this.#socket.readableEnded) return null;
        if (this.#socket.destroyed) throw new PlatformError("connection_reset", "read from", this.peer);
        await new Promise<void>((resolve) => this.#wake = resolve);
        this.#wake = null;
      }
    } finally {
      this.#reading = false;
    }
  }

  #take(): Uint8Array | null {
    const rest = this.#rest;
    const bytes = rest ?? this.#socket.read() as Uint8Array | null;
    if (bytes === null) return null;
    // Convert to a plain Uint8Array, because some Buffer methods, such as `slice`, behave differently.
    const count = Math.min(bytes.length, READ_BYTES_MAX);
    this.#rest = count === bytes.length ? null : bytes.subarray(count);
    return new Uint8Array(bytes.buffer, bytes.byteOffset, count);
  }

  /** A no-op, because Node's streams cannot reuse a caller's buffer. */
  recycle(): void {}

  async write(slices: readonly Uint8Array[]): Promise<void> {
    assert(!this.#writing, "A write is already in progress");
    this.#writing = true;
    try {
      for (const slice of coalesceSlices(slices)) await this.#writeOne(slice);
    } finally {
      this.#writing = false;
    }
  }

  #writeOne(slice: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#closed) return reject(new PlatformError("closed", "write to", this.peer));
      if (this.#failure !== null) return reject(this.#failure);
      // The callback runs when the kernel has accepted all bytes or the socket has closed.
      this.#socket.write(slice, (thrown) => {
        if (!thrown) resolve();
        else if (this.#closed) reject(new PlatformError("closed", "write to", this.peer));
        else reject(this.#failure ?? new PlatformError("connection_reset", "write to", this.peer, { cause: thrown }));
      });
    });
  }

  close(options: { abort?: boolean } = {}): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.tls !== null) closeEncrypted(this.#socket, options.abort === true);
    else if (options.abort === true) this.#socket.resetAndDestroy();
    else this.#socket.destroySoon();
    this.#wake?.();
  }
}

/**
 * TLS can send protocol messages at any time. Closing a socket with unread data sends a reset, which discards data that
 * the peer has not read yet. So keep reading until the peer closes too.
 */
function closeEncrypted(socket: net.Socket, isAborted: boolean): void {
  if (isAborted) return void socket.destroy();
  const timer = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once("close", () => clearTimeout(timer));
  socket.once("end", () => socket.destroySoon());
  socket.end();
  socket.removeAllListeners("readable");
  socket.resume();
}

/** Resolves when `event` fires, or rejects with the runtime's error. */
function untilReady(emitter: net.Server | net.Socket, event: "listening" | "connect" | "secureConnect"): Promise<void> {
  return new Promise((resolve, reject) => {
    emitter.once("error", reject);
    emitter.once(event, () => {
      emitter.off("error", reject);
      resolve();
    });
  });
}

/** Listens for TLS connections. Bun and Deno use this too (see `tls_listener.ts`). */
export function listenEncrypted(
  address: Address,
  onConnection: (connection: Connection) => void,
  identity: () => ServerIdentity,
): Promise<Listener> {
  const accept = (socket: tls.TLSSocket, peer: TlsPeer): void => onConnection(new NodeConnection(socket, peer));
  return listenTls(address, identity, accept, { protocols: PROTOCOLS });
}

/** The server's certificate must match `client.serverName`, or `address.host` if that is not set. */
export async function connectEncrypted(address: Address, client: ClientTls): Promise<Connection> {
  const name = client.serverName === undefined ? {} : { servername: client.serverName };
  const options = { ...SOCKET_OPTIONS, ...clientContext(client), ...name, host: address.host, port: address.port };
  const socket = tls.connect(options);
  socket.setNoDelay(true);
  // A plaintext server may mistake the handshake for a request and wait for more data.
  const timer = setTimeout(
    () => socket.destroy(new Error(`the TLS handshake timed out after ${LIMITS.tlsHandshakeMsMax} ms`)),
    LIMITS.tlsHandshakeMsMax,
  );
  try {
    await untilReady(socket, "secureConnect");
  } catch (thrown) {
    socket.destroy();
    throw connectError(thrown, address);
  } finally {
    clearTimeout(timer);
  }
  enableTlsBackpressure(socket);
  return new NodeConnection(socket, { certificateName: null });
}

/** Keeps address errors from the operating system and reports all other failures as `tls_failed`. */
function connectError(thrown: unknown, address: Address): PlatformError {
  const error = platformError(thrown, "connect to", formatAddress(address));
  if (error.code !== "io" && error.code !== "connection_reset") return error;
  const detail = error.code === "io"
    ? (thrown as Error).message
    : "the peer closed the connection during the handshake";
  return new PlatformError("tls_failed", "connect to", formatAddress(address), { cause: thrown, detail });
}

export const nodeNetwork: Network = {
  ...systemResolver,

  async listen(address, onConnection, identity): Promise<Listener> {
    if (identity !== undefined) return await listenEncrypted(address, onConnection, identity);
    const server = net.createServer(SOCKET_OPTIONS, (socket) => onConnection(new NodeConnection(socket)));
    try {
      server.listen(address.port, address.host);
      await untilReady(server, "listening");
    } catch (thrown) {
      throw platformError(thrown, "listen on", formatAddress(address));
    }
    // A failed accept (the peer disconnected, or no descriptor was available) must not stop the listener.
    server.on("error", () => {});
    return {
      address: { host: address.host, port: (server.address() as net.AddressInfo).port },
      close() {
        // Not awaited, because the callback runs only after the last connection has closed.
        server.close();
        return Promise.resolve();
      },
    };
  },

  async connect(address, client): Promise<Connection> {
    if (client !== undefined) return await connectEncrypted(address, client);
    const socket = net.connect({ ...SOCKET_OPTIONS, host: address.host, port: address.port });
    try {
      await untilReady(socket, "connect");
    } catch (thrown) {
      throw platformError(thrown, "connect to", formatAddress(address));
    }
    return new NodeConnection(socket);
  },
};
