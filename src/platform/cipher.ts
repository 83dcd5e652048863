/** AES-256-GCM (NIST SP 800-38D) with a 32-byte key, a 12-byte nonce and a 16-byte tag. */
export interface Cipher {
  /** Returns the ciphertext followed by the tag. Never use a nonce twice with the same key. */
  encrypt(key: Uint8Array, nonce: Uint8Array, plaintext: Uint8Array, associatedData: Uint8Array): Uint8Array;
  /** Returns null if any of the inputs differs from those of `encrypt`. */
  decrypt(key: Uint8Array, nonce: Uint8Array, sealed: Uint8Array, associatedData: Uint8Array): Uint8Array | null;
}
