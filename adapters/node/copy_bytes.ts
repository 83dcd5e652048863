/**
 * Copy routines for snappy and lz4, where most copies are 4 to 20 bytes. Copying four-byte words is twice as fast as
 * copying bytes, on Bun and on Deno.
 */

/** `copyWords` may write this many bytes past the requested count. The caller must allocate that much extra. */
export const COPY_MARGIN_BYTES = 3;
/** Longer copies are faster with the runtime's built-in functions. */
export const SHORT_COPY_BYTES_MAX = 64;

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Copies `count` bytes plus up to `COPY_MARGIN_BYTES` more, which must exist in both buffers. */
export function copyWords(from: DataView, at: number, into: DataView, to: number, count: number): void {
  for (let done = 0; done < count; done += 4) into.setInt32(to + done, from.getInt32(at + done));
}

/**
 * Copies `count` bytes (plus up to `COPY_MARGIN_BYTES`) to `to` from `distance` bytes earlier. The source may overlap
 * the output, in which case the pattern repeats.
 */
export function repeatBytes(output: Uint8Array, view: DataView, to: number, distance: number, count: number): void {
  if (count > SHORT_COPY_BYTES_MAX) return repeatMany(output, to, distance, count);
  if (distance >= 4) return copyWords(view, to - distance, view, to, count);
  for (let at = to; at < to + count; at++) output[at] = output[at - distance]!;
}

/** Each `copyWithin` doubles the length written so far. */
function repeatMany(output: Uint8Array, to: number, distance: number, count: number): void {
  let done = Math.min(distance, count);
  output.copyWithin(to, to - distance, to - distance + done);
  while (done < count) {
    const next = Math.min(done, count - done);
    output.copyWithin(to + done, to, to + next);
    done += next;
  }
}
