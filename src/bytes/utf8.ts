/**
 * Strict UTF-8: invalid input is rejected, and a byte order mark is an ordinary character. By default, the runtimes
 * drop the mark and replace invalid input with U+FFFD.
 */

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const LENIENT_DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/** ASCII strings up to this length are decoded in JavaScript, which is cheaper than a call to the native decoder. */
const SHORT_BYTES = 24;

/** Decodes `bytes[start, end)`. Returns null for invalid UTF-8. */
export function decodeUtf8(bytes: Uint8Array, start = 0, end: number = bytes.length): string | null {
  if (end - start <= SHORT_BYTES) {
    const text = shortAscii(bytes, start, end);
    if (text !== null) return text;
  }
  try {
    // A view of a small array forces the runtime to move its bytes, which costs as much as decoding them.
    return DECODER.decode(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end));
  } catch {
    return null;
  }
}

/** Replaces invalid UTF-8 with U+FFFD. Use it only for fields that Kafka decodes the same way, such as header names. */
export function decodeUtf8Leniently(bytes: Uint8Array): string {
  const text = bytes.length <= SHORT_BYTES ? shortAscii(bytes, 0, bytes.length) : null;
  return text ?? LENIENT_DECODER.decode(bytes);
}

/** Returns null if the string has a lone surrogate, which UTF-8 cannot encode. */
export function encodeUtf8(text: string): Uint8Array | null {
  return text.isWellFormed() ? ENCODER.encode(text) : null;
}

/** Returns the UTF-8 length. A lone surrogate counts as three bytes, because encoders replace it with U+FFFD. */
export function utf8Bytes(text: string): number {
  let bytes = text.length;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit < 0x80) continue;
    if (unit < 0x800) {
      bytes += 1;
    } else {
      bytes += 2;
      // A surrogate pair is two code units and four bytes.
      if (unit >= 0xd800 && unit < 0xdc00 && isLowSurrogate(text.charCodeAt(at + 1))) at++;
    }
  }
  return bytes;
}

/** Writes the string at `at` and returns the position after it. `into` must have space for `utf8Bytes(text)` bytes. */
export function writeUtf8(into: Uint8Array, at: number, text: string): number {
  if (text.length <= 2 * SHORT_BYTES) {
    let unit = 0;
    let index = 0;
    for (; index < text.length && (unit = text.charCodeAt(index)) < 0x80; index++) into[at + index] = unit;
    if (index === text.length) return at + index;
  }
  return at + ENCODER.encodeInto(text, into.subarray(at)).written;
}

/**
 * Whether `bytes[start, end)` is valid UTF-8: no overlong or truncated sequences, surrogates, or values above U+10FFFF.
 */
export function isValidUtf8(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
  let at = start;
  while (at < end) {
    const first = bytes[at]!;
    if (first < 0x80) {
      at++;
    } else if (first < 0xe0) {
      if (first < 0xc2 || at + 1 >= end || !isContinuation(bytes[at + 1]!)) return false;
      at += 2;
    } else if (first < 0xf0) {
      if (at + 2 >= end || !isContinuation(bytes[at + 1]!) || !isContinuation(bytes[at + 2]!)) return false;
      const second = bytes[at + 1]!;
      if ((first === 0xe0 && second < 0xa0) || (first === 0xed && second > 0x9f)) return false;
      at += 3;
    } else {
      if (first > 0xf4 || at + 3 >= end) return false;
      const second = bytes[at + 1]!;
      if (!isContinuation(second) || !isContinuation(bytes[at + 2]!) || !isContinuation(bytes[at + 3]!)) return false;
      if ((first === 0xf0 && second < 0x90) || (first === 0xf4 && second > 0x8f)) return false;
      at += 4;
    }
  }
  return true;
}

function isContinuation(byte: number): boolean {
  return (byte & 0xc0) === 0x80;
}

/** Returns false for NaN, which `charCodeAt` returns past the end of the string. */
function isLowSurrogate(unit: number): boolean {
  return unit >= 0xdc00 && unit < 0xe000;
}

/** Returns null unless every byte is ASCII. */
function shortAscii(bytes: Uint8Array, start: number, end: number): string | null {
  let text = "";
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!;
    if (byte > 0x7f) return null;
    text += String.fromCharCode(byte);
  }
  return text;
}
