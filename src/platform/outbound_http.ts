import type { ObjectStore } from "./object_store.ts";

/** Servers elsewhere: what the broker tells them, and the signature by which they know who tells it. */
export interface OutboundHttp {
  /** Sends a body by PUT. Fails with a `PlatformError` when there is no answer within `timeoutMs`. */
  put(url: string, body: Uint8Array, options: PutOptions): Promise<PutResponse>;
  /** The Ed25519 signature (RFC 8032) of a message, 64 bytes. Any 32 bytes are a private key. */
  sign(privateKey: Uint8Array, message: Uint8Array): Promise<Uint8Array>;
  /** What checks these signatures: 32 bytes in base64url. */
  publicKeyOf(privateKey: Uint8Array): Promise<string>;
  /** `s3://NAME/PREFIX`. Sends nothing yet. Fails with `invalid_config` when this process has no keys. */
  openBucket(url: string): Promise<ObjectStore>;
}

export interface PutOptions {
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

export interface PutResponse {
  readonly status: number;
  /** The beginning of its body. */
  readonly text: string;
}
