import type { ObjectStore } from "./object_store.ts";

/** Outbound HTTP requests, and the signatures with which the broker authenticates them. */
export interface OutboundHttp {
  /**
   * Sends a GET request for JSON, without following redirects. Fails with a `PlatformError` if the complete response does not
   * arrive within `timeoutMs`, or if its body is larger than `bytesMax`.
   */
  get(
    url: string,
    limits: { readonly timeoutMs: number; readonly bytesMax: number },
  ): Promise<{ readonly status: number; readonly text: string }>;
  /** Sends a PUT request. Fails with a `PlatformError` if no response arrives within `timeoutMs`. */
  put(url: string, body: Uint8Array, options: PutOptions): Promise<PutResponse>;
  /** Returns the 64-byte Ed25519 signature (RFC 8032) of a message. Any 32 bytes are a valid private key. */
  sign(privateKey: Uint8Array, message: Uint8Array): Promise<Uint8Array>;
  /** Returns the matching 32-byte public key in base64url. */
  publicKeyOf(privateKey: Uint8Array): Promise<string>;
  /**
   * Creates a client for `s3://NAME/PREFIX` without sending a request. Fails with `invalid_config` if the process has
   * no credentials.
   */
  openTieredStorage(url: string): Promise<ObjectStore>;
}

export interface PutOptions {
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

export interface PutResponse {
  readonly status: number;
  /** A prefix of the response body. */
  readonly text: string;
}
