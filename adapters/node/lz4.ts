/**
 * LZ4 frames (github.com/lz4/lz4, doc/lz4_Frame_format.md 1.6 and lz4_Block_format.md), as Kafka uses them.
 *
 *     Layout of a frame, all little-endian:
 *     4  magic 0x184D2204
 *     1  flags: version 01 (bits 7-6), blocks independent (5), block checksums (4), content size (3),
 *        content checksum (2), reserved (1), dictionary (0)
 *     1  largest block (bits 6-4): 4 = 64 KiB, 5 = 256 KiB, 6 = 1 MiB, 7 = 4 MiB
 *     8  content size, if flagged
 *     1  second byte of xxhash32 over flags to content size
 *     then blocks: 4 length (highest bit: stored as it is); data; 4 checksum, if flagged
 *     4  zero; 4 content checksum, if flagged
 *
 * Like Kafka's Java implementation, the compressor writes independent 64 KiB blocks without checksums (the batch has
 * its own), because Kafka's reader rejects linked blocks. The decompressor also accepts linked blocks. The npm package
 * `lz4js` is not used because it writes linked blocks, and on invalid input it loops forever and reads out of bounds.
 */
import { blockTooLarge, corruptBlock } from "./corrupt_block.ts";
import { COPY_MARGIN_BYTES, copyWords, repeatBytes, SHORT_COPY_BYTES_MAX, viewOf } from "./copy_bytes.ts";
import { runSync, SLICE_BYTES, type SlicedWork } from "./cooperative_work.ts";
import { xxhash32 } from "./xxhash32.ts";

const MAGIC = 0x184d2204;
const FLAG_INDEPENDENT = 0x20;
const FLAG_BLOCK_CHECKSUM = 0x10;
const FLAG_CONTENT_SIZE = 0x08;
const FLAG_CONTENT_CHECKSUM = 0x04;
const FLAG_DICTIONARY = 0x01;
const STORED = 0x80000000;
const BLOCK_BYTES = 64 * 1024;
/** The maximum expansion ratio: one length byte adds at most 255 output bytes. */
const EXPANSION_MAX = 255;
const HASH_BITS = 12;
/** The format's end rules: the last match starts at least 12 bytes before the end, the last 5 bytes are literals. */
const MATCH_MARGIN_BYTES = 12;
const LAST_LITERALS_BYTES = 5;

const u32At = (bytes: Uint8Array, at: number): number =>
  bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);

function setU32(output: Uint8Array, to: number, value: number): void {
  output[to] = value;
  output[to + 1] = value >>> 8;
  output[to + 2] = value >>> 16;
  output[to + 3] = value >>> 24;
}

/** Compresses `bytes` into one frame. */
export function compressLz4(bytes: Uint8Array): Uint8Array {
  const blockCount = Math.ceil(bytes.length / BLOCK_BYTES);
  // An incompressible block is stored as is, but the attempt may exceed its size by the length bytes.
  const output = new Uint8Array(7 + bytes.length + blockCount * 4 + Math.ceil(BLOCK_BYTES / 255) + 16 + 4);
  setU32(output, 0, MAGIC);
  output[4] = 0x40 | FLAG_INDEPENDENT;
  output[5] = 4 << 4;
  output[6] = xxhash32(output.subarray(4, 6)) >>> 8;
  const table = new Int32Array(1 << HASH_BITS);
  let to = 7;
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
    const block = bytes.subarray(at, at + BLOCK_BYTES);
    const end = compressBlock(block, output, to + 4, table);
    if (end - to - 4 < block.length) {
      setU32(output, to, end - to - 4);
      to = end;
    } else {
      setU32(output, to, STORED | block.length);
      output.set(block, to + 4);
      to += 4 + block.length;
    }
  }
  setU32(output, to, 0);
  return output.slice(0, to + 4);
}

/** Decompresses exactly one frame. Throws `corrupt_batch` or `too_large`. */
export function decompressLz4(bytes: Uint8Array, outputBytesMax: number): Uint8Array {
  return runSync(decompressLz4InSlices(bytes, outputBytesMax));
}

