/**
 * Client and server for SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677). As in Kafka, there is no channel binding
 * and passwords are used as their UTF-8 bytes. The password is never sent, and the stored keys alone are not enough to
 * authenticate.
 */
import { hmac } from "@noble/hashes/hmac.js";
import { sha256, sha512 } from "@noble/hashes/sha2.js";
import { LIMITS } from "../base/limits.ts";
import { decodeBase64, encodeBase64 } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Pbkdf2 } from "../platform/pbkdf2.ts";

const HASHES = { "SCRAM-SHA-256": sha256, "SCRAM-SHA-512": sha512 } as const;

export type ScramMechanism = keyof typeof HASHES;
export const SCRAM_MECHANISMS = Object.keys(HASHES) as readonly ScramMechanism[];

/** The keys that the broker stores instead of a password. */
export interface ScramKeys {
  readonly storedKey: Uint8Array;
  readonly serverKey: Uint8Array;
}

export interface ScramCredential {
  readonly salt: Uint8Array;
  readonly iterations: number;
  /** One entry per accepted password. If the list is empty, authentication always fails. */
  readonly keys: readonly ScramKeys[];
}

const encoder = new TextEncoder();

export function saltPassword(
  pbkdf2: Pbkdf2,
  mechanism: ScramMechanism,
  password: string,
  salt: Uint8Array,
  iterations: number,
): Promise<Uint8Array> {
  const hash = mechanism === "SCRAM-SHA-256" ? "sha256" : "sha512";
  return pbkdf2(hash, encoder.encode(password), salt, iterations);
}

export function scramKeys(mechanism: ScramMechanism, saltedPassword: Uint8Array): ScramKeys {
  const hash = HASHES[mechanism];
  return {
    storedKey: hash(hmac(hash, saltedPassword, encoder.encode("Client Key"))),
    serverKey: hmac(hash, saltedPassword, encoder.encode("Server Key")),
  };
}

/**
 * `n,,` or `n,a=NAME,`, then `n=NAME,r=NONCE` and optional extensions, which are ignored. A mandatory extension (`m=`)
 * does not match.
 */
const CLIENT_FIRST = /^([ny],(?:a=([^,]*))?,)(n=([^,]*),r=([\x21-\x2b\x2d-\x7e]{1,256})(?:,.*)?)$/;
const SERVER_FIRST = /^r=([\x21-\x2b\x2d-\x7e]+),s=([A-Za-z0-9+/=]+),i=([1-9][0-9]{0,9})$/;

/** The broker's response to one client message. */
export interface ScramResponse {
  readonly reply: Uint8Array;
  /** The authenticated user, or null if the exchange needs another message. */
  readonly user: string | null;
}

/** The server side of one SCRAM exchange. */
export class ScramServer {
  readonly #mechanism: ScramMechanism;
  readonly #nonce: string;
  readonly #credentialOf: (user: string) => ScramCredential;
  #exchange: { user: string; credential: ScramCredential; finalStarts: string[]; firstMessages: string } | null = null;

  /** `nonce` must be printable ASCII without commas, and unique to this exchange. */
  constructor(mechanism: ScramMechanism, nonce: string, credentialOf: (user: string) => ScramCredential) {
    this.#mechanism = mechanism;
    this.#nonce = nonce;
    this.#credentialOf = credentialOf;
  }

  /** Processes a client message. Returns null if it is malformed or the password is wrong, which ends the exchange. */
  evaluate(message: Uint8Array): ScramResponse | null {
    const text = decodeUtf8(message);
    if (text === null) return null;
    return this.#exchange === null ? this.#evaluateFirst(text) : this.#evaluateFinal(text);
  }

