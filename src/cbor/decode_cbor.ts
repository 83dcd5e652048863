/**
 * A strict decoder for the JSON-compatible subset of CBOR (RFC 8949), plus byte strings.
 *
 * cbor-x accepts input that must be rejected (duplicate keys, tags, invalid UTF-8, unsafe integers), so it would need a
 * separate validation pass. A single pass is also faster: 1,000 records with 8-byte keys and 1 KB values decode in 0.11
 * ms on Bun and on Deno, compared with 0.28 ms and 0.14 ms for cbor-x 1.6.8 without validation.
 */
import { assert } from "../base/assert.ts";
import { LIMITS } from "../base/limits.ts";
import { float32At, float64At, int16At } from "../bytes/big_endian.ts";
import { concatBytes } from "../bytes/concat.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";

/** A decoded item. Byte strings are views into the input. */
export type CborValue = null | boolean | number | string | Uint8Array | CborValue[] | { [key: string]: CborValue };

export interface DecodeCborOptions {
  /** Maximum nesting of arrays and maps, where a scalar has depth 0. At most 64, because the decoder is recursive. */
  readonly depthMax: number;
  /** Maximum number of items (values, map keys and containers). Defaults to `LIMITS.bodyItemsMax`. */
  readonly itemsMax?: number;
}

const BYTES = 2;
const TEXT = 3;
const INDEFINITE = 31;
const BREAK = 0xff;
/** The maximum length of a cached string, and the number of cache slots (a power of two). */
const CACHED_STRING_BYTES_MAX = 24;
const STRING_CACHE_SLOTS = 64;
/** Shorter inputs repeat too few values to justify a cache. */
const REPEATING_BYTES_MIN = 512;
type StringCache = (string | undefined)[];
/** All requests use the same few map keys. Caching them saves the runtime from interning a new string for each. */
const KEY_CACHE: StringCache = Array.from({ length: STRING_CACHE_SLOTS });
/** The argument value that represents an indefinite length. */
const UNTIL_BREAK = -1;

/**
 * Decodes exactly one item, or returns an error. Integers must be within ±(2^53 − 1) and floats must be finite. Maps
 * become plain objects and need unique string keys other than `__proto__`. Tags, undefined, other simple values and
 * trailing bytes are rejected. Lengths are checked against the remaining input before any allocation.
 */
export function decodeCbor(
  bytes: Uint8Array,
  options: DecodeCborOptions,
): { readonly value: CborValue } | { readonly error: string } {
  assert(options.depthMax <= LIMITS.bodyDepthMax, () => `depthMax ${options.depthMax} could overflow the stack`);
  const decoder = new Decoder(bytes, options.itemsMax ?? LIMITS.bodyItemsMax);
  const value = decoder.item(options.depthMax);
  if (decoder.error === null && decoder.at !== bytes.length) {
    decoder.fail(`${bytes.length - decoder.at} unexpected trailing bytes`);
  }
  return decoder.error === null ? { value } : { error: decoder.error };
}

/**
 * Estimates the memory for decoding and validating `bytes`, without allocating any. The result covers at least the part
 * of invalid input that precedes the error.
 */
export function cborCostBytes(bytes: Uint8Array): number {
  let items = 0;
  let textBytes = 0;
  for (let at = 0; at < bytes.length && items <= LIMITS.bodyItemsMax; items++) {
    const initial = bytes[at++]!;
    const info = initial & 31;
    const end = Math.min(bytes.length, info < 24 || info > 27 ? at : at + (1 << (info - 24)));
    let argument = info < 24 ? info : 0;
    while (at < end) argument = argument * 256 + bytes[at++]!;
    const major = initial >>> 5;
    if (major === TEXT) textBytes += Math.min(argument, bytes.length - at);
    if (major === TEXT || major === BYTES) at += argument;
  }
  // Text is decoded to two bytes per character at worst, and may be quoted in an error.
  return items * LIMITS.documentItemBytes + 4 * textBytes;
}

/** Whether `decodeCbor` returned an error. */
export function isCborError(
  result: { readonly value: CborValue } | { readonly error: string },
): result is { readonly error: string } {
  return "error" in result;
}

