/** Reads and writes the 64-bit little-endian integers of the LSM file formats as JavaScript numbers. */

const TWO_POW_32 = 4_294_967_296;

/** Exact up to 2^53. Larger values are rounded to the nearest double, and callers reject them in their range checks. */
export function readUint64(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * TWO_POW_32 + view.getUint32(at, true);
}

/** `value` must be a non-negative safe integer. */
export function writeUint64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true);
  view.setUint32(at + 4, Math.floor(value / TWO_POW_32), true);
}
