import { PlatformError } from "../../src/base/errors.ts";
import type { OutboundHttp } from "../../src/platform/outbound_http.ts";

/** Longer answers are for people. */
const ANSWER_CHARS_MAX = 10_000;
/** What stands before the 32 bytes of a private key (RFC 8410 §7). */
const PKCS8_HEAD = [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/** By `fetch` and Web Crypto, which each runtime has. */
export const webOutbound: OutboundHttp = {
  async put(url, body, { headers, timeoutMs }) {
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      const answer = await fetch(url, { method: "PUT", headers, body: body as Uint8Array<ArrayBuffer>, signal });
      return { status: answer.status, text: (await answer.text()).slice(0, ANSWER_CHARS_MAX) };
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
    const key = await imported(privateKey);
    return new Uint8Array(await crypto.subtle.sign("Ed25519", key, message as Uint8Array<ArrayBuffer>));
  },
  publicKeyOf: async (privateKey) => (await crypto.subtle.exportKey("jwk", await imported(privateKey))).x!,
};

function imported(privateKey: Uint8Array): Promise<CryptoKey> {
  return crypto.subtle.importKey("pkcs8", Uint8Array.of(...PKCS8_HEAD, ...privateKey), "Ed25519", true, ["sign"]);
}
