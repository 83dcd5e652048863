/**
 * PBKDF2 with HMAC (RFC 8018). The output is as long as the hash. It is slow by design, so it runs on a runtime thread
 * instead of blocking the event loop.
 */
export type Pbkdf2 = (
  hash: "sha256" | "sha512",
  password: Uint8Array,
  salt: Uint8Array,
  iterations: number,
) => Promise<Uint8Array>;
