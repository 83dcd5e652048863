/**
 * The secret file: whoever has it is the operator. `sentinel secret` makes one, with 256 random bits, so that nobody can
 * guess it; a text that somebody thought of is refused by its checksum. It may have two lines while the secret is being
 * changed: the first is used, both are taken.
 */
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { decodeBase64Url, encodeBase64Url } from "../bytes/base64.ts";
import { crc32 } from "../bytes/crc32.ts";
import type { Random } from "../platform/random.ts";

const PREFIX = "sentinel_secret_";
const SECRET_BYTES = 32;
const CHECKSUM_BYTES = 4;
const LINES_MAX = 2;

/** The user that the secret stands for. */
export const ADMIN = "admin";

/** One line of a secret file. */
export function makeSecret(random: Random): string {
  const bytes = new Uint8Array(SECRET_BYTES + CHECKSUM_BYTES);
  random.fill(bytes.subarray(0, SECRET_BYTES));
  new DataView(bytes.buffer).setUint32(SECRET_BYTES, crc32(bytes.subarray(0, SECRET_BYTES)));
  return PREFIX + encodeBase64Url(bytes);
}

/**
 * The administrator's password for each secret in the text of a file, the one to use first; or what is wrong, in words that
 * do not quote the text. The password does not reveal the secret.
 */
export function adminPasswords(text: string): readonly string[] | SecretFault {
  const secrets = secretsOf(text);
  return "fault" in secrets ? secrets : secrets.map((secret) => encodeBase64Url(derived(secret, "User:admin")));
}

/** In the same way, from what the nodes of a cluster make their certificates. */
export function clusterSecrets(text: string): readonly Uint8Array[] | SecretFault {
  const secrets = secretsOf(text);
  return "fault" in secrets ? secrets : secrets.map((secret) => derived(secret, "cluster"));
}

/** In the same way, the private keys of Ed25519 that sign copies of the metadata. */
export function metadataKeys(text: string): readonly Uint8Array[] | SecretFault {
  const secrets = secretsOf(text);
  return "fault" in secrets ? secrets : secrets.map((secret) => derived(secret, "metadata"));
}

/** What is wrong with a secret file. */
export interface SecretFault {
  readonly fault: string;
}

function derived(secret: Uint8Array, purpose: string): Uint8Array {
  return hmac(sha256, secret, new TextEncoder().encode(purpose));
}

function secretsOf(text: string): readonly Uint8Array[] | SecretFault {
  const lines = text.split("\n").map((line) => line.trim()).filter((line) => line !== "");
  if (lines.length === 0) return { fault: "is empty" };
  if (lines.length > LINES_MAX) return { fault: `has ${lines.length} lines, and ${LINES_MAX} are the most` };
  const secrets = lines.map(secretOf);
  const wrong = secrets.indexOf(null);
  if (wrong >= 0) return { fault: `has no secret in line ${wrong + 1}; sentinel secret > FILE makes one` };
  return secrets as readonly Uint8Array[];
}

function secretOf(line: string): Uint8Array | null {
  const bytes = line.startsWith(PREFIX) ? decodeBase64Url(line.slice(PREFIX.length)) : null;
  if (bytes === null || bytes.length !== SECRET_BYTES + CHECKSUM_BYTES) return null;
  const secret = bytes.subarray(0, SECRET_BYTES);
  const checksum = new DataView(bytes.buffer, bytes.byteOffset).getUint32(SECRET_BYTES);
  return checksum === crc32(secret) ? secret : null;
}
