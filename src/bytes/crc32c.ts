/**
 * CRC-32C (Castagnoli, RFC 3720 B.4), the checksum of record batches. Short inputs use lookup tables (slicing_crc.ts).
 * Long inputs are first folded into a short one (crc32c_folding.ts).
 */
import { createFold, type Fold, FOLDED_BYTES_MIN } from "./crc32c_folding.ts";
import { buildCrcTables, slicingCrc } from "./slicing_crc.ts";

const TABLES = buildCrcTables(0x82f63b78);
/** The seed that starts the register at zero. Folding has already mixed the real seed into the bytes. */
const ZERO_REGISTER = ~0;
/** Created on the first long input, to keep it out of startup. */
let fold: Fold | null | undefined;

/**
 * Returns the unsigned 32-bit checksum of `bytes[start, end)`. To compute a checksum incrementally, pass the checksum
 * of the preceding bytes as `seed`. `crc32c("123456789")` is 0xE3069283.
 */
export function crc32c(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  if (end - start >= FOLDED_BYTES_MIN) {
    if (fold === undefined) fold = createFold();
    if (fold !== null) {
      const rest = fold(bytes, start, end, ~seed);
      return slicingCrc(TABLES, rest, 0, rest.length, ZERO_REGISTER);
    }
  }
  return crc32cByTables(bytes, start, end, seed);
}

/** CRC-32C without folding. Used for short inputs, on hosts without WebAssembly, and as the reference in tests. */
export function crc32cByTables(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  return slicingCrc(TABLES, bytes, start, end, seed);
}
