/**
 * HalfSipHash-2-4 with a 32-bit result, following Aumasson and Bernstein's reference implementation. Collisions cannot
 * be constructed without the seed. Hash tables with client-supplied keys need this to resist hash flooding.
 */

/** Two random 32-bit words. */
export type HashSeed = readonly [number, number];

/** The hash of bytes [start, end), an unsigned 32-bit number. */
export function halfSipHash(bytes: Uint8Array, start: number, end: number, seed: HashSeed): number {
  const length = end - start;
  let v0 = seed[0] | 0;
  let v1 = seed[1] | 0;
  let v2 = 0x6c796765 ^ seed[0];
  let v3 = 0x74656462 ^ seed[1];
  const wordsEnd = end - (length & 3);
  // One loop handles the full words, the tail with the length, and finalization, to avoid a function call per round.
  for (let at = start, rounds = 2;;) {
    let word = 0;
    const isEnd = rounds === 4;
    if (isEnd) v2 ^= 0xff;
    else if (at < wordsEnd) {
      word = bytes[at]! | bytes[at + 1]! << 8 | bytes[at + 2]! << 16 | bytes[at + 3]! << 24;
    } else {
      word = length << 24;
      if (at + 2 < end) word |= bytes[at + 2]! << 16;
      if (at + 1 < end) word |= bytes[at + 1]! << 8;
      if (at < end) word |= bytes[at]!;
    }
    v3 ^= word;
    for (let round = 0; round < rounds; round += 1) {
      v0 = v0 + v1 | 0;
      v1 = (v1 << 5 | v1 >>> 27) ^ v0;
      v0 = v0 << 16 | v0 >>> 16;
      v2 = v2 + v3 | 0;
      v3 = (v3 << 8 | v3 >>> 24) ^ v2;
      v0 = v0 + v3 | 0;
      v3 = (v3 << 7 | v3 >>> 25) ^ v0;
      v2 = v2 + v1 | 0;
      v1 = (v1 << 13 | v1 >>> 19) ^ v2;
      v2 = v2 << 16 | v2 >>> 16;
    }
    v0 ^= word;
    if (isEnd) return (v1 ^ v3) >>> 0;
    if (at >= wordsEnd) rounds = 4;
    at += 4;
  }
}
