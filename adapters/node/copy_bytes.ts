/**
 * The copies that snappy and lz4 are made of: most are of 4 to 20 bytes. In words of four they take half the time that they
 * take byte by byte, on Bun and on Deno.
 */

/**
 * `copyWords` writes up to so many bytes more than it is asked for: the caller must make the buffer that much larger.
 */
export const COPY_MARGIN_BYTES = 3;
/** Longer copies are quicker by the runtime's own functions. */
export const SHORT_COPY_BYTES_MAX = 64;

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Copies `count` bytes, and up to `COPY_MARGIN_BYTES` more, which must be there on both sides. */
export function copyWords(from: DataView, at: number, into: DataView, to: number, count: number): void {
  for (let done = 0; done < count; done += 4) into.setInt32(to + done, from.getInt32(at + done));
}

/**
 * Writes `count` bytes at `to`, each a copy of the one `distance` before it, and up to `COPY_MARGIN_BYTES` more. The copy
 * may repeat its own output.
 */
export function repeatBytes(output: Uint8Array, view: DataView, to: number, distance: number, count: number): void {
  if (count > SHORT_COPY_BYTES_MAX) return repeatMany(output, to, distance, count);
  if (distance >= 4) return copyWords(view, to - distance, view, to, count);
  for (let at = to; at < to + count; at++) output[at] = output[at - distance]!;
}

/** What is written doubles with each call. */
function repeatMany(output: Uint8Array, to: number, distance: number, count: number): void {
  let done = Math.min(distance, count);
  output.copyWithin(to, to - distance, to - distance + done);
  while (done < count) {
    const next = Math.min(done, count - done);
    output.copyWithin(to + done, to, to + next);
    done += next;
  }
}
