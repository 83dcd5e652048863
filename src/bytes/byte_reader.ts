import { bigInt64At, float64At, int16At, int32At, int64At } from "./big_endian.ts";
import { decodeUtf8 } from "./utf8.ts";

const TWO_POW_32 = 4_294_967_296;
const EMPTY = new Uint8Array(0);

/**
 * Reads big-endian values sequentially from untrusted bytes.
 *
 * It never throws or reads out of bounds. The first error is stored in `error`, and all later reads return zero or an
 * empty value without advancing. A parser can therefore read straight through and check `error` only before it
 * allocates based on a value, and at the end. Byte strings are views into the input.
 */
export class ByteReader {
  readonly bytes: Uint8Array;
  readonly end: number;
  /** Position of the next read. */
  at: number;
  /** The first error, or null. */
  error: string | null = null;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.at = start;
    this.end = Math.min(end, bytes.length);
  }

  /** Remaining bytes, or zero after an error. */
  get left(): number {
    return this.error === null ? this.end - this.at : 0;
  }

  /** Records an error unless there already is one. Parsers may report their own errors with it. */
  fail(error: string): void {
    this.error ??= `${error} at byte ${this.at}`;
  }

  uint8(): number {
    const at = this.#take(1);
    return at < 0 ? 0 : this.bytes[at]!;
  }

  int8(): number {
    return this.uint8() << 24 >> 24;
  }

  uint16(): number {
    return this.int16() & 0xffff;
  }

  int16(): number {
    const at = this.#take(2);
    return at < 0 ? 0 : int16At(this.bytes, at);
  }

  uint32(): number {
    return this.int32() >>> 0;
  }

  int32(): number {
    const at = this.#take(4);
    return at < 0 ? 0 : int32At(this.bytes, at);
  }

  /** Exact within ±2^53. Larger values are rounded to the nearest double. */
  int64(): number {
    const at = this.#take(8);
    return at < 0 ? 0 : int64At(this.bytes, at);
  }

  bigInt64(): bigint {
    const at = this.#take(8);
    return at < 0 ? 0n : bigInt64At(this.bytes, at);
  }

  float64(): number {
    const at = this.#take(8);
    return at < 0 ? 0 : float64At(this.bytes, at);
  }

  /** At most five bytes, in [0, 2^32). */
  unsignedVarint(): number {
    if (this.error !== null) return 0;
    let value = 0;
    let at = this.at;
    for (let shift = 0; shift < 35; shift += 7) {
      if (at >= this.end) {
        this.fail("Truncated varint");
        return 0;
      }
      const byte = this.bytes[at++]!;
      if (shift === 28 && byte > 15) break;
      value |= (byte & 127) << shift;
      if (byte < 128) {
        this.at = at;
        return value >>> 0;
      }
    }
    this.fail("Varint exceeds 32 bits");
    return 0;
  }

  /** A zig-zag int32. */
  varint(): number {
    // Lengths and deltas are mostly below 64.
    if (this.error === null && this.at < this.end) {
      const byte = this.bytes[this.at]!;
      if (byte < 128) {
        this.at++;
        return (byte >>> 1) ^ -(byte & 1);
      }
    }
    const value = this.unsignedVarint();
    return (value >>> 1) ^ -(value & 1);
  }

  /** A zig-zag int64 of at most ten bytes. Exact within ±2^53, otherwise rounded to the nearest double. */
  varlong(): number {
    if (this.error !== null) return 0;
    let low = 0;
    let high = 0;
    let at = this.at;
    for (let shift = 0; shift < 70; shift += 7) {
      if (at >= this.end) {
        this.fail("Truncated varlong");
        return 0;
      }
      const byte = this.bytes[at++]!;
      if (shift === 63 && byte > 1) break;
      const bits = byte & 127;
      if (shift < 32) low |= bits << shift;
      if (shift === 28) high = bits >>> 4;
      else if (shift > 28) high |= bits << (shift - 32);
      if (byte < 128) {
        this.at = at;
        const sign = -(low & 1);
        const halfLow = ((low >>> 1) | (high << 31)) ^ sign;
        const halfHigh = (high >>> 1) ^ sign;
        return halfHigh * TWO_POW_32 + (halfLow >>> 0);
      }
    }
    this.fail("Varlong exceeds 64 bits");
    return 0;
  }

  /** Returns a view of the next `length` bytes. A negative or excessive length is an error. */
  take(length: number): Uint8Array {
    const at = this.#take(length);
    return at < 0 ? EMPTY : this.bytes.subarray(at, at + length);
  }

  skip(length: number): void {
    this.#take(length);
  }

  /** Decodes `length` bytes as a string. Invalid UTF-8 is an error. */
  text(length: number): string {
    const at = this.#take(length);
    if (at < 0) return "";
    const text = decodeUtf8(this.bytes, at, at + length);
    if (text === null) this.fail("Invalid UTF-8 string");
    return text ?? "";
  }

  /**
   * Returns `count` if the remaining bytes can hold that many items of at least `itemBytesMin` bytes. Otherwise records
   * an error and returns 0, so that a forged count allocates nothing.
   */
  checkCount(count: number, itemBytesMin: number): number {
    if (this.error !== null) return 0;
    if (count >= 0 && count * itemBytesMin <= this.end - this.at) return count;
    this.fail(`Count ${count} does not fit in the remaining ${this.end - this.at} bytes`);
    return 0;
  }

  /** Records an error if any bytes remain. */
  finish(): void {
    if (this.error === null && this.at !== this.end) this.fail(`${this.end - this.at} unexpected trailing bytes`);
  }

  /** Advances by `length` bytes and returns their start position, or −1 on error. */
  #take(length: number): number {
    if (this.error !== null) return -1;
    const at = this.at;
    if (length >= 0 && length <= this.end - at) {
      this.at = at + length;
      return at;
    }
    this.fail(length < 0 ? `Invalid length ${length}` : `Expected ${length} bytes but only ${this.end - at} remain`);
    return -1;
  }
}