  #evaluateFirst(text: string): ScramResponse | null {
    const match = CLIENT_FIRST.exec(text);
    const user = match === null ? null : readName(match[4]!);
    if (match === null || user === null) return null;
    const [, header = "", onBehalfOf = "", bare, , clientNonce] = match;
    // Impersonation is not supported: the authorization id must be the user.
    if (onBehalfOf !== "" && readName(onBehalfOf) !== user) return null;
    const credential = this.#credentialOf(user);
    const nonce = clientNonce + this.#nonce;
    const reply = `r=${nonce},s=${encodeBase64(credential.salt)},i=${credential.iterations}`;
    // Older librdkafka versions (2.0 in Debian 12) repeat the client nonce before the combined nonce. The proof still
    // covers the server nonce.
    const finalStarts = [nonce, clientNonce + nonce].map((each) =>
      `c=${encodeBase64(encoder.encode(header))},r=${each}`
    );
    this.#exchange = { user, credential, finalStarts, firstMessages: `${bare},${reply}` };
    return { reply: encoder.encode(reply), user: null };
  }

  #evaluateFinal(text: string): ScramResponse | null {
    const { user, credential, finalStarts, firstMessages } = this.#exchange!;
    const withoutProof = finalStarts.find((start) => text.startsWith(`${start},p=`));
    const proof = withoutProof === undefined ? null : decodeBase64(text.slice(`${withoutProof},p=`.length));
    const hash = HASHES[this.#mechanism];
    if (proof === null || proof.length !== hash.outputLen) return null;
    const authMessage = encoder.encode(`${firstMessages},${withoutProof}`);
    for (const { storedKey, serverKey } of credential.keys) {
      const clientKey = xor(proof, hmac(hash, storedKey, authMessage));
      if (!equalBytes(hash(clientKey), storedKey)) continue;
      return { reply: encoder.encode(`v=${encodeBase64(hmac(hash, serverKey, authMessage))}`), user };
    }
    return null;
  }
}

/** The client side of one SCRAM exchange. */
export class ScramClient {
  readonly #mechanism: ScramMechanism;
  readonly #password: string;
  readonly #nonce: string;
  readonly #bare: string;
  readonly #pbkdf2: Pbkdf2;
  #signature: string | null = null;

  constructor(
    pbkdf2: Pbkdf2,
    mechanism: ScramMechanism,
    { user, password }: { readonly user: string; readonly password: string },
    nonce: string,
  ) {
    this.#pbkdf2 = pbkdf2;
    this.#mechanism = mechanism;
    this.#password = password;
    this.#nonce = nonce;
    this.#bare = `n=${user.replaceAll("=", "=3D").replaceAll(",", "=2C")},r=${nonce}`;
  }

  first(): Uint8Array {
    return encoder.encode(`n,,${this.#bare}`);
  }

  /** Returns the client-final message with the proof, or null if the server-first message is invalid. */
  async final(serverFirst: Uint8Array): Promise<Uint8Array | null> {
    const text = decodeUtf8(serverFirst);
    const match = text === null ? null : SERVER_FIRST.exec(text);
    if (match === null) return null;
    const [, nonce = "", saltText = "", iterationsText] = match;
    const salt = decodeBase64(saltText);
    const iterations = Number(iterationsText);
    const isNonceValid = nonce.startsWith(this.#nonce) && nonce.length > this.#nonce.length;
    // Too few iterations would let the broker brute-force the password, and too many would stall this client.
    const areIterationsValid = iterations >= LIMITS.scramIterationsMin && iterations <= LIMITS.scramIterationsMax;
    if (salt === null || !isNonceValid || !areIterationsValid) return null;
    const hash = HASHES[this.#mechanism];
    const salted = await saltPassword(this.#pbkdf2, this.#mechanism, this.#password, salt, iterations);
    const clientKey = hmac(hash, salted, encoder.encode("Client Key"));
    const withoutProof = `c=biws,r=${nonce}`;
    const authMessage = encoder.encode(`${this.#bare},${text},${withoutProof}`);
    const proof = xor(clientKey, hmac(hash, hash(clientKey), authMessage));
    this.#signature = encodeBase64(hmac(hash, scramKeys(this.#mechanism, salted).serverKey, authMessage));
    return encoder.encode(`${withoutProof},p=${encodeBase64(proof)}`);
  }

  /** Verifies the server signature, which proves that the broker knows the user's keys. */
  verifyServerFinal(serverFinal: Uint8Array): boolean {
    return this.#signature !== null && decodeUtf8(serverFinal) === `v=${this.#signature}`;
  }
}

/** Unescapes a SCRAM name, in which `=2C` is a comma and `=3D` an equals sign. Returns null if the name is invalid. */
function readName(escaped: string): string | null {
  if (escaped === "" || /=(?!2C|3D)/.test(escaped)) return null;
  return escaped.replaceAll("=2C", ",").replaceAll("=3D", "=");
}

function xor(left: Uint8Array, right: Uint8Array): Uint8Array {
  return left.map((byte, at) => byte ^ right[at]!);
}

/** Constant-time comparison: the running time does not reveal where the inputs differ. */
export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  let difference = 0;
  for (let at = 0; at < left.length; at += 1) difference |= left[at]! ^ right[at]!;
  return difference === 0;
}
