/**
 * The secret file, which grants administrator access. `sentinel secret` generates a secret with 256 random bits. Its
 * checksum rejects hand-written, guessable strings. During rotation the file may have two lines: the first is used and
 * both are accepted.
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

/** The user that the secret authenticates. */
export const ADMIN = "admin";

/** Generates one line of a secret file. */
export function generateSecret(random: Random): string {
  const bytes = new Uint8Array(SECRET_BYTES + CHECKSUM_BYTES);
  random.fill(bytes.subarray(0, SECRET_BYTES));
  new DataView(bytes.buffer).setUint32(SECRET_BYTES, crc32(bytes.subarray(0, SECRET_BYTES)));
  return PREFIX + encodeBase64Url(bytes);
}

/**
 * Derives the administrator's password from each secret in the file, active secret first. A password does not reveal
 * its secret, and an error never quotes the file.
 */
export function adminPasswords(text: string): readonly string[] | SecretFileError {
  const secrets = parseSecrets(text);
  return "error" in secrets ? secrets : secrets.map((secret) => encodeBase64Url(deriveKey(secret, "User:admin")));
}

/** Like `adminPasswords`, but derives the key material for the cluster's TLS certificates. */
export function clusterSecrets(text: string): readonly Uint8Array[] | SecretFileError {
  const secrets = parseSecrets(text);
  return "error" in secrets ? secrets : secrets.map((secret) => deriveKey(secret, "cluster"));
}

/** Like `adminPasswords`, but derives the Ed25519 private keys that sign metadata pushes. */
export function metadataKeys(text: string): readonly Uint8Array[] | SecretFileError {
  const secrets = parseSecrets(text);
  return "error" in secrets ? secrets : secrets.map((secret) => deriveKey(secret, "metadata"));
}

/** Like `adminPasswords`, but derives the AES-256 keys that encrypt the signing secrets of push subscriptions. */
export function pushKeys(text: string): readonly Uint8Array[] | SecretFileError {
  const secrets = parseSecrets(text);
  return "error" in secrets ? secrets : secrets.map((secret) => deriveKey(secret, "push"));
}

/** Like `adminPasswords`, but derives the AES-256 keys that encrypt credentials in the object store. */
export function bucketKeys(text: string): readonly Uint8Array[] | SecretFileError {
  const secrets = parseSecrets(text);
  return "error" in secrets ? secrets : secrets.map((secret) => deriveKey(secret, "bucket"));
}

/** Why a secret file is invalid. The message is meant to follow the file's name. */
export interface SecretFileError {
  readonly error: string;
}

function deriveKey(secret: Uint8Array, purpose: string): Uint8Array {
  return hmac(sha256, secret, new TextEncoder().encode(purpose));
}

function parseSecrets(text: string): readonly Uint8Array[] | SecretFileError {
  const lines = text.split("\n").map((line) => line.trim()).filter((line) => line !== "");
  if (lines.length === 0) return { error: "is empty" };
  if (lines.length > LINES_MAX) return { error: `has ${lines.length} lines, but at most ${LINES_MAX} are allowed` };
  const secrets = lines.map(parseSecret);
  const wrong = secrets.indexOf(null);
  if (wrong >= 0) {
    return { error: `has no valid secret on line ${wrong + 1}; generate one with sentinel secret > FILE` };
  }
  return secrets as readonly Uint8Array[];
}

function parseSecret(line: string): Uint8Array | null {
  const bytes = line.startsWith(PREFIX) ? decodeBase64Url(line.slice(PREFIX.length)) : null;
  if (bytes === null || bytes.length !== SECRET_BYTES + CHECKSUM_BYTES) return null;
  const secret = bytes.subarray(0, SECRET_BYTES);
  const checksum = new DataView(bytes.buffer, bytes.byteOffset).getUint32(SECRET_BYTES);
  return checksum === crc32(secret) ? secret : null;
}
