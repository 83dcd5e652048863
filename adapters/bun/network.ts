/**
 * The `Network` for Bun. Bun's sockets are push-based: data arrives in callbacks, and a write may be partial.
 * `BunConnection` makes them pull-based by pausing the socket while data is unread and waiting for `drain` until a
 * write is complete.
 */
import type { Socket, SocketHandler } from "bun";
import { assert } from "../../src/base/assert.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { PlatformError } from "../../src/base/errors.ts";
import type { Connection, Listener, Network } from "../../src/platform/network.ts";
import { formatAddress } from "../../src/base/address.ts";
import { platformError } from "../node/errors.ts";
import { coalesceSlices } from "../node/coalesce.ts";
import { systemResolver } from "../node/resolver.ts";
import { DEFERRED_BYTES_MAX, endOfTick } from "./end_of_tick.ts";

/** Loaded on demand, because `node:tls` adds significantly to startup time. */
const encrypted = () => import("../node/network.ts");

/**
 * Matches Bun's receive buffer, so most chunks are returned as received. With 64 KiB chunks, every 107 KB native frame
 * had to be reassembled, which was a fifth of its cost (measured).
 */
const READ_BYTES_MAX = LIMITS.connectionReadBytesMax;

/** Below this size, freeing a chunk explicitly costs more than leaving it to the garbage collector. */
const RECYCLED_BYTES_MIN = 16 * 1024;

/** After a write of this size, yield to other connections. A loopback socket accepts megabytes without blocking. */
const YIELD_AFTER_WRITE_BYTES = 64 * 1024;

interface Pending<Value> {
  resolve(value: Value): void;
  reject(reason: PlatformError): void;
}

class BunConnection implements Connection {
  readonly peer: string;
  readonly tls = null;
  readonly #socket: Socket<ConnectionSlot>;
  readonly #chunks: Uint8Array[] = [];
  #reader: Pending<Uint8Array | null> | null = null;
  #drained: Pending<void> | null = null;
  #writing = false;
  #peerEnded = false;
  #closed = false;
  #failure: PlatformError | null = null;

  constructor(socket: Socket<ConnectionSlot>) {
    this.#socket = socket;
    this.peer = formatAddress({ host: socket.remoteAddress, port: socket.remotePort });
    socket.setNoDelay(true);
  }

