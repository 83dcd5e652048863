/** Lexicographic comparison of unsigned bytes. A prefix sorts before any longer string that starts with it. */

/** Returns a negative number if `left` sorts first, 0 if both are equal, and a positive number otherwise. */
export function compareBytes(left: Uint8Array, right: Uint8Array): number {
  return compareSlice(left, 0, left.length, right);
}

/** Like `compareBytes`, with `bytes[from, to)` as the left operand. */
export function compareSlice(bytes: Uint8Array, from: number, to: number, right: Uint8Array): number {
  const leftBytes = to - from;
  const common = leftBytes < right.length ? leftBytes : right.length;
  for (let at = 0; at < common; at++) {
    const difference = bytes[from + at]! - right[at]!;
    if (difference !== 0) return difference;
  }
  return leftBytes - right.length;
}
