/**
 * Encrypts the objects that contain credentials, under a key that is derived from the secret file.
 *
 *   0  scheme u8    0: plaintext follows, because the broker has no secret file. 1: AES-256-GCM
 *   1  nonce        12 bytes
 *  13  ciphertext and tag
 */
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { encodeBase64Url } from "../bytes/base64.ts";
import { concatBytes } from "../bytes/concat.ts";
import type { Platform } from "../platform/platform.ts";

const [PLAIN, AES_GCM] = [0, 1];
const HEADER_BYTES = 13;
const ENCODER = new TextEncoder();

export class BucketCipher {
  readonly #platform: Pick<Platform, "cipher" | "random">;
  readonly #keys: readonly Uint8Array[];

  /** The first key encrypts, and all of them decrypt. */
  constructor(platform: Pick<Platform, "cipher" | "random">, keys: readonly Uint8Array[]) {
    this.#platform = platform;
    this.#keys = keys;
  }

  /** Identifies the key that encrypts, without revealing it. Null without a secret file. */
  get keyId(): string | null {
    return this.#keys[0] === undefined ? null : idOf(this.#keys[0]);
  }

  /** `context` is authenticated too, so that one object cannot be substituted for another. */
  encrypt(plaintext: Uint8Array, context: string): Uint8Array {
    const [key] = this.#keys;
    if (key === undefined) return concatBytes([Uint8Array.of(PLAIN), plaintext]);
    const header = new Uint8Array(HEADER_BYTES).fill(AES_GCM, 0, 1);
    const nonce = header.subarray(1);
    this.#platform.random.fill(nonce);
    return concatBytes([header, this.#platform.cipher!.encrypt(key, nonce, plaintext, ENCODER.encode(context))]);
  }

  /** Returns null if the bytes are corrupt, or were encrypted under an unknown key or for another context. */
  decrypt(bytes: Uint8Array, context: string): Uint8Array | null {
    if (bytes[0] === PLAIN) return bytes.subarray(1);
    const [nonce, sealed] = [bytes.subarray(1, HEADER_BYTES), bytes.subarray(HEADER_BYTES)];
    for (const key of bytes[0] === AES_GCM ? this.#keys : []) {
      const plaintext = this.#platform.cipher!.decrypt(key, nonce, sealed, ENCODER.encode(context));
      if (plaintext !== null) return plaintext;
    }
    return null;
  }

  /** Proves that this broker has the key `keyId`. Returns null if it does not. */
  prove(keyId: string | null, challenge: string): string | null {
    if (keyId === null) return "";
    const key = this.#keys.find((each) => idOf(each) === keyId);
    return key === undefined ? null : macOf(key, `proof ${challenge}`);
  }
}

function idOf(key: Uint8Array): string {
  return macOf(key, "key id").slice(0, 22);
}

function macOf(key: Uint8Array, text: string): string {
  return encodeBase64Url(hmac(sha256, key, ENCODER.encode(text)));
}