  read(): Promise<Uint8Array | null> {
    assert(this.#reader === null, "A read is already in progress");
    if (this.#closed) return Promise.reject(new PlatformError("closed", "read from", this.peer));
    const chunk = this.#chunks.shift();
    if (chunk !== undefined) {
      if (chunk.length > READ_BYTES_MAX) this.#chunks.unshift(chunk.subarray(READ_BYTES_MAX));
      else if (this.#chunks.length === 0 && !this.#peerEnded && this.#failure === null) this.#socket.resume();
      return Promise.resolve(chunk.length > READ_BYTES_MAX ? chunk.subarray(0, READ_BYTES_MAX) : chunk);
    }
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#peerEnded) return Promise.resolve(null);
    return new Promise((resolve, reject) => this.#reader = { resolve, reject });
  }

  /**
   * Frees the memory immediately, so that the next chunk usually reuses it. Any remaining view of it becomes empty. If
   * chunks are left to the garbage collector, every megabyte received is a fresh allocation.
   */
  recycle(chunk: Uint8Array): void {
    if (chunk.length >= RECYCLED_BYTES_MIN && chunk.buffer instanceof ArrayBuffer) chunk.buffer.transfer(0);
  }

  async write(slices: readonly Uint8Array[]): Promise<void> {
    assert(!this.#writing, "A write is already in progress");
    this.#writing = true;
    let bytes = 0;
    try {
      for (const slice of slices.length === 1 ? slices : coalesceSlices(slices)) {
        bytes += slice.length;
        let at = 0;
        while (at < slice.length) {
          if (this.#closed) throw new PlatformError("closed", "write to", this.peer);
          if (this.#failure !== null) throw this.#failure;
          const count = this.#socket.write(slice, at, slice.length - at);
          if (count < 0) throw new PlatformError("connection_reset", "write to", this.peer);
          at += count;
          if (at < slice.length) await new Promise<void>((resolve, reject) => this.#drained = { resolve, reject });
        }
      }
      if (bytes >= YIELD_AFTER_WRITE_BYTES) await endOfTick();
    } finally {
      this.#writing = false;
    }
  }

  close(options: { abort?: boolean } = {}): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#chunks.length = 0;
    this.#settle(new PlatformError("closed", "use", this.peer));
    if (options.abort === true) this.#socket.terminate();
    else this.#socket.end();
  }

  /** Handles received data. Bun allocates a separate buffer for each chunk. */
  onData(bytes: Uint8Array): void {
    if (this.#closed) return;
    if (this.#reader !== null && bytes.length <= READ_BYTES_MAX) {
      const reader = this.#reader;
      this.#reader = null;
      if (bytes.length > DEFERRED_BYTES_MAX) reader.resolve(bytes);
      else void endOfTick().then(() => reader.resolve(bytes));
      return;
    }
    this.#chunks.push(bytes);
    this.#socket.pause();
    if (this.#reader === null) return;
    const reader = this.#reader;
    this.#reader = null;
    this.read().then(reader.resolve, reader.reject);
  }

  onDrain(): void {
    const drained = this.#drained;
    this.#drained = null;
    drained?.resolve();
  }

  /** The peer has closed its side. Writing is still possible. */
  onEnd(): void {
    this.#peerEnded = true;
    const reader = this.#reader;
    this.#reader = null;
    reader?.resolve(null);
  }

  /** The socket has closed. Data received earlier can still be read. */
  onClose(error: unknown): void {
    if (this.#closed) return;
    if (error === undefined || error === null) {
      this.#failure ??= new PlatformError("connection_reset", "use", this.peer);
      if (!this.#peerEnded) this.onEnd();
    } else {
      this.#failure ??= platformError(error, "use", this.peer);
    }
    this.#settle(this.#failure);
  }

  #settle(failure: PlatformError): void {
    const reader = this.#reader;
    const drained = this.#drained;
    this.#reader = null;
    this.#drained = null;
    reader?.reject(failure);
    drained?.reject(failure);
  }
}

/** The socket's user data. `connection` is set once the socket is open. */
interface ConnectionSlot {
  connection: BunConnection | null;
}

function handlers(onOpen: (connection: BunConnection) => void): SocketHandler<ConnectionSlot> {
  return {
    binaryType: "uint8array",
    open(socket) {
      const connection = new BunConnection(socket);
      // Accepted sockets do not have their own `data` object yet.
      socket.data = { connection };
      onOpen(connection);
    },
    data: (socket, bytes) => socket.data.connection?.onData(bytes),
    drain: (socket) => socket.data.connection?.onDrain(),
    end: (socket) => socket.data.connection?.onEnd(),
    close: (socket, error) => socket.data?.connection?.onClose(error),
    error: (socket, error) => socket.data?.connection?.onClose(error),
  };
}

export const bunNetwork: Network = {
  ...systemResolver,

  async listen(address, onConnection, identity): Promise<Listener> {
    if (identity !== undefined) return await (await encrypted()).listenEncrypted(address, onConnection, identity);
    try {
      const listener = Bun.listen<ConnectionSlot>({
        hostname: address.host,
        port: address.port,
        allowHalfOpen: true,
        socket: handlers(onConnection),
      });
      let stopped = false;
      return {
        address: { host: address.host, port: listener.port },
        close() {
          if (!stopped) listener.stop(false);
          stopped = true;
          return Promise.resolve();
        },
      };
    } catch (thrown) {
      throw platformError(thrown, "listen on", formatAddress(address));
    }
  },

  async connect(address, client): Promise<Connection> {
    if (client !== undefined) return await (await encrypted()).connectEncrypted(address, client);
    let opened: BunConnection | null = null;
    try {
      await Bun.connect<ConnectionSlot>({
        hostname: address.host,
        port: address.port,
        allowHalfOpen: true,
        socket: handlers((connection) => opened = connection),
      });
    } catch (thrown) {
      throw platformError(thrown, "connect to", formatAddress(address));
    }
    assert(opened !== null, "The socket connected without calling its open handler");
    return opened;
  },
};
