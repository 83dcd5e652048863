/**
 * Returns the SHA-256 of the bytes, or of a string's UTF-8 bytes, in lowercase hexadecimal. It runs once per deduplicated request, where
 * the runtime's implementation is several times as fast as one in JavaScript.
 */
export type Sha256 = (data: string | Uint8Array) => string;