/** Like `ByteReader`, it records the first error and then stops. Every loop checks `error`. */
class Decoder {
  readonly bytes: Uint8Array;
  at = 0;
  error: string | null = null;
  #itemsLeft: number;
  /** Short strings already decoded from this input, by hash. Values may be secret, so the cache is per input. */
  readonly #valueCache: StringCache | null;

  constructor(bytes: Uint8Array, itemsMax: number) {
    this.bytes = bytes;
    this.#itemsLeft = itemsMax;
    this.#valueCache = bytes.length < REPEATING_BYTES_MIN ? null : [];
  }

  fail(error: string): null {
    this.error ??= `${error}, at byte ${this.at}`;
    return null;
  }

  /** Decodes the next item, which may nest `depthLeft` more containers. */
  item(depthLeft: number): CborValue {
    if (!this.#countItem()) return null;
    if (this.at >= this.bytes.length) return this.fail("Unexpected end of input");
    const initial = this.bytes[this.at++]!;
    const major = initial >>> 5;
    if (major === 7) return this.#simple(initial);
    if (major === 6) return this.fail("Tags are not supported");
    const argument = this.#argument(initial);
    if (this.error !== null) return null;
    if (major === BYTES) return argument === UNTIL_BREAK ? concatBytes(this.#chunks(BYTES)) : this.#take(argument);
    if (major === TEXT) return this.#text(argument, this.#valueCache);
    if (major === 4) return this.#array(argument, depthLeft);
    if (major === 5) return this.#map(argument, depthLeft);
    if (argument === UNTIL_BREAK) return this.fail("An integer cannot have an indefinite length");
    const value = major === 0 ? argument : -1 - argument;
    return Number.isSafeInteger(value) ? value : this.fail("Integer is outside the safe range of ±(2^53 - 1)");
  }

  #countItem(): boolean {
    if (this.#itemsLeft > 0) {
      this.#itemsLeft--;
      return this.error === null;
    }
    this.fail("Too many items");
    return false;
  }

  /** Reads the argument (a value or a length) of an initial byte. Above 2^53 it is inexact but never wraps around. */
  #argument(initial: number): number {
    const info = initial & 31;
    if (info < 24) return info;
    if (info === INDEFINITE) return UNTIL_BREAK;
    const at = this.at;
    const left = this.bytes.length - at;
    const width = info > 27 ? 0 : 1 << (info - 24);
    if (width === 0) this.fail(`Additional information ${info} is reserved`);
    else if (width > left) this.fail("Unexpected end of input");
    if (this.error !== null) return 0;
    this.at = at + width;
    let argument = 0;
    for (let next = at; next < this.at; next++) argument = argument * 256 + this.bytes[next]!;
    return argument;
  }

