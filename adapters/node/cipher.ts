import { concatBytes } from "../../src/bytes/concat.ts";
import type { Cipher } from "../../src/platform/cipher.ts";
import { nodeCrypto } from "./lazy_modules.ts";

const TAG_BYTES = 16;

/** Synchronous, unlike Web Crypto, so the simulator can use it too. */
export const aesGcm: Cipher = {
  encrypt(key, nonce, plaintext, associatedData) {
    const cipher = nodeCrypto().createCipheriv("aes-256-gcm", key, nonce);
    cipher.setAAD(associatedData);
    return concatBytes([cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
  },
  decrypt(key, nonce, sealed, associatedData) {
    try {
      const decipher = nodeCrypto().createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: TAG_BYTES });
      decipher.setAAD(associatedData);
      decipher.setAuthTag(sealed.subarray(-TAG_BYTES));
      return concatBytes([decipher.update(sealed.subarray(0, -TAG_BYTES)), decipher.final()]);
    } catch {
      return null;
    }
  },
};
