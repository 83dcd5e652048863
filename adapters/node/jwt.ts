import type { Jwt } from "../../src/platform/jwt.ts";

/** Implemented with jose and Web Crypto, which all runtimes provide. jose is loaded on first use. */
export const webJwt: Jwt = {
  async verify(token, key, algorithm) {
    const { compactVerify } = await import("jose/jws/compact/verify");
    try {
      // jose caches the imported key for as long as the JWK object lives.
      await compactVerify(token, key, { algorithms: [algorithm] });
      return true;
    } catch {
      return false;
    }
  },
  async generateKey() {
    const { privateKey } = await crypto.subtle.generateKey({ name: "ECDSA", namedCurve: "P-256" }, true, ["sign"]);
    const { x, y, d } = await crypto.subtle.exportKey("jwk", privateKey);
    return { x: x!, y: y!, d: d! };
  },
};
