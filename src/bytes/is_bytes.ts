/**
 * Whether `value` is a Uint8Array of any realm. Under jsdom or Jest, the global `Uint8Array` is not the class of the
 * arrays that `TextEncoder` and sockets return, so `instanceof` alone misses them.
 */
export function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === "Uint8Array";
}
