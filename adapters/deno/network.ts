/** The `Network` for Deno. Deno's sockets are pull-based, so unread data stays in the operating system. */
import { assert } from "../../src/base/assert.ts";
import { PlatformError } from "../../src/base/errors.ts";
import type { Connection, Listener, Network } from "../../src/platform/network.ts";
import { formatAddress } from "../../src/base/address.ts";
import { platformError } from "../node/errors.ts";
import { coalesceSlices } from "../node/coalesce.ts";
import { systemResolver } from "../node/resolver.ts";
import { connectEncrypted, listenEncrypted } from "../node/network.ts";

/** The initial read size, also used after a partial read. This limits the buffer of an idle connection. */
const READ_BYTES_MIN = 64 * 1024;
/**
 * The read size after a read that filled its buffer. Most frames of a busy producer then arrive in one read and need no
 * reassembly. Must not exceed `connectionReadBytesMax`.
 */
const READ_BYTES_MAX = 256 * 1024;
/**
 * A read that fills less than this fraction of its buffer is copied, so that a small request does not pin a large
 * buffer.
 */
const KEPT_PART_MIN = 1 / 4;

/** Recycled read buffers, shared by all connections. */
const SPARE_BUFFERS_MAX = 16;
const spareBuffers: Uint8Array<ArrayBuffer>[] = [];

function takeBuffer(bytes: number): Uint8Array<ArrayBuffer> {
  return bytes === READ_BYTES_MAX ? spareBuffers.pop() ?? new Uint8Array(bytes) : new Uint8Array(bytes);
}

class DenoConnection implements Connection {
  readonly peer: string;
  readonly tls = null;
  readonly #socket: Deno.TcpConn;
  #buffer: Uint8Array<ArrayBuffer> | null = null;
  #nextReadBytes = READ_BYTES_MIN;
  #reading = false;
  #writing = false;
  #closed = false;

  constructor(socket: Deno.TcpConn) {
    this.#socket = socket;
    this.peer = formatAddress({ host: socket.remoteAddr.hostname, port: socket.remoteAddr.port });
    socket.setNoDelay(true);
  }

  async read(): Promise<Uint8Array | null> {
    assert(!this.#reading, "A read is already in progress");
    if (this.#closed) throw new PlatformError("closed", "read from", this.peer);
    this.#reading = true;
    const buffer = this.#buffer ??= takeBuffer(this.#nextReadBytes);
    try {
      const count = await this.#socket.read(buffer);
      if (this.#closed) throw new PlatformError("closed", "read from", this.peer);
      if (count === null) return null;
      return this.#finishRead(buffer, count);
    } catch (thrown) {
      throw this.#failure(thrown, "read from");
    } finally {
      this.#reading = false;
    }
  }

  recycle(chunk: Uint8Array): void {
    const { buffer } = chunk;
    if (buffer.byteLength !== READ_BYTES_MAX || spareBuffers.length >= SPARE_BUFFERS_MAX) return;
    if (buffer instanceof ArrayBuffer) spareBuffers.push(new Uint8Array(buffer));
  }

  #finishRead(buffer: Uint8Array<ArrayBuffer>, count: number): Uint8Array {
    this.#nextReadBytes = count === buffer.length ? READ_BYTES_MAX : READ_BYTES_MIN;
    const isKept = count >= buffer.length * KEPT_PART_MIN;
    if (isKept || this.#nextReadBytes < buffer.length) this.#buffer = null;
    return isKept ? buffer.subarray(0, count) : buffer.slice(0, count);
  }

  async write(slices: readonly Uint8Array[]): Promise<void> {
    assert(!this.#writing, "A write is already in progress");
    if (this.#closed) throw new PlatformError("closed", "write to", this.peer);
    this.#writing = true;
    try {
      for (const slice of coalesceSlices(slices)) {
        for (let at = 0; at < slice.length;) {
          at += await this.#socket.write(slice.subarray(at));
          if (this.#closed) throw new PlatformError("closed", "write to", this.peer);
        }
      }
    } catch (thrown) {
      throw this.#failure(thrown, "write to");
    } finally {
      this.#writing = false;
    }
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#socket.close();
  }

  #failure(thrown: unknown, operation: string): PlatformError {
    if (this.#closed) return new PlatformError("closed", operation, this.peer);
    return platformError(thrown, operation, this.peer);
  }
}

async function acceptAll(listener: Deno.TcpListener, onConnection: (connection: Connection) => void): Promise<void> {
  while (true) {
    let socket: Deno.TcpConn;
    try {
      socket = await listener.accept();
    } catch (thrown) {
      if (thrown instanceof Deno.errors.BadResource || thrown instanceof Deno.errors.Interrupted) return;
      // The peer disconnected or no descriptor was available. The listener is still usable.
      await new Promise<void>((resolve) => setTimeout(resolve, 10));
      continue;
    }
    let connection: Connection;
    try {
      connection = new DenoConnection(socket);
    } catch {
      // The peer disconnected before the socket options were set.
      socket.close();
      continue;
    }
    onConnection(connection);
  }
}

export const denoNetwork: Network = {
  ...systemResolver,

  async listen(address, onConnection, identity): Promise<Listener> {
    if (identity !== undefined) return await listenEncrypted(address, onConnection, identity);
    let listener: Deno.TcpListener;
    try {
      listener = Deno.listen({ hostname: address.host, port: address.port });
    } catch (thrown) {
      throw platformError(thrown, "listen on", formatAddress(address));
    }
    const accepting = acceptAll(listener, onConnection);
    let closed = false;
    return {
      address: { host: address.host, port: listener.addr.port },
      async close() {
        if (!closed) listener.close();
        closed = true;
        await accepting;
      },
    };
  },

  async connect(address, client): Promise<Connection> {
    if (client !== undefined) return await connectEncrypted(address, client);
    try {
      return new DenoConnection(await Deno.connect({ hostname: address.host, port: address.port }));
    } catch (thrown) {
      throw platformError(thrown, "connect to", formatAddress(address));
    }
  },
};