/** Like `decompressLz4`, but yields between slices. */
export function* decompressLz4InSlices(bytes: Uint8Array, outputBytesMax: number): SlicedWork<Uint8Array> {
  const frame = readHeader(bytes);
  if (frame.contentSize !== null && frame.contentSize > outputBytesMax) throw blockTooLarge("lz4", outputBytesMax);
  let output: Uint8Array = new Uint8Array(
    Math.min(outputBytesMax, frame.contentSize ?? bytes.length * 4, bytes.length * EXPANSION_MAX) + COPY_MARGIN_BYTES,
  );
  let to = 0;
  let at = frame.headerBytes;
  for (let sliceEnd = SLICE_BYTES;;) {
    const length = readU32(bytes, at);
    at += 4;
    if (length === 0) break;
    const isStored = length >= STORED;
    const blockBytes = isStored ? length - STORED : length;
    if (blockBytes > frame.blockBytesMax) throw corruptBlock("lz4", `a block of ${blockBytes} bytes is too large`);
    if (blockBytes > bytes.length - at) throw corruptBlock("lz4", `a block of ${blockBytes} bytes is truncated`);
    const block = bytes.subarray(at, at + blockBytes);
    at += blockBytes;
    if (frame.hasBlockChecksums) {
      if (readU32(bytes, at) !== xxhash32(block)) throw corruptBlock("lz4", "a block's checksum is wrong");
      at += 4;
    }
    const addedMax = isStored ? blockBytes : Math.min(frame.blockBytesMax, blockBytes * EXPANSION_MAX);
    output = ensureCapacity(output, to, addedMax, outputBytesMax);
    const end = Math.min(to + addedMax, outputBytesMax);
    if (isStored) {
      if (blockBytes > end - to) throw blockTooLarge("lz4", outputBytesMax);
      output.set(block, to);
      to += blockBytes;
    } else {
      to = decompressBlock(block, output, to, { oldest: frame.areBlocksIndependent ? to : 0, end, outputBytesMax });
    }
    if (to < sliceEnd) continue;
    sliceEnd = to + SLICE_BYTES;
    yield;
  }
  // Copy the result if the buffer is much larger than needed.
  const result = output.length - to > 4096 ? output.slice(0, to) : output.subarray(0, to);
  if (frame.contentSize !== null && frame.contentSize !== to) throw corruptBlock("lz4", "the content size is wrong");
  if (frame.hasContentChecksum) {
    if (readU32(bytes, at) !== xxhash32(result)) throw corruptBlock("lz4", "the content checksum is wrong");
    at += 4;
  }
  if (at !== bytes.length) throw corruptBlock("lz4", `${bytes.length - at} bytes follow the frame`);
  return result;
}

/** Returns `output`, or a larger copy of its first `used` bytes, with capacity for `added` more up to `bytesMax`. */
function ensureCapacity(output: Uint8Array, used: number, added: number, bytesMax: number): Uint8Array {
  const needed = Math.min(bytesMax, used + added) + COPY_MARGIN_BYTES;
  if (needed <= output.length) return output;
  const grown = new Uint8Array(Math.min(bytesMax + COPY_MARGIN_BYTES, Math.max(needed, output.length * 2)));
  grown.set(output.subarray(0, used));
  return grown;
}

function readU32(bytes: Uint8Array, at: number): number {
  if (at + 4 > bytes.length) throw corruptBlock("lz4", "the frame is truncated");
  return u32At(bytes, at) >>> 0;
}

function readHeader(bytes: Uint8Array) {
  if (readU32(bytes, 0) !== MAGIC) throw corruptBlock("lz4", "the magic number is wrong");
  const flags = bytes[4];
  const blockCode = bytes[5];
  if (flags === undefined || blockCode === undefined) throw corruptBlock("lz4", "the header is truncated");
  if (flags >>> 6 !== 1 || (flags & 0x02) !== 0 || (blockCode & 0x8f) !== 0) {
    throw corruptBlock("lz4", "the version is unknown");
  }
  if ((flags & FLAG_DICTIONARY) !== 0) throw corruptBlock("lz4", "dictionaries are not supported");
  if (blockCode >>> 4 < 4) throw corruptBlock("lz4", "the block size is unknown");
  const hasContentSize = (flags & FLAG_CONTENT_SIZE) !== 0;
  const headerBytes = hasContentSize ? 15 : 7;
  const checksum = bytes[headerBytes - 1];
  if (checksum === undefined) throw corruptBlock("lz4", "the header is truncated");
  if (checksum !== ((xxhash32(bytes.subarray(4, headerBytes - 1)) >>> 8) & 0xff)) {
    throw corruptBlock("lz4", "the header's checksum is wrong");
  }
  return {
    headerBytes,
    blockBytesMax: 1 << (8 + 2 * (blockCode >>> 4)),
    areBlocksIndependent: (flags & FLAG_INDEPENDENT) !== 0,
    hasBlockChecksums: (flags & FLAG_BLOCK_CHECKSUM) !== 0,
    hasContentChecksum: (flags & FLAG_CONTENT_CHECKSUM) !== 0,
    contentSize: hasContentSize ? readU32(bytes, 6) + readU32(bytes, 10) * 2 ** 32 : null,
  };
}