  #take(length: number): Uint8Array {
    const at = this.at;
    if (length > this.bytes.length - at) {
      this.fail(`String of ${length} bytes exceeds the remaining input`);
      return this.bytes.subarray(at, at);
    }
    this.at = at + length;
    return this.bytes.subarray(at, at + length);
  }

  #text(argument: number, cache: StringCache | null): string {
    if (argument === UNTIL_BREAK) {
      let text = "";
      for (const chunk of this.#chunks(TEXT)) text += this.#decodeText(chunk, 0, chunk.length, null);
      return text;
    }
    const at = this.at;
    if (argument > this.bytes.length - at) {
      this.fail(`String of ${argument} bytes exceeds the remaining input`);
      return "";
    }
    this.at = at + argument;
    return this.#decodeText(this.bytes, at, this.at, cache);
  }

  #decodeText(bytes: Uint8Array, start: number, end: number, cache: StringCache | null): string {
    const length = end - start;
    // The cache avoids decoding the same few names (`value`, `headers`, a trace id header) for every record.
    const slot = cache !== null && length > 1 && length <= CACHED_STRING_BYTES_MAX
      ? (length * 31 + bytes[start]! * 7 + bytes[end - 1]!) & (STRING_CACHE_SLOTS - 1)
      : -1;
    const cached = slot < 0 ? undefined : cache![slot];
    if (cached !== undefined && isAsciiText(cached, bytes, start, end)) return cached;
    const text = decodeUtf8(bytes, start, end);
    if (text === null) this.fail("Invalid UTF-8 in a text string");
    // Cache only ASCII (one byte per character). Any other string could match a byte sequence that is invalid UTF-8.
    else if (slot >= 0 && text.length === length) cache![slot] = text;
    return text ?? "";
  }

  /** Reads the chunks of an indefinite-length string: definite-length strings of the same type, up to the break. */
  #chunks(major: number): Uint8Array[] {
    const chunks: Uint8Array[] = [];
    while (this.#countItem() && !this.#takeBreak()) {
      const initial = this.bytes[this.at] ?? 0;
      if (initial >>> 5 !== major || (initial & 31) === INDEFINITE) {
        this.fail("Invalid chunk in an indefinite-length string");
      }
      this.at++;
      const length = this.#argument(initial);
      if (this.error !== null) break;
      chunks.push(this.#take(length));
    }
    return chunks;
  }

  /** Consumes the next byte if it is a break. At the end of the input, records an error and also returns true. */
  #takeBreak(): boolean {
    if (this.at >= this.bytes.length) {
      this.fail("Unexpected end of input");
      return true;
    }
    if (this.bytes[this.at] !== BREAK) return false;
    this.at++;
    return true;
  }

  #array(count: number, depthLeft: number): CborValue {
    if (!this.#checkContainer(count, 1, depthLeft)) return null;
    const values: CborValue[] = [];
    while (this.error === null && (count === UNTIL_BREAK ? !this.#takeBreak() : values.length < count)) {
      values.push(this.item(depthLeft - 1));
    }
    return values;
  }

  #map(count: number, depthLeft: number): CborValue {
    if (!this.#checkContainer(count, 2, depthLeft)) return null;
    const fields: { [key: string]: CborValue } = {};
    let read = 0;
    while (this.error === null && (count === UNTIL_BREAK ? !this.#takeBreak() : read < count)) {
      read++;
      const key = this.#key();
      if (this.error !== null) return null;
      // Assigning `__proto__` would set the object's prototype instead of a property.
      if (key === "__proto__") return this.fail("The key __proto__ is not allowed");
      if (Object.hasOwn(fields, key)) return this.fail(`Duplicate key ${JSON.stringify(key)}`);
      fields[key] = this.item(depthLeft - 1);
    }
    return fields;
  }

  #key(): string {
    if (!this.#countItem()) return "";
    const initial = this.bytes[this.at] ?? 0;
    if (initial >>> 5 !== TEXT) {
      this.fail(this.at < this.bytes.length ? "Map keys must be text strings" : "Unexpected end of input");
      return "";
    }
    this.at++;
    const argument = this.#argument(initial);
    return this.error === null ? this.#text(argument, KEY_CACHE) : "";
  }

  /** Checks that a container is within the depth limit and that the remaining input can hold its items. */
  #checkContainer(count: number, itemBytesMin: number, depthLeft: number): boolean {
    if (depthLeft <= 0) this.fail("Nesting is too deep");
    else if (count * itemBytesMin > this.bytes.length - this.at) {
      this.fail(`Count ${count} exceeds the remaining input`);
    }
    return this.error === null;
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
        return this.fail("Undefined is not supported; omit the field instead");
      case 0xf9:
      case 0xfa:
      case 0xfb:
        return this.#float(1 << (initial - 0xf8));
      case BREAK:
        return this.fail("Unexpected break outside an indefinite-length item");
      default:
        return this.fail("Simple values other than true, false and null are not supported");
    }
  }

  #float(width: number): CborValue {
    const at = this.at;
    if (width > this.bytes.length - at) return this.fail("Unexpected end of input");
    this.at = at + width;
    const { bytes } = this;
    const value = width === 2
      ? halfFloat(int16At(bytes, at) & 0xffff)
      : (width === 4 ? float32At : float64At)(bytes, at);
    return Number.isFinite(value) ? value : this.fail("Floats must be finite");
  }
}

/** Whether `bytes[start, end)` is the encoding of the ASCII string `text`. */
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
