/** Strict base64 (RFC 4648 §4 and §5). Apart from alphabet and padding, each byte string has exactly one encoding. */

const STANDARD = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const URL_SAFE = `${STANDARD.slice(0, 62)}-_`;
/** Flags stored above a character's six bits in the table: valid in only one alphabet, or in neither. */
const STANDARD_ONLY = 0x40;
const URL_ONLY = 0x80;
const INVALID = 0x100;
const TABLE = buildTable();
const PADDING = 0x3d;
const STANDARD_CODES = new TextEncoder().encode(STANDARD);
const URL_CODES = new TextEncoder().encode(URL_SAFE);

/** Node.js supports `toBase64` since version 25. */
const HAS_ENCODER = typeof Uint8Array.prototype.toBase64 === "function";

/** Encodes with the standard alphabet and padding. */
export function encodeBase64(bytes: Uint8Array): string {
  return HAS_ENCODER ? bytes.toBase64() : encodeBase64Fallback(bytes, "base64");
}

/** Encodes with the URL-safe alphabet and no padding. */
export function encodeBase64Url(bytes: Uint8Array): string {
  return HAS_ENCODER
    ? bytes.toBase64({ alphabet: "base64url", omitPadding: true })
    : encodeBase64Fallback(bytes, "base64url");
}

/** Fallback for runtimes without `Uint8Array.toBase64`. Pads only with the standard alphabet. */
export function encodeBase64Fallback(bytes: Uint8Array, alphabet: "base64" | "base64url"): string {
  const codes = alphabet === "base64" ? STANDARD_CODES : URL_CODES;
  const restBytes = bytes.length % 3;
  const alignedBytes = bytes.length - restBytes;
  const charCount = alphabet === "base64" ? Math.ceil(bytes.length / 3) * 4 : Math.ceil(bytes.length * 4 / 3);
  const chars = new Uint8Array(charCount).fill(PADDING);
  let to = 0;
  for (let at = 0; at < alignedBytes; at += 3) {
    const word = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
    chars[to++] = codes[word >>> 18]!;
    chars[to++] = codes[(word >>> 12) & 63]!;
    chars[to++] = codes[(word >>> 6) & 63]!;
    chars[to++] = codes[word & 63]!;
  }
  if (restBytes > 0) {
    const word = (bytes[alignedBytes]! << 16) | ((bytes[alignedBytes + 1] ?? 0) << 8);
    chars[to++] = codes[word >>> 18]!;
    chars[to++] = codes[(word >>> 12) & 63]!;
    if (restBytes === 2) chars[to++] = codes[(word >>> 6) & 63]!;
  }
  return new TextDecoder().decode(chars);
}

/**
 * Decodes base64 in either alphabet, with or without padding. Returns null for an invalid character, whitespace (which
 * the runtimes' decoders skip), mixed alphabets, incorrect padding or nonzero trailing bits.
 */
export function decodeBase64(text: string): Uint8Array | null {
  const chars = charsWithoutPadding(text);
  const rest = chars & 3;
  if (chars < 0 || rest === 1) return null;
  const bytes = new Uint8Array((chars >>> 2) * 3 + (rest === 0 ? 0 : rest - 1));
  const table = TABLE;
  let flags = 0;
  let outside = 0;
  let to = 0;
  let at = 0;
  for (const end = chars - rest; at < end; at += 4) {
    const a = text.charCodeAt(at);
    const b = text.charCodeAt(at + 1);
    const c = text.charCodeAt(at + 2);
    const d = text.charCodeAt(at + 3);
    outside |= a | b | c | d;
    const first = table[a & 127]!;
    const second = table[b & 127]!;
    const third = table[c & 127]!;
    const fourth = table[d & 127]!;
    flags |= first | second | third | fourth;
    const word = ((first & 63) << 18) | ((second & 63) << 12) | ((third & 63) << 6) | (fourth & 63);
    bytes[to++] = word >>> 16;
    bytes[to++] = word >>> 8;
    bytes[to++] = word;
  }
  if (rest !== 0) {
    let word = 0;
    for (; at < chars; at++) {
      const code = text.charCodeAt(at);
      outside |= code;
      const entry = table[code & 127]!;
      flags |= entry;
      word = (word << 6) | (entry & 63);
    }
    // Two characters have 12 bits for one byte, three have 18 for two.
    const spareBits = rest === 2 ? 4 : 2;
    if ((word & ((1 << spareBits) - 1)) !== 0) return null;
    if (rest === 3) bytes[to++] = word >>> 10;
    bytes[to] = word >>> spareBits;
  }
  const mixed = STANDARD_ONLY | URL_ONLY;
  return outside > 127 || (flags & INVALID) !== 0 || (flags & mixed) === mixed ? null : bytes;
}

/** Like `decodeBase64`, but accepts only the URL-safe alphabet without padding. */
export function decodeBase64Url(text: string): Uint8Array | null {
  return /^[A-Za-z0-9_-]*$/.test(text) ? decodeBase64(text) : null;
}

/** The number of characters before the padding, or −1 when the padding is wrong. */
function charsWithoutPadding(text: string): number {
  const length = text.length;
  if (length === 0 || text.charCodeAt(length - 1) !== 0x3d) return length;
  if (length % 4 !== 0) return -1;
  return text.charCodeAt(length - 2) === 0x3d ? length - 2 : length - 1;
}

function buildTable(): Uint16Array {
  const table = new Uint16Array(128).fill(INVALID);
  for (let value = 0; value < 64; value++) table[STANDARD.charCodeAt(value)] = value;
  table["+".charCodeAt(0)] = 62 | STANDARD_ONLY;
  table["/".charCodeAt(0)] = 63 | STANDARD_ONLY;
  table["-".charCodeAt(0)] = 62 | URL_ONLY;
  table["_".charCodeAt(0)] = 63 | URL_ONLY;
  return table;
}
