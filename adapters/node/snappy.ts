/**
 * Snappy in both formats that Kafka clients send: xerial framing, used by the Java client, and a single raw block,
 * written by librdkafka.
 *
 *     Layout of xerial's framing:
 *     8  magic 82 'SNAPPY' 00
 *     4  version, big-endian, 1
 *     4  oldest version that can read it, big-endian, 1
 *     then blocks: 4 length, big-endian; a raw snappy block of that length
 *
 *     Layout of a raw block (google/snappy, format_description.txt):
 *     length of the output, a little-endian base-128 varint below 2^32
 *     then elements; the low two bits of the first byte say which:
 *     00 literal, 01 copy with an 11-bit distance, 10 copy with a 16-bit one, 11 copy with a 32-bit one
 *
 * The npm package `snappyjs` is not used because it is unsafe on invalid input: a literal with a negative 32-bit length
 * moves its reader backward and causes an infinite loop.
 */
import { blockTooLarge, corruptBlock } from "./corrupt_block.ts";
import { COPY_MARGIN_BYTES, copyWords, repeatBytes, SHORT_COPY_BYTES_MAX, viewOf } from "./copy_bytes.ts";
import { runSync, SLICE_BYTES, type SlicedWork } from "./cooperative_work.ts";

const MAGIC = Uint8Array.of(0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0x00);
const HEADER_BYTES = 16;
/** The Java client's block size. Copy distances fit in 16 bits. */
const BLOCK_BYTES = 32 * 1024;
/**
 * The maximum expansion ratio: a 3-byte element copies 64 bytes. A larger declared length is corrupt and is not
 * allocated.
 */
const EXPANSION_MAX = 22;

/** Compresses `bytes` with xerial framing. */
export function compressSnappy(bytes: Uint8Array): Uint8Array {
  const blockCount = Math.ceil(bytes.length / BLOCK_BYTES);
  const output = new Uint8Array(HEADER_BYTES + blockCount * (4 + 5 + 32) + bytes.length + Math.ceil(bytes.length / 6));
  output.set(MAGIC);
  output[11] = 1;
  output[15] = 1;
  const table = new Uint16Array(1 << HASH_BITS);
  let to = HEADER_BYTES;
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
    const end = compressBlock(bytes.subarray(at, at + BLOCK_BYTES), output, to + 4, table);
    setU32(output, to, end - to - 4);
    to = end;
  }
  return output.slice(0, to);
}

/** Decompresses either format. Throws `corrupt_batch` or `too_large`. */
export function decompressSnappy(bytes: Uint8Array, outputBytesMax: number): Uint8Array {
  return runSync(decompressSnappyInSlices(bytes, outputBytesMax));
}

/** Like `decompressSnappy`, but yields between slices. */
export function* decompressSnappyInSlices(bytes: Uint8Array, outputBytesMax: number): SlicedWork<Uint8Array> {
  const isFramed = MAGIC.every((byte, at) => bytes[at] === byte);
  if (isFramed && bytes.length < HEADER_BYTES) throw corruptBlock("snappy", "the header is truncated");
  const blocks = isFramed ? [...framedBlocks(bytes)] : [bytes];
  let total = 0;
  for (const block of blocks) total += declaredLength(block).value;
  if (total > outputBytesMax) throw blockTooLarge("snappy", outputBytesMax);
  const output = new Uint8Array(total + COPY_MARGIN_BYTES);
  let start = 0;
  let left = SLICE_BYTES;
  for (const block of blocks) {
    const length = declaredLength(block);
    const part = output.subarray(start, start + length.value + COPY_MARGIN_BYTES);
    const cursor = { at: length.end, to: 0 };
    while (cursor.at < block.length) {
      const before = cursor.to;
      decompressElements(block, cursor, part, { end: length.value, pauseAt: before + left });
      left -= cursor.to - before;
      if (left > 0) continue;
      left = SLICE_BYTES;
      yield;
    }
    if (cursor.to !== length.value) {
      throw corruptBlock("snappy", `a block declares ${length.value} bytes but contains ${cursor.to}`);
    }
    start += length.value;
  }
  return output.subarray(0, total);
}

function* framedBlocks(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = HEADER_BYTES; at < bytes.length;) {
    if (at + 4 > bytes.length) throw corruptBlock("snappy", "a block length is truncated");
    const length = ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
    at += 4;
    if (length > bytes.length - at) throw corruptBlock("snappy", `a block of ${length} bytes is truncated`);
    yield bytes.subarray(at, at + length);
    at += length;
  }
}

function declaredLength(block: Uint8Array): { value: number; end: number } {
  let value = 0;
  for (let at = 0; at < 5; at++) {
    const byte = block[at];
    if (byte === undefined) throw corruptBlock("snappy", "the length is truncated");
    value += (byte & 0x7f) * 2 ** (7 * at);
    if (byte >= 0x80) continue;
    if (value > block.length * EXPANSION_MAX) {
      throw corruptBlock("snappy", `${block.length} bytes cannot expand to ${value}`);
    }
    return { value, end: at + 1 };
  }
  throw corruptBlock("snappy", "the length is longer than five bytes");
}

/** The current input position (`at`) and output position (`to`) within a block. */
interface BlockCursor {
  at: number;
  to: number;
}

/**
 * Decompresses elements of `block` into `output`, up to `end`, until the input ends or the output reaches `pauseAt`.
 */
