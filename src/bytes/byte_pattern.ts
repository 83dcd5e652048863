/**
 * Substring search in bytes, ignoring ASCII case (Boyer-Moore-Horspool). It checks the last byte of each candidate
 * window and skips ahead as far as that byte allows.
 */
export class BytePattern {
  readonly #folded: Uint8Array;
  /** The shift table: how far to advance when a window ends with this lowercased byte. */
  readonly #steps: Uint32Array;

  constructor(text: Uint8Array) {
    this.#folded = text.map((byte) => FOLDED[byte]!);
    this.#steps = new Uint32Array(256).fill(text.length);
    for (let at = 0; at < text.length - 1; at++) this.#steps[this.#folded[at]!] = text.length - 1 - at;
  }

  isIn(bytes: Uint8Array): boolean {
    const folded = this.#folded;
    const steps = this.#steps;
    const last = folded.length - 1;
    if (last < 0) return true;
    for (let end = last; end < bytes.length;) {
      const byte = FOLDED[bytes[end]!]!;
      let left = last;
      if (byte === folded[last]) {
        while (left > 0 && FOLDED[bytes[end - last + left - 1]!] === folded[left - 1]) left--;
      }
      if (left === 0 && byte === folded[last]) return true;
      end += steps[byte]!;
    }
    return false;
  }
}

/** Maps each byte to its ASCII lowercase equivalent. */
const FOLDED = Uint8Array.from({ length: 256 }, (_, byte) => byte >= 0x41 && byte <= 0x5a ? byte + 32 : byte);
