/**
 * Encrypts the signing secrets of push subscriptions for storage, under a key that is derived from the secret file.
 *
 * The stored form is `aes-256-gcm:` followed by the base64 of nonce, ciphertext and tag. A broker without a secret file
 * stores `plain:` followed by the base64 of the secret. The associated data is the group and the URL, so a stored secret
 * cannot be copied to another subscription.
 */
import { decodeBase64, encodeBase64 } from "../../bytes/base64.ts";
import { concatBytes } from "../../bytes/concat.ts";
import type { Platform } from "../../platform/platform.ts";

const NONCE_BYTES = 12;

export interface SecretContext {
  readonly group: string;
  readonly url: string;
}

export interface OpenedSecret {
  readonly secret: Uint8Array;
  /** The secret is not stored under the current key, and should be sealed again. */
  readonly isOutdated: boolean;
}

export class SecretBox {
  readonly #platform: Pick<Platform, "cipher" | "random">;
  readonly #keys: readonly Uint8Array[];

  /** The first key encrypts, and all of them decrypt. */
  constructor(platform: Pick<Platform, "cipher" | "random">, keys: readonly Uint8Array[]) {
    this.#platform = platform;
    this.#keys = keys;
  }

  seal(secret: Uint8Array, context: SecretContext): string {
    const [key] = this.#keys;
    if (key === undefined) return `plain:${encodeBase64(secret)}`;
    const nonce = new Uint8Array(NONCE_BYTES);
    this.#platform.random.fill(nonce);
    const sealed = this.#platform.cipher!.encrypt(key, nonce, secret, associatedData(context));
    return `aes-256-gcm:${encodeBase64(concatBytes([nonce, sealed]))}`;
  }

  /** Returns null if the secret was sealed under an unknown key or for another subscription. */
  open(stored: string, context: SecretContext): OpenedSecret | null {
    const [scheme, text = ""] = stored.split(":");
    const bytes = decodeBase64(text);
    if (bytes === null) return null;
    if (scheme === "plain") return { secret: bytes, isOutdated: this.#keys.length > 0 };
    const [nonce, sealed] = [bytes.subarray(0, NONCE_BYTES), bytes.subarray(NONCE_BYTES)];
    for (const [at, key] of this.#keys.entries()) {
      const secret = this.#platform.cipher!.decrypt(key, nonce, sealed, associatedData(context));
      if (secret !== null) return { secret, isOutdated: at > 0 };
    }
    return null;
  }
}

function associatedData({ group, url }: SecretContext): Uint8Array {
  return new TextEncoder().encode(JSON.stringify([group, url]));
}
