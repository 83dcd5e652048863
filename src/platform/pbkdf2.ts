/**
 * Hashes a password slowly, which is its purpose: PBKDF2 with HMAC (RFC 8018), as many bytes as the hash has. It runs in a
 * thread of the runtime's, so that it does not block the event loop.
 */
export type Pbkdf2 = (
  hash: "sha256" | "sha512",
  password: Uint8Array,
  salt: Uint8Array,
  iterations: number,
) => Promise<Uint8Array>;
