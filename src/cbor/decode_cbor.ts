/**
 * A strict decoder for the part of CBOR (RFC 8949) that has a meaning in JSON, plus byte strings.
 *
 * It is ours and not cbor-x's, because that library takes what we must refuse (equal keys, tags, text that is not UTF-8,
 * integers that a number cannot hold), so a check of the whole input would have to run before it. Reading once is also
 * quicker: 1,000 records with a key of 8 bytes and a value of 1 KB take 0.11 ms here on Bun and on Deno; cbor-x 1.6.8
 * without any check takes 0.28 ms and 0.14 ms.
 */
import { assert } from "../base/assert.ts";
import { LIMITS } from "../base/limits.ts";
import { float32At, float64At, int16At } from "../bytes/big_endian.ts";
import { concatBytes } from "../bytes/concat.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";

/** What a decoded item can be. Byte strings are views into the input. */
export type CborValue = null | boolean | number | string | Uint8Array | CborValue[] | { [key: string]: CborValue };

export interface DecodeCborOptions {
  /** How many arrays and maps may lie in each other; a scalar has depth 0. At most 64, since the decoder recurses. */
  readonly depthMax: number;
  /** How many items (values, map keys, containers) there may be. Default `LIMITS.bodyItemsMax`. */
  readonly itemsMax?: number;
}

const BYTES = 2;
const TEXT = 3;
const INDEFINITE = 31;
const BREAK = 0xff;
/** Texts up to this length may be remembered, in so many places (a power of two). */
const KNOWN_BYTES = 24;
const KNOWN_TEXTS = 64;
/** A shorter input repeats too few values to be worth a table. */
const REPEATING_BYTES_MIN = 512;
type KnownTexts = (string | undefined)[];
/** All requests have the same few keys. The runtime would look each new string up before it can name a member. */
const KNOWN_KEYS: KnownTexts = Array.from({ length: KNOWN_TEXTS });
/** An argument that stands for "until the break". */
const UNTIL_BREAK = -1;

/**
 * The one item that `bytes` hold, or why they hold none. Integers are numbers within ±(2^53 − 1), floats are finite, maps
 * are plain objects with text keys, no two equal and none `__proto__`. Refused: tags, undefined and other simple values,
 * bytes after the item. Lengths are held against the bytes that are left before anything is allocated by them.
 */
export function decodeCbor(
  bytes: Uint8Array,
  options: DecodeCborOptions,
): { readonly value: CborValue } | { readonly fault: string } {
  assert(options.depthMax <= LIMITS.bodyDepthMax, () => `A depth of ${options.depthMax} may end the stack`);
  const decoder = new Decoder(bytes, options.itemsMax ?? LIMITS.bodyItemsMax);
  const value = decoder.item(options.depthMax);
  if (decoder.fault === null && decoder.at !== bytes.length) {
    decoder.fail(`${bytes.length - decoder.at} bytes are left over`);
  }
  return decoder.fault === null ? { value } : { fault: decoder.fault };
}

/** Whether `decodeCbor` found a fault. */
export function isCborFault(
  answer: { readonly value: CborValue } | { readonly fault: string },
): answer is { readonly fault: string } {
  return "fault" in answer;
}

/** Like `ByteReader`, it keeps the first fault and does nothing more after it: every loop looks at `fault`. */
class Decoder {
  readonly bytes: Uint8Array;
  at = 0;
  fault: string | null = null;
  #itemsLeft: number;
  /** Short texts of this input that were decoded before, by a small hash. Values may be secret: none outlasts its input. */
  readonly #knownValues: KnownTexts | null;

  constructor(bytes: Uint8Array, itemsMax: number) {
    this.bytes = bytes;
    this.#itemsLeft = itemsMax;
    this.#knownValues = bytes.length < REPEATING_BYTES_MIN ? null : [];
  }

  fail(fault: string): null {
    this.fault ??= `${fault}, at byte ${this.at}`;
    return null;
  }