/** `oldest` is the earliest output position that a match may reference. The block's output must not exceed `end`. */
interface BlockLimits {
  readonly oldest: number;
  readonly end: number;
  readonly outputBytesMax: number;
}

/** Decompresses a block into `output` at `start` and returns the end position. */
function decompressBlock(block: Uint8Array, output: Uint8Array, start: number, limits: BlockLimits): number {
  const { oldest, end } = limits;
  const blockEnd = block.length;
  const blockView = viewOf(block);
  const outputView = viewOf(output);
  let at = 0;
  let to = start;
  while (true) {
    if (at >= blockEnd) throw corruptBlock("lz4", "a block ends inside a sequence");
    const token = block[at++]!;
    let literalBytes = token >>> 4;
    if (literalBytes === 15) {
      for (let more = 255; more === 255; literalBytes += more) more = lengthByte(block, at++);
    }
    if (literalBytes > blockEnd - at) throw corruptBlock("lz4", "a literal is truncated");
    if (literalBytes > end - to) throw outputTooLarge(limits);
    if (literalBytes > SHORT_COPY_BYTES_MAX || at + literalBytes + COPY_MARGIN_BYTES > blockEnd) {
      output.set(block.subarray(at, at + literalBytes), to);
    } else copyWords(blockView, at, outputView, to, literalBytes);
    at += literalBytes;
    to += literalBytes;
    if (at === blockEnd) return to;
    if (at + 2 > blockEnd) throw corruptBlock("lz4", "a match offset is truncated");
    const distance = block[at]! | (block[at + 1]! << 8);
    at += 2;
    let matchBytes = (token & 15) + 4;
    if (matchBytes === 19) {
      for (let more = 255; more === 255; matchBytes += more) more = lengthByte(block, at++);
    }
    if (distance === 0 || distance > to - oldest) throw corruptBlock("lz4", "a match offset is out of range");
    if (matchBytes > end - to) throw outputTooLarge(limits);
    repeatBytes(output, outputView, to, distance, matchBytes);
    to += matchBytes;
  }
}

function lengthByte(block: Uint8Array, at: number): number {
  if (at >= block.length) throw corruptBlock("lz4", "a length is truncated");
  return block[at]!;
}

function outputTooLarge({ end, outputBytesMax }: BlockLimits): Error {
  return end === outputBytesMax
    ? blockTooLarge("lz4", outputBytesMax)
    : corruptBlock("lz4", "a block's output is too large");
}

/** Compresses `block` (at most `BLOCK_BYTES`) and returns the end position. The output may be larger than the input. */
function compressBlock(block: Uint8Array, output: Uint8Array, start: number, table: Int32Array): number {
  table.fill(-1);
  let to = start;
  let literalStart = 0;
  let misses = 0;
  const matchEndMax = block.length - LAST_LITERALS_BYTES;
  for (let at = 0; at < block.length - MATCH_MARGIN_BYTES;) {
    const word = u32At(block, at);
    const hash = Math.imul(word, PRIME) >>> (32 - HASH_BITS);
    const candidate = table[hash]!;
    table[hash] = at;
    if (candidate < 0 || u32At(block, candidate) !== word) {
      at += 1 + (misses++ >>> 6);
      continue;
    }
    misses = 0;
    let end = at + 4;
    while (end < matchEndMax && block[end] === block[candidate + end - at]) end++;
    to = writeSequence(block, literalStart, at, output, to, end - at - 4);
    const distance = at - candidate;
    // The match offset goes between the literals and the extra match length bytes. See `writeSequence`.
    to = writeMatch(output, to, distance, end - at - 4);
    at = end;
    literalStart = end;
  }
  return writeSequence(block, literalStart, block.length, output, to, 0);
}

const PRIME = 0x9e3779b1;

/** Writes the token and the literals [from, end). */
function writeSequence(
  block: Uint8Array,
  from: number,
  end: number,
  output: Uint8Array,
  start: number,
  match: number,
): number {
  const literalBytes = end - from;
  output[start] = (Math.min(15, literalBytes) << 4) | Math.min(15, match);
  const to = writeMoreLength(output, start + 1, literalBytes);
  output.set(block.subarray(from, end), to);
  return to + literalBytes;
}

function writeMatch(output: Uint8Array, start: number, distance: number, match: number): number {
  output[start] = distance;
  output[start + 1] = distance >>> 8;
  return writeMoreLength(output, start + 2, match);
}

/** Writes the part of a length that does not fit in the token's four bits. */
function writeMoreLength(output: Uint8Array, start: number, length: number): number {
  if (length < 15) return start;
  let to = start;
  let rest = length - 15;
  for (; rest >= 255; rest -= 255) output[to++] = 255;
  output[to++] = rest;
  return to;
}
