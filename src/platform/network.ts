/** Byte streams between processes. All failures are `PlatformError`s. */
import type { Address } from "../base/address.ts";
import type { ClientTls, ServerIdentity, TlsPeer } from "./tls.ts";

export type { Address };

export interface Network {
  /** Memory that is used again is overwritten first, so that whoever still looks at it is found out: the simulation's. */
  readonly spoilsMemory?: boolean;
  /**
   * Accepts connections until the listener is closed. With `identity` they are encrypted, and each new one gets what the
   * function gives then. `onConnection` hears of those that have agreed on keys; the others end within
   * `LIMITS.tlsHandshakeMsMax`.
   */
  listen(
    address: Address,
    onConnection: (connection: Connection) => void,
    identity?: () => ServerIdentity,
  ): Promise<Listener>;
  /** With `tls`, fails with `tls_failed` when the other side does not speak TLS, is not trusted or does not trust us. */
  connect(address: Address, tls?: ClientTls): Promise<Connection>;
}

export interface Listener {
  readonly address: Address;
  /** Takes no more connections; those that exist go on. */
  close(): Promise<void>;
}

export interface Connection {
  /**
   * The next bytes, in a buffer that is the caller's, or null when the peer has closed its side. One call at a time.
   * At most `connectionReadBytesMax`; as much is taken from the socket while nobody reads: that is the back-pressure.
   * Fails with `connection_reset`, or `closed` after `close`.
   */
  read(): Promise<Uint8Array | null>;
  /**
   * Gives back a chunk from `read` for reuse. The caller must keep no view of it. Not to call
   * it is always right.
   */
  recycle(chunk: Uint8Array): void;
  /** Writes the slices in order; done when the socket has taken them all. One call at a time. The slices must not change until then. */
  write(slices: readonly Uint8Array[]): Promise<void>;
  /** Ends both directions. `abort: true` drops unsent bytes (a reset). Idempotent; a running read ends with null or `closed`. */
  close(options?: { abort?: boolean }): void;
  /** `host:port` of the other side, for logs. */
  readonly peer: string;
  /** Null: the connection is not encrypted. */
  readonly tls: TlsPeer | null;
}