function decompressElements(
  block: Uint8Array,
  cursor: BlockCursor,
  output: Uint8Array,
  { end, pauseAt }: { readonly end: number; readonly pauseAt: number },
): void {
  const blockEnd = block.length;
  const blockView = viewOf(block);
  const outputView = viewOf(output);
  let { at, to } = cursor;
  while (at < blockEnd && to < pauseAt) {
    const tag = block[at++]!;
    const kind = tag & 3;
    if (kind === 0) {
      let length = (tag >>> 2) + 1;
      if (length > 60) {
        const width = length - 60;
        if (at + width > blockEnd) throw corruptBlock("snappy", "a literal length is truncated");
        length = littleEndian(block, at, width) + 1;
        at += width;
      }
      if (length <= 0 || length > blockEnd - at || length > end - to) {
        throw corruptBlock("snappy", "a literal is too long");
      }
      if (length > SHORT_COPY_BYTES_MAX || at + length + COPY_MARGIN_BYTES > blockEnd) {
        output.set(block.subarray(at, at + length), to);
      } else copyWords(blockView, at, outputView, to, length);
      at += length;
      to += length;
      continue;
    }
    const width = kind === 3 ? 4 : kind;
    if (at + width > blockEnd) throw corruptBlock("snappy", "a copy is truncated");
    const distance = kind === 1
      ? ((tag >>> 5) << 8) | block[at]!
      : kind === 2
      ? block[at]! | (block[at + 1]! << 8)
      : littleEndian(block, at, 4);
    const length = kind === 1 ? ((tag >>> 2) & 7) + 4 : (tag >>> 2) + 1;
    at += width;
    if (distance <= 0 || distance > to) throw corruptBlock("snappy", "a copy offset is out of range");
    if (length > end - to) throw corruptBlock("snappy", "a copy is too long");
    repeatBytes(output, outputView, to, distance, length);
    to += length;
  }
  cursor.at = at;
  cursor.to = to;
}

/** Reads one to four bytes. Values of 2^31 or more become negative, which no valid length or distance is. */
function littleEndian(bytes: Uint8Array, at: number, width: number): number {
  let value = 0;
  for (let index = 0; index < width; index++) value |= bytes[at + index]! << (8 * index);
  return value;
}

/** Most literals are short, and for them a loop is cheaper than a call to `set`. */
function copyLiteral(from: Uint8Array, at: number, length: number, output: Uint8Array, to: number): void {
  if (length > SHORT_COPY_BYTES_MAX) {
    output.set(from.subarray(at, at + length), to);
    return;
  }
  for (let index = 0; index < length; index++) output[to + index] = from[at + index]!;
}

const HASH_BITS = 13;
/** Matches are not searched this close to the end, because four bytes are read at a time. */
const MARGIN_BYTES = 8;

const u32At = (bytes: Uint8Array, at: number): number =>
  bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);

function setU32(output: Uint8Array, to: number, value: number): void {
  output[to] = value >>> 24;
  output[to + 1] = value >>> 16;
  output[to + 2] = value >>> 8;
  output[to + 3] = value;
}

/** Compresses `block` (at most `BLOCK_BYTES`) to a raw block and returns the end position. `table` is scratch space. */
function compressBlock(block: Uint8Array, output: Uint8Array, start: number, table: Uint16Array): number {
  let to = start;
  for (let rest = block.length;; rest >>>= 7) {
    output[to++] = rest >= 0x80 ? (rest & 0x7f) | 0x80 : rest;
    if (rest < 0x80) break;
  }
  table.fill(0);
  let literalStart = 0;
  let at = 1;
  let misses = 0;
  while (at < block.length - MARGIN_BYTES) {
    const word = u32At(block, at);
    const hash = Math.imul(word, 0x1e35a7bd) >>> (32 - HASH_BITS);
    const candidate = table[hash]!;
    table[hash] = at;
    if (candidate >= at || u32At(block, candidate) !== word) {
      // Skip incompressible data in increasing steps.
      at += 1 + (misses++ >>> 5);
      continue;
    }
    misses = 0;
    let end = at + 4;
    while (end < block.length && block[end] === block[candidate + end - at]) end++;
    to = writeLiteral(block, literalStart, at, output, to);
    to = writeCopy(at - candidate, end - at, output, to);
    at = end;
    literalStart = end;
  }
  return writeLiteral(block, literalStart, block.length, output, to);
}

function writeLiteral(block: Uint8Array, from: number, end: number, output: Uint8Array, start: number): number {
  if (from === end) return start;
  let to = start;
  const count = end - from - 1;
  if (count < 60) {
    output[to++] = count << 2;
  } else if (count < 256) {
    output[to++] = 60 << 2;
    output[to++] = count;
  } else {
    output[to++] = 61 << 2;
    output[to++] = count;
    output[to++] = count >>> 8;
  }
  copyLiteral(block, from, end - from, output, to);
  return to + end - from;
}

function writeCopy(distance: number, length: number, output: Uint8Array, start: number): number {
  let to = start;
  for (let rest = length; rest > 0;) {
    const count = Math.min(64, rest);
    output[to++] = ((count - 1) << 2) | 2;
    output[to++] = distance;
    output[to++] = distance >>> 8;
    rest -= count;
  }
  return to;
}
