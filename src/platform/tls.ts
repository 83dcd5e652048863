/** TLS (1.2 and later) configuration and peer identity. Certificates and keys are PEM strings. */
import type { TimestampMs } from "../base/ids.ts";

/** The contents of a listener's TLS files. */
export interface ServerTlsFiles {
  /** The server certificate, followed by its intermediate certificates. */
  readonly certificate: string;
  readonly key: string;
  /** CAs for verifying the required client certificate. Null if no client certificate is requested. */
  readonly clientAuthorities: string | null;
}

/** A validated `ServerTlsFiles`. Adapters may add their own fields. */
export interface ServerIdentity {
  /** When the certificate expires. */
  readonly expiresMs: TimestampMs;
}

/** How a client verifies the server and identifies itself. */
export interface ClientTls {
  /** The CAs to trust. Null selects those of the system and the runtime. */
  readonly authorities: string | null;
  /** The client certificate, for a broker that requires one. */
  readonly identity: { readonly certificate: string; readonly key: string } | null;
  /** The name that the server's certificate must match. Defaults to the host being connected to. */
  readonly serverName?: string;
}

/** Mutual TLS configuration for connections between the nodes of a cluster. */
export interface ClusterTls {
  readonly server: ServerIdentity;
  readonly client: ClientTls;
}

/** The peer's identity as established by TLS. */
export interface TlsPeer {
  /**
   * The distinguished name of the verified certificate in Kafka's format (RFC 2253), such as `CN=app,O=Shop`. Null if
   * no certificate was requested.
   */
  readonly certificateName: string | null;
}

export interface Tls {
  /** Throws `invalid_config` if the files are unusable: malformed, or the key does not match the certificate. */
  serverIdentity(files: ServerTlsFiles): ServerIdentity;
}
