/** Validation of HTTP/2 request headers and trailers (RFC 9113, section 8). */
import type { HeaderField } from "./hpack.ts";

const PSEUDO_FIELDS: ReadonlySet<string> = new Set([":method", ":scheme", ":path", ":authority"]);
/** Connection-specific headers, which HTTP/2 forbids (RFC 9113, section 8.2.2). */
const CONNECTION_FIELDS: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

/** Returns the reason why the request headers are malformed, or null. */
export function validateRequestHeaders(fields: readonly HeaderField[]): string | null {
  const pseudo = new Map<string, string>();
  for (const [at, [name, value]] of fields.entries()) {
    if (!name.startsWith(":")) continue;
    if (!PSEUDO_FIELDS.has(name)) return `unknown pseudo-header ${name}`;
    if (pseudo.has(name)) return `duplicate pseudo-header ${name}`;
    if (pseudo.size !== at) return `pseudo-header ${name} follows a regular header`;
    pseudo.set(name, value);
  }
  for (const name of [":method", ":scheme", ":path"]) if (!pseudo.get(name)) return `${name} is missing`;
  return validateRegularFields(fields.slice(pseudo.size));
}

/** Validates trailers, or the headers after the pseudo-headers. Returns the reason why they are malformed, or null. */
export function validateRegularFields(fields: readonly HeaderField[]): string | null {
  for (const [name, value] of fields) {
    if (name === "" || name.startsWith(":")) return `invalid header name ${name}`;
    if (name !== name.toLowerCase()) return `${name} is not lowercase`;
    if (CONNECTION_FIELDS.has(name) || (name === "te" && value !== "trailers")) return `${name} is not allowed`;
  }
  return null;
}
