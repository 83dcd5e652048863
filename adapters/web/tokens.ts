/** The package's `tokens` entry point: mints signed tokens on any runtime with Web Crypto. See docs/tokens.md. */
import { decodeBase64Url, encodeBase64Url } from "../../src/bytes/base64.ts";
import type { MintOptions, TokenRule } from "../../src/client/http/mint_interface.ts";

export type * from "../../src/client/http/mint_interface.ts";

// The broker enforces the same limits. Checking them here reports the error to the code that mints the token.
const RULES_MAX = 16;
const SUBJECT = /^[^\p{Cc}\p{Zl}\p{Zp}]{1,255}$/u;
const TTL_SECONDS_MAX = 86_400;
const URL_TTL_SECONDS_MAX = 900;
const ES256 = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

/**
 * Creates a short-lived token without contacting the broker. Call it only on a server, because `key` is a secret.
 *
 * @param key The private key that `sentinel keys create` printed.
 * @param options The token's subject, lifetime and permissions.
 * @returns A JWT (RFC 7519) signed with ES256, for use as a bearer token.
 * @throws {TypeError} If the key is malformed, an option is out of range, or a name is empty or `*`.
 *
 * @example
 * ```ts
 * import { mintToken } from "@sentinel-log/broker/tokens";
 *
 * export function tokenFor(key: string, userId: string): Promise<string> {
 *   return mintToken(key, { subject: userId, ttlSeconds: 300, allow: [{ operation: "read", topic: `chat-${userId}` }] });
 * }
 * ```
 */
export function mintToken(key: string, options: MintOptions): Promise<string> {
  return Promise.resolve(options).then(claimsOf).then((claims) => sign(key, claims));
}

async function sign(key: string, claims: object): Promise<string> {
  const { kid, privateKey } = await importKey(key);
  const signed = `${encodeJson({ alg: "ES256", typ: "sentinel+jwt", kid })}.${encodeJson(claims)}`;
  const signature = await crypto.subtle.sign(ES256, privateKey, new TextEncoder().encode(signed));
  return `${signed}.${encodeBase64Url(new Uint8Array(signature))}`;
}

async function importKey(key: string): Promise<{ kid: string; privateKey: CryptoKey }> {
  try {
    const jwk = JSON.parse(new TextDecoder().decode(decodeBase64Url(/^sentinel_key_(.+)$/.exec(key.trim())![1]!)!));
    return { kid: jwk.kid, privateKey: await crypto.subtle.importKey("jwk", jwk, ES256, false, ["sign"]) };
  } catch {
    // The cause is omitted, because it may quote the key.
    throw new TypeError("Invalid signing key: expected the sentinel_key_… text that sentinel keys create printed");
  }
}

function claimsOf({ subject, ttlSeconds, allow, url = false }: MintOptions): object {
  if (typeof subject !== "string" || !SUBJECT.test(subject)) {
    throw new TypeError(`subject must be a single line of 1 to 255 characters, got ${JSON.stringify(subject)}`);
  }
  const max = url ? URL_TTL_SECONDS_MAX : TTL_SECONDS_MAX;
  if (!Number.isInteger(ttlSeconds) || ttlSeconds < 1 || ttlSeconds > max) {
    throw new TypeError(`ttlSeconds must be an integer from 1 to ${max}${url ? " with url" : ""}, got ${ttlSeconds}`);
  }
  if (!Array.isArray(allow) || allow.length < 1 || allow.length > RULES_MAX) {
    throw new TypeError(`allow must have 1 to ${RULES_MAX} rules, got ${allow?.length}. Use a prefix for many names`);
  }
  const rules = allow.map(ruleOf);
  if (url && rules.some(({ operation, resource }) => operation !== "read" || resource === "group")) {
    throw new TypeError(
      "A token with url: true may only read topics and streams. Mint a second token for other operations",
    );
  }
  const iat = Math.floor(Date.now() / 1_000);
  return { sub: subject, iat, exp: iat + ttlSeconds, rules, ...(url ? { url } : {}) };
}

function ruleOf(rule: TokenRule) {
  const [resource, ...others] = (["topic", "group", "stream"] as const).filter((each) => rule[each] !== undefined);
  if (resource === undefined || others.length > 0) {
    throw new TypeError("A rule needs either a topic, a group or a stream");
  }
  const { operation, [resource]: given } = rule;
  const name = typeof given === "string" ? given : given?.prefix;
  if (typeof name !== "string" || name === "" || name === "*") {
    throw new TypeError(`Invalid ${resource} ${JSON.stringify(given)}: expected a name other than *, or { prefix }`);
  }
  return { operation, resource, name, ...(typeof given === "string" ? {} : { pattern: "prefixed" }) };
}

function encodeJson(value: object): string {
  return encodeBase64Url(new TextEncoder().encode(JSON.stringify(value)));
}
