/**
 * Reads and writes signed big-endian numbers directly in byte arrays. A `DataView` would cost an allocation, and
 * accessing the `buffer` of a small array forces the runtime to move it. Offsets and timestamps need no BigInt, because
 * all valid values are within ±2^53.
 */
import { assert } from "../base/assert.ts";

const TWO_POW_32 = 4_294_967_296;
const SCRATCH = new DataView(new ArrayBuffer(8));

/** Throws when out of bounds, like a `DataView`, so that a freed (detached) buffer is never read as zeros. */
export function byteAt(bytes: Uint8Array, at: number): number {
  assert(at < bytes.length, "Read past the end of the buffer");
  return bytes[at]!;
}

export function int16At(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24 >> 16) | byteAt(bytes, at + 1);
}

export function int32At(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | byteAt(bytes, at + 3);
}

/** Exact within ±2^53. Larger values are rounded to the nearest double, which the callers' range checks reject. */
export function int64At(bytes: Uint8Array, at: number): number {
  return int32At(bytes, at) * TWO_POW_32 + (int32At(bytes, at + 4) >>> 0);
}

export function putInt16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >> 8;
  bytes[at + 1] = value;
}

/** `value` may be signed or unsigned. */
export function putInt32(bytes: Uint8Array, at: number, value: number): void {
  putInt16(bytes, at, value >> 16);
  putInt16(bytes, at + 2, value | 0);
}

/** `value` must be a safe integer. */
export function putInt64(bytes: Uint8Array, at: number, value: number): void {
  putInt32(bytes, at, Math.floor(value / TWO_POW_32));
  putInt32(bytes, at + 4, value | 0);
}

export function bigInt64At(bytes: Uint8Array, at: number): bigint {
  return eightBytesAt(bytes, at).getBigInt64(0);
}

export function float64At(bytes: Uint8Array, at: number): number {
  return eightBytesAt(bytes, at).getFloat64(0);
}

export function float32At(bytes: Uint8Array, at: number): number {
  SCRATCH.setInt32(0, int32At(bytes, at));
  return SCRATCH.getFloat32(0);
}

function eightBytesAt(bytes: Uint8Array, at: number): DataView {
  SCRATCH.setInt32(0, int32At(bytes, at));
  SCRATCH.setInt32(4, int32At(bytes, at + 4));
  return SCRATCH;
}
