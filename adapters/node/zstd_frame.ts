/**
 * Validates the structure of a zstd frame (RFC 8878 §3.1.1). zstd in Bun and Deno decompresses a truncated frame
 * without an error. Deno also silently ignores anything after the first frame, and its compressor appends an empty
 * frame when the output is larger than one chunk.
 *
 *     Layout, all little-endian:
 *     4  magic 0xFD2FB528
 *     1  descriptor: content size code (bits 7-6), single segment (5), reserved (3), checksum (2), dictionary id code (1-0)
 *     1  window, unless single segment
 *     0, 1, 2, 4  dictionary id; 0 to 8 content size
 *     then blocks: 3 header: last (bit 0), kind (1-2: stored, one repeated byte, compressed, reserved), size (3-23); data
 *     4  checksum, if flagged
 */
import { corruptBlock } from "./corrupt_block.ts";

const MAGIC = [0x28, 0xb5, 0x2f, 0xfd];
/** Magic number, descriptor, window or content size, and the header of a block without content. */
const EMPTY_FRAME_BYTES_MIN = 9;
const DICTIONARY_ID_BYTES = [0, 1, 2, 4];
const CONTENT_SIZE_BYTES = [0, 2, 4, 8];
const REPEATED_BYTE = 1;
const RESERVED_KIND = 3;

/**
 * Returns the single frame in `bytes`, without any trailing empty frames. Throws `corrupt_batch` if the declared
 * lengths show truncation or other trailing data. The block contents are not checked.
 */
export function onlyZstdFrame(bytes: Uint8Array): Uint8Array {
  const end = frameEnd(bytes, 0).at;
  for (let at = end; at < bytes.length;) {
    const next = bytes.length - at < EMPTY_FRAME_BYTES_MIN ? null : frameEnd(bytes, at);
    if (next === null || !next.isEmpty) throw corruptBlock("zstd", `${bytes.length - at} bytes follow the frame`);
    at = next.at;
  }
  return bytes.subarray(0, end);
}

/** Returns the end of the frame at `start`, and whether the frame is empty. */
function frameEnd(bytes: Uint8Array, start: number): { readonly at: number; readonly isEmpty: boolean } {
  const descriptor = bytes[start + 4];
  if (descriptor === undefined) throw corruptBlock("zstd", "the header is truncated");
  if (!MAGIC.every((byte, index) => bytes[start + index] === byte)) {
    throw corruptBlock("zstd", "the magic number is wrong");
  }
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const contentSizeCode = descriptor >>> 6;
  let at = start + 5 + (isSingleSegment ? 0 : 1) + DICTIONARY_ID_BYTES[descriptor & 3]! +
    CONTENT_SIZE_BYTES[contentSizeCode]!;
  if (isSingleSegment && contentSizeCode === 0) at++;
  let isEmpty = true;
  for (let isLast = false; !isLast;) {
    if (at + 3 > bytes.length) throw corruptBlock("zstd", "a block header is truncated");
    const header = bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16);
    const kind = (header >>> 1) & 3;
    if (kind === RESERVED_KIND) throw corruptBlock("zstd", "a block's kind is unknown");
    isLast = (header & 1) !== 0;
    isEmpty &&= header >>> 3 === 0;
    at += 3 + (kind === REPEATED_BYTE ? 1 : header >>> 3);
  }
  if ((descriptor & 4) !== 0) at += 4;
  if (at > bytes.length) throw corruptBlock("zstd", "the frame is truncated");
  return { at, isEmpty };
}
