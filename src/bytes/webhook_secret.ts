import { decodeBase64 } from "./base64.ts";

const PREFIX = "whsec_";
/** The range that Standard Webhooks specifies. */
const BYTES_MIN = 24;
const BYTES_MAX = 64;

export const WEBHOOK_SECRET_FORMAT = `${PREFIX} followed by ${BYTES_MIN} to ${BYTES_MAX} random bytes in base64. ` +
  `Generate one with: echo ${PREFIX}$(openssl rand -base64 32)`;

/** Returns the HMAC key in a Standard Webhooks secret, or null if `text` does not have `WEBHOOK_SECRET_FORMAT`. */
export function parseWebhookSecret(text: unknown): Uint8Array | null {
  const key = typeof text === "string" && text.startsWith(PREFIX) ? decodeBase64(text.slice(PREFIX.length)) : null;
  return key !== null && key.length >= BYTES_MIN && key.length <= BYTES_MAX ? key : null;
}
