/** CRC-32 (IEEE 802.3), as used by zip, gzip, Kafka's legacy message formats and the LSM store's files. */
import { buildCrcTables, slicingCrc } from "./slicing_crc.ts";

const TABLES = buildCrcTables(0xedb88320);

/** Returns the unsigned checksum. `seed` is the checksum of any preceding bytes. `crc32("123456789")` is 0xCBF43926. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return slicingCrc(TABLES, bytes, 0, bytes.length, seed);
}

/** Like `crc32`, for `bytes[start, end)`. */
export function crc32Of(bytes: Uint8Array, start: number, end: number, seed = 0): number {
  return slicingCrc(TABLES, bytes, start, end, seed);
}
