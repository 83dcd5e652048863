/** Byte streams between processes. All failures are `PlatformError`s. */
import type { Address } from "../base/address.ts";
import type { ClientTls, ServerIdentity, TlsPeer } from "./tls.ts";

export type { Address };

export interface Network {
  /** Set by the simulator: buffers are poisoned before reuse, to expose code that still reads them. */
  readonly poisonsMemory?: boolean;
  /**
   * Accepts connections until the listener is closed. With `identity`, connections use TLS, each with the identity that
   * the function currently returns. `onConnection` is called only after a successful handshake. Other connections are
   * closed within `LIMITS.tlsHandshakeMsMax`.
   */
  listen(
    address: Address,
    onConnection: (connection: Connection) => void,
    identity?: () => ServerIdentity,
  ): Promise<Listener>;
  /**
   * With `tls`, fails with `tls_failed` if the server does not support TLS or either side rejects the other's
   * certificate.
   */
  connect(address: Address, tls?: ClientTls): Promise<Connection>;
  /** Returns all IP addresses of a host name, in order of preference. Fails with `name_not_found` if it has none. */
  resolve(host: string): Promise<readonly string[]>;
  /** The IP addresses of this host's network interfaces. */
  localAddresses(): readonly string[];
}

export interface Listener {
  readonly address: Address;
  /** Stops accepting connections. Existing connections stay open. */
  close(): Promise<void>;
}

export interface Connection {
  /**
   * Returns the next chunk, which the caller then owns, or null if the peer has closed its side. Only one call may be
   * pending. A chunk has at most `connectionReadBytesMax` bytes. The adapter also buffers at most that much between
   * calls, which provides backpressure. Fails with `connection_reset`, or with `closed` after `close`.
   */
  read(): Promise<Uint8Array | null>;
  /** Returns a chunk from `read` for reuse. The caller must not keep any view of it. Calling this is optional. */
  recycle(chunk: Uint8Array): void;
  /**
   * Writes the slices in order and resolves when the socket has accepted all of them. Only one call may be pending. The
   * caller must not modify the slices until then.
   */
  write(slices: readonly Uint8Array[]): Promise<void>;
  /**
   * Closes both directions. `abort: true` resets the connection and drops unsent bytes. Idempotent. A pending read
   * returns null or fails with `closed`.
   */
  close(options?: { abort?: boolean }): void;
  /** `host:port` of the peer, for logs. */
  readonly peer: string;
  /** Null if the connection does not use TLS. */
  readonly tls: TlsPeer | null;
}
