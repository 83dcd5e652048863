import { PlatformError } from "../../src/base/errors.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import type { OutboundHttp } from "../../src/platform/outbound_http.ts";

/** Longer response bodies, such as HTML error pages, are truncated. */
const RESPONSE_CHARS_MAX = 10_000;
/** The PKCS #8 prefix of a 32-byte Ed25519 private key (RFC 8410 §7). */
const PKCS8_HEAD = [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/** Implemented with `fetch` and Web Crypto, which all runtimes provide. */
export const webOutbound: OutboundHttp = {
  async get(url, { timeoutMs, bytesMax }) {
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      const response = await fetch(url, { headers: { accept: "application/json" }, redirect: "manual", signal });
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      for await (const chunk of response.body ?? []) {
        bytes += chunk.length;
        if (bytes > bytesMax) throw new Error(`the response exceeds the limit of ${bytesMax} bytes`);
        chunks.push(chunk);
      }
      return { status: response.status, text: new TextDecoder().decode(concatBytes(chunks)) };
    } catch (cause) {
      const detail = cause instanceof Error ? cause.message : String(cause);
      throw new PlatformError(signal.aborted ? "timed_out" : "io", "load", url, { cause, detail });
    }
  },
  async put(url, body, { headers, timeoutMs }) {
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      const response = await fetch(url, { method: "PUT", headers, body: body as Uint8Array<ArrayBuffer>, signal });
      return { status: response.status, text: (await response.text()).slice(0, RESPONSE_CHARS_MAX) };
    } catch (cause) {
      const detail = cause instanceof Error ? cause.message : String(cause);
      throw new PlatformError(signal.aborted ? "timed_out" : "connection_refused", "reach", url, { cause, detail });
    }
  },
  async openTieredStorage(url) {
    const { S3ObjectStore } = await import("./s3_object_store.ts");
    return new S3ObjectStore(url, process.env);
  },
  async sign(privateKey, message) {
    const key = await importPrivateKey(privateKey);
    return new Uint8Array(await crypto.subtle.sign("Ed25519", key, message as Uint8Array<ArrayBuffer>));
  },
  publicKeyOf: async (privateKey) => (await crypto.subtle.exportKey("jwk", await importPrivateKey(privateKey))).x!,
};

function importPrivateKey(privateKey: Uint8Array): Promise<CryptoKey> {
  return crypto.subtle.importKey("pkcs8", Uint8Array.of(...PKCS8_HEAD, ...privateKey), "Ed25519", true, ["sign"]);
}
