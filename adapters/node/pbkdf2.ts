import type { Pbkdf2 } from "../../src/platform/pbkdf2.ts";
import { nodeCrypto } from "./lazy_modules.ts";

const HASH_BYTES = { sha256: 32, sha512: 64 } as const;

export const nodePbkdf2: Pbkdf2 = (hash, password, salt, iterations) =>
  new Promise((resolve, reject) => {
    nodeCrypto().pbkdf2(password, salt, iterations, HASH_BYTES[hash], hash, (error, key) => {
      if (error === null) resolve(new Uint8Array(key));
      else reject(error);
    });
  });