  /** The next item; `depthLeft` more containers may open. */
  item(depthLeft: number): CborValue {
    if (!this.#countItem()) return null;
    if (this.at >= this.bytes.length) return this.fail("The input ends early");
    const initial = this.bytes[this.at++]!;
    const major = initial >>> 5;
    if (major === 7) return this.#simple(initial);
    if (major === 6) return this.fail("Tags are not accepted");
    const argument = this.#argument(initial);
    if (this.fault !== null) return null;
    if (major === BYTES) return argument === UNTIL_BREAK ? concatBytes(this.#chunks(BYTES)) : this.#take(argument);
    if (major === TEXT) return this.#text(argument, this.#knownValues);
    if (major === 4) return this.#array(argument, depthLeft);
    if (major === 5) return this.#map(argument, depthLeft);
    if (argument === UNTIL_BREAK) return this.fail("An integer has no indefinite length");
    const value = major === 0 ? argument : -1 - argument;
    return Number.isSafeInteger(value) ? value : this.fail("An integer is beyond 2^53");
  }

  #countItem(): boolean {
    if (this.#itemsLeft > 0) {
      this.#itemsLeft--;
      return this.fault === null;
    }
    this.fail("There are too many items");
    return false;
  }

  /** The argument of an initial byte: a value or a length; above 2^53 inexact, but never small. */
  #argument(initial: number): number {
    const info = initial & 31;
    if (info < 24) return info;
    if (info === INDEFINITE) return UNTIL_BREAK;
    const at = this.at;
    const left = this.bytes.length - at;
    const width = info > 27 ? 0 : 1 << (info - 24);
    if (width === 0) this.fail(`Additional information ${info} is reserved`);
    else if (width > left) this.fail("The input ends early");
    if (this.fault !== null) return 0;
    this.at = at + width;
    let argument = 0;
    for (let next = at; next < this.at; next++) argument = argument * 256 + this.bytes[next]!;
    return argument;
  }

