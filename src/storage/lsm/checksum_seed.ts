/**
 * Checksum seeds for the files of an LSM store. A seed is derived from the store's identity, the file's kind and
 * number, and the position in the file. Bytes from another file or position (a misdirected write, a swapped file)
 * therefore fail verification.
 */
import { crc32 } from "../../bytes/crc32.ts";

/** These values are part of the on-disk format. */
export const FILE_KINDS = { log: 1, table: 2, manifest: 3 } as const;
const TWO_POW_32 = 4_294_967_296;
const HIGH_MULTIPLIER = 0x9e3779b1;

/** `identity` is the unique id of the store. */
export function fileSeed(identity: Uint8Array, kind: keyof typeof FILE_KINDS, number: number): number {
  const bytes = new Uint8Array(identity.length + 9);
  bytes.set(identity);
  const view = new DataView(bytes.buffer);
  view.setUint8(identity.length, FILE_KINDS[kind]);
  view.setBigUint64(identity.length + 1, BigInt(number), true);
  return crc32(bytes);
}

/** Returns the seed for a file position. Seeds are unique within 4 GiB. */
export function seedAt(seed: number, position: number): number {
  return (seed + (position >>> 0) + Math.imul(Math.floor(position / TWO_POW_32), HIGH_MULTIPLIER)) >>> 0;
}
