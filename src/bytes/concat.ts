/** Concatenates the pieces into a new array. A single piece is returned without copying. */
export function concatBytes(pieces: readonly Uint8Array[]): Uint8Array {
  if (pieces.length === 1) return pieces[0]!;
  let sizeBytes = 0;
  for (const piece of pieces) sizeBytes += piece.length;
  const joined = new Uint8Array(sizeBytes);
  let at = 0;
  for (const piece of pieces) {
    joined.set(piece, at);
    at += piece.length;
  }
  return joined;
}