  #take(length: number): Uint8Array {
    const at = this.at;
    if (length > this.bytes.length - at) {
      this.fail(`A string of ${length} bytes does not fit`);
      return this.bytes.subarray(at, at);
    }
    this.at = at + length;
    return this.bytes.subarray(at, at + length);
  }

  #text(argument: number, texts: KnownTexts | null): string {
    if (argument === UNTIL_BREAK) {
      let text = "";
      for (const chunk of this.#chunks(TEXT)) text += this.#decodeText(chunk, 0, chunk.length, null);
      return text;
    }
    const at = this.at;
    if (argument > this.bytes.length - at) {
      this.fail(`A string of ${argument} bytes does not fit`);
      return "";
    }
    this.at = at + argument;
    return this.#decodeText(this.bytes, at, this.at, texts);
  }

  #decodeText(bytes: Uint8Array, start: number, end: number, texts: KnownTexts | null): string {
    const length = end - start;
    // Without this, the same few names (`value`, `headers`, a trace id's) are put together again for every record.
    const slot = texts !== null && length > 1 && length <= KNOWN_BYTES
      ? (length * 31 + bytes[start]! * 7 + bytes[end - 1]!) & (KNOWN_TEXTS - 1)
      : -1;
    const known = slot < 0 ? undefined : texts![slot];
    if (known !== undefined && isAsciiText(known, bytes, start, end)) return known;
    const text = decodeUtf8(bytes, start, end);
    if (text === null) this.fail("A text string is not UTF-8");
    // Only ASCII has as many bytes as characters; another text could be taken for bytes that are not UTF-8.
    else if (slot >= 0 && text.length === length) texts![slot] = text;
    return text ?? "";
  }

  /** The pieces of a string of indefinite length: definite strings of the same type, up to the break. */
  #chunks(major: number): Uint8Array[] {
    const chunks: Uint8Array[] = [];
    while (this.#countItem() && !this.#takeBreak()) {
      const initial = this.bytes[this.at] ?? 0;
      if (initial >>> 5 !== major || (initial & 31) === INDEFINITE) this.fail("A chunk is not a string of its kind");
      this.at++;
      const length = this.#argument(initial);
      if (this.fault !== null) break;
      chunks.push(this.#take(length));
    }
    return chunks;
  }

  /** Whether the next byte was the break. Also true where the input has ended, which is a fault. */
  #takeBreak(): boolean {
    if (this.at >= this.bytes.length) {
      this.fail("The input ends early");
      return true;
    }
    if (this.bytes[this.at] !== BREAK) return false;
    this.at++;
    return true;
  }

  #array(count: number, depthLeft: number): CborValue {
    if (!this.#mayOpen(count, 1, depthLeft)) return null;
    const values: CborValue[] = [];
    while (this.fault === null && (count === UNTIL_BREAK ? !this.#takeBreak() : values.length < count)) {
      values.push(this.item(depthLeft - 1));
    }
    return values;
  }

  #map(count: number, depthLeft: number): CborValue {
    if (!this.#mayOpen(count, 2, depthLeft)) return null;
    const members: { [key: string]: CborValue } = {};
    let read = 0;
    while (this.fault === null && (count === UNTIL_BREAK ? !this.#takeBreak() : read < count)) {
      read++;
      const key = this.#key();
      if (this.fault !== null) return null;
      // Assigning `__proto__` would set the object's prototype, not a member.
      if (key === "__proto__") return this.fail("The key __proto__ is not accepted");
      if (Object.hasOwn(members, key)) return this.fail(`The key ${JSON.stringify(key)} is there twice`);
      members[key] = this.item(depthLeft - 1);
    }
    return members;
  }

  #key(): string {
    if (!this.#countItem()) return "";
    const initial = this.bytes[this.at] ?? 0;
    if (initial >>> 5 !== TEXT) {
      this.fail(this.at < this.bytes.length ? "A map's key is not a text string" : "The input ends early");
      return "";
    }
    this.at++;
    const argument = this.#argument(initial);
    return this.fault === null ? this.#text(argument, KNOWN_KEYS) : "";
  }

  /** Whether a container may open here: not too deep, and with no more items than bytes could hold. */
  #mayOpen(count: number, itemBytesMin: number, depthLeft: number): boolean {
    if (depthLeft <= 0) this.fail("The nesting is too deep");
    else if (count * itemBytesMin > this.bytes.length - this.at) this.fail(`A count of ${count} does not fit`);
    return this.fault === null;
  }

  #simple(initial: number): CborValue {
    switch (initial) {
      case 0xf4:
        return false;
      case 0xf5:
        return true;
      case 0xf6:
        return null;
      case 0xf7:
        return this.fail("Undefined is not accepted: leave the member out");
      case 0xf9:
      case 0xfa:
      case 0xfb:
        return this.#float(1 << (initial - 0xf8));
      case BREAK:
        return this.fail("A break stands where nothing is open");
      default:
        return this.fail("Simple values other than true, false and null are not accepted");
    }
  }

  #float(width: number): CborValue {
    const at = this.at;
    if (width > this.bytes.length - at) return this.fail("The input ends early");
    this.at = at + width;
    const { bytes } = this;
    const value = width === 2
      ? halfFloat(int16At(bytes, at) & 0xffff)
      : (width === 4 ? float32At : float64At)(bytes, at);
    return Number.isFinite(value) ? value : this.fail("A float is not finite");
  }
}

/** Whether `bytes[start, end)` say `text` in ASCII; false for any other text. */
function isAsciiText(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let at = start; at < end; at++) if (text.charCodeAt(at - start) !== bytes[at]!) return false;
  return true;
}

/** IEEE 754 binary16: 1 bit of sign, 5 of exponent, 10 of fraction (RFC 8949 appendix D). */
function halfFloat(bits: number): number {
  const exponent = (bits >>> 10) & 31;
  const fraction = bits & 1023;
  let value = Infinity;
  if (exponent === 0) value = fraction / 16_777_216;
  else if (exponent !== 31) value = (fraction + 1024) * 2 ** (exponent - 25);
  else if (fraction !== 0) value = NaN;
  return bits >= 0x8000 ? -value : value;
}
