/**
 * HPACK's Huffman code (RFC 7541, appendix B). The code is canonical (codes of equal length are in symbol order), so it
 * can be rebuilt from the code lengths alone.
 */

/** The code length in bits for each byte from 0 to 255, as one base-36 digit each. */
const CODE_BITS = "dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6cad67777777777777777777777878djde6" +
  "f56565666577666567655677777fbeds" +
  "kmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmolmnnllmlnmnnkmmmnmmnqqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrq";
const BITS_MAX = 30;
/** The EOS code (all ones) may appear only as padding of less than one byte. */
const PADDING_BITS_MAX = 7;

/** The symbols sorted by code length and then by value, and for each length its first index and first code. */
const SYMBOLS: Uint8Array = new Uint8Array(256);
const FIRST_INDEX: Uint16Array = new Uint16Array(BITS_MAX + 2);
const FIRST_CODE: Uint32Array = new Uint32Array(BITS_MAX + 2);
{
  let index = 0;
  for (let bits = 1; bits <= BITS_MAX; bits++) {
    FIRST_INDEX[bits] = index;
    const digit = bits.toString(36);
    for (let byte = CODE_BITS.indexOf(digit); byte >= 0; byte = CODE_BITS.indexOf(digit, byte + 1)) {
      SYMBOLS[index++] = byte;
    }
    FIRST_CODE[bits + 1] = (FIRST_CODE[bits]! + index - FIRST_INDEX[bits]!) * 2;
  }
  FIRST_INDEX[BITS_MAX + 1] = index;
}

/** Decodes to a Latin-1 string. Returns null if the code or the padding is invalid. */
export function decodeHuffman(bytes: Uint8Array): string | null {
  const characters: string[] = [];
  let code = 0;
  let bits = 0;
  for (const byte of bytes) {
    for (let shift = 7; shift >= 0; shift--) {
      code = code * 2 + ((byte >> shift) & 1);
      bits += 1;
      if (bits > BITS_MAX) return null;
      const rank = code - FIRST_CODE[bits]!;
      if (rank < 0 || rank >= FIRST_INDEX[bits + 1]! - FIRST_INDEX[bits]!) continue;
      characters.push(String.fromCharCode(SYMBOLS[FIRST_INDEX[bits]! + rank]!));
      code = 0;
      bits = 0;
    }
  }
  return bits <= PADDING_BITS_MAX && code === 2 ** bits - 1 ? characters.join("") : null;
}
