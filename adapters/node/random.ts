import type { Random } from "../../src/platform/random.ts";

/** The most that one call of getRandomValues may fill (Web Crypto §10.1.1). */
const FILL_BYTES_MAX = 65_536;

/** Numbers are generated in blocks, because one call per number is a hundred times slower. */
const block = new Uint32Array(256);
let used = block.length;

/** The operating system's secure random number generator. */
export const systemRandom: Random = {
  fill(into) {
    for (let at = 0; at < into.length; at += FILL_BYTES_MAX) {
      crypto.getRandomValues(into.subarray(at, at + FILL_BYTES_MAX) as Uint8Array<ArrayBuffer>);
    }
  },
  uint32() {
    if (used === block.length) {
      crypto.getRandomValues(block);
      used = 0;
    }
    const value = block[used]!;
    // These bytes may become a token, so they must not stay readable in memory.
    block[used++] = 0;
    return value;
  },
};
