/**
 * SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), both sides, as Kafka speaks them: no channel binding, passwords as
 * their UTF-8 bytes. The password never travels; a thief of the stored keys cannot sign in with them.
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

/** What a broker keeps in place of a password. */
export interface ScramKeys {
  readonly storedKey: Uint8Array;
  readonly serverKey: Uint8Array;
}

export interface ScramCredential {
  readonly salt: Uint8Array;
  readonly iterations: number;
  /** Of each password that is taken; none: all are refused. */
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

/** `n,,` or `n,a=NAME,`, then `n=NAME,r=NONCE` and extensions, which are passed over. Mandatory ones begin with `m=`. */
const CLIENT_FIRST = /^([ny],(?:a=([^,]*))?,)(n=([^,]*),r=([\x21-\x2b\x2d-\x7e]{1,256})(?:,.*)?)$/;
const SERVER_FIRST = /^r=([\x21-\x2b\x2d-\x7e]+),s=([A-Za-z0-9+/=]+),i=([1-9][0-9]{0,9})$/;

/** The broker's answer to a message of the client. */
export interface ScramAnswer {
  readonly reply: Uint8Array;
  /** The user that has proved to know the password; null: another message must follow. */
  readonly user: string | null;
}

/** One sign-in on the broker's side. */
export class ScramServer {
  readonly #mechanism: ScramMechanism;
  readonly #nonce: string;
  readonly #credentialOf: (user: string) => ScramCredential;
  #begun: { user: string; credential: ScramCredential; finalStarts: string[]; firstMessages: string } | null = null;

  /** `nonce`: visible ASCII without a comma, new for each sign-in. */
  constructor(mechanism: ScramMechanism, nonce: string, credentialOf: (user: string) => ScramCredential) {
    this.#mechanism = mechanism;
    this.#nonce = nonce;
    this.#credentialOf = credentialOf;
  }

  /** Null: the message is none of SCRAM's, or the password is wrong. The sign-in is over then. */
  take(message: Uint8Array): ScramAnswer | null {
    const text = decodeUtf8(message);
    if (text === null) return null;
    return this.#begun === null ? this.#takeFirst(text) : this.#takeFinal(text);
  }

  #takeFirst(text: string): ScramAnswer | null {
    const match = CLIENT_FIRST.exec(text);
    const user = match === null ? null : readName(match[4]!);
    if (match === null || user === null) return null;
    const [, header = "", onBehalfOf = "", bare, , clientNonce] = match;
    // No user may act for another.
    if (onBehalfOf !== "" && readName(onBehalfOf) !== user) return null;
    const credential = this.#credentialOf(user);
    const nonce = clientNonce + this.#nonce;
    const reply = `r=${nonce},s=${encodeBase64(credential.salt)},i=${credential.iterations}`;
    // Older librdkafka (2.0 in Debian 12) repeats its own nonce before the whole one. The proof covers ours all the same.
    const finalStarts = [nonce, clientNonce + nonce].map((each) =>
      `c=${encodeBase64(encoder.encode(header))},r=${each}`
    );
    this.#begun = { user, credential, finalStarts, firstMessages: `${bare},${reply}` };
    return { reply: encoder.encode(reply), user: null };
  }

  #takeFinal(text: string): ScramAnswer | null {
    const { user, credential, finalStarts, firstMessages } = this.#begun!;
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

/** One sign-in on the client's side. */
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

  /** The proof; null: the broker's message is none that a broker may send. */
  async final(serverFirst: Uint8Array): Promise<Uint8Array | null> {
    const text = decodeUtf8(serverFirst);
    const match = text === null ? null : SERVER_FIRST.exec(text);
    if (match === null) return null;
    const [, nonce = "", saltText = "", iterationsText] = match;
    const salt = decodeBase64(saltText);
    const iterations = Number(iterationsText);
    const isNew = nonce.startsWith(this.#nonce) && nonce.length > this.#nonce.length;
    // Few rounds would let the broker guess the password, many would hold this program up.
    const isFair = iterations >= LIMITS.scramIterationsMin && iterations <= LIMITS.scramIterationsMax;
    if (salt === null || !isNew || !isFair) return null;
    const hash = HASHES[this.#mechanism];
    const salted = await saltPassword(this.#pbkdf2, this.#mechanism, this.#password, salt, iterations);
    const clientKey = hmac(hash, salted, encoder.encode("Client Key"));
    const withoutProof = `c=biws,r=${nonce}`;
    const authMessage = encoder.encode(`${this.#bare},${text},${withoutProof}`);
    const proof = xor(clientKey, hmac(hash, hash(clientKey), authMessage));
    this.#signature = encodeBase64(hmac(hash, scramKeys(this.#mechanism, salted).serverKey, authMessage));
    return encoder.encode(`${withoutProof},p=${encodeBase64(proof)}`);
  }

  /** Whether the broker has proved that it knows the user's keys too. */
  isAnsweredBy(serverFinal: Uint8Array): boolean {
    return this.#signature !== null && decodeUtf8(serverFinal) === `v=${this.#signature}`;
  }
}

/** A name as SCRAM writes it, where `=2C` is a comma and `=3D` an equals sign; null: it is none. */
function readName(written: string): string | null {
  if (written === "" || /=(?!2C|3D)/.test(written)) return null;
  return written.replaceAll("=2C", ",").replaceAll("=3D", "=");
}

function xor(left: Uint8Array, right: Uint8Array): Uint8Array {
  return left.map((byte, at) => byte ^ right[at]!);
}

/** Whether both are the same. Takes as long wherever they differ, so that its time tells nothing of a secret. */
export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  let difference = 0;
  for (let at = 0; at < left.length; at += 1) difference |= left[at]! ^ right[at]!;
  return difference === 0;
}
