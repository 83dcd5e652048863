/** A deterministic substitute for JWT signatures, because Web Crypto uses real randomness and completes on other threads. */
import { sha256 } from "@noble/hashes/sha2.js";
import { encodeBase64Url } from "../../src/bytes/base64.ts";
import type { Jwt } from "../../src/platform/jwt.ts";
import type { Random } from "../../src/platform/random.ts";

/** Returns the signature of `header.payload` for the key with this `x`. It is not secure: `x` is public. */
export function simulatedSignature(signed: string, x: string): string {
  return encodeBase64Url(sha256(new TextEncoder().encode(`${x} ${signed}`)));
}

export function simulatedJwt(random: Random): Jwt {
  return {
    async verify(token, key) {
      const end = token.lastIndexOf(".");
      return token.slice(end + 1) === simulatedSignature(token.slice(0, end), key["x"] ?? "");
    },
    async generateKey() {
      const bytes = new Uint8Array(96);
      random.fill(bytes);
      const part = (at: number): string => encodeBase64Url(bytes.subarray(at, at + 32));
      return { x: part(0), y: part(32), d: part(64) };
    },
  };
}
