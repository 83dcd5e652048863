import { nodeZlib } from "./lazy_modules.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Codec, Compression, DecompressionCodec } from "../../src/platform/compression.ts";
import { Semaphore } from "../../src/base/async.ts";
import { blockTooLarge, corruptBlock, unlessTooLarge } from "./corrupt_block.ts";
import { compressLz4, decompressLz4, decompressLz4InSlices } from "./lz4.ts";
import { runYielding } from "./cooperative_work.ts";
import { compressSnappy, decompressSnappy, decompressSnappyInSlices } from "./snappy.ts";
import { onlyZstdFrame } from "./zstd_frame.ts";

/** zlib's output chunk size (16 KiB by default). Each chunk costs a round trip through the thread pool. */
const CHUNK_BYTES = 256 * 1024;
/**
 * zstd allocates a frame's declared window before reading any data. Level 19 uses 8 MiB for a stream of unknown length.
 * Larger windows are allowed only if the output limit is that large.
 */
const ZSTD_WINDOW_BITS_MIN = 23;
const ZSTD_WINDOW_BITS_MAX = 27;

/**
 * The output size is unknown in advance and cannot be charged to a budget, so concurrency is limited instead. Input that
 * turns out to be large starts again in a queue of its own, so that decompression bombs do not delay ordinary batches.
 */
class DecompressionQueue {
  readonly #ordinary = new Semaphore(LIMITS.ordinaryDecompressionsMax);
  readonly #large = new Semaphore(LIMITS.largeDecompressionsMax);

  async run(outputBytesMax: number, decompress: (outputBytesMax: number) => Promise<Uint8Array>): Promise<Uint8Array> {
    try {
      return await this.#ordinary.run(() => decompress(Math.min(outputBytesMax, LIMITS.ordinaryDecompressedBytesMax)));
    } catch (thrown) {
      // Retry after any error, because zstd reports a window that is too large for the lower limit as corruption.
      if (outputBytesMax <= LIMITS.ordinaryDecompressedBytesMax) throw thrown;
    }
    return await this.#large.run(() => decompress(outputBytesMax));
  }
}

/** Separate queues, because a stalled disk can block the thread pool but not the codecs on the event loop. */
const IN_THREAD_POOL = new DecompressionQueue();
const ON_EVENT_LOOP = new DecompressionQueue();

type Done = (error: Error | null, result: Uint8Array) => void;

function call(start: (done: Done) => void): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    start((error, result) => {
      if (error) reject(error);
      // Convert to a plain Uint8Array, because some Buffer methods, such as `slice`, behave differently.
      else resolve(new Uint8Array(result.buffer, result.byteOffset, result.byteLength));
    });
  });
}

/** Whether deflate data has the zlib header (RFC 1950 §2.2) that HTTP requires. */
function hasZlibHeader(bytes: Uint8Array): boolean {
  return bytes.length >= 2 && (bytes[0]! & 0x0f) === 8 && ((bytes[0]! << 8) | bytes[1]!) % 31 === 0;
}

type ZlibCodec = "gzip" | "deflate" | "zstd";

interface ZlibOptions {
  readonly maxOutputLength: number;
  readonly chunkSize: number;
  readonly params?: Record<number, number>;
}

/** Returns options that limit the output to `outputBytesMax`. `expectedBytes` sizes the first allocation. */
function limitedOptions(codec: ZlibCodec, outputBytesMax: number, expectedBytes: number): ZlibOptions {
  // The extra byte distinguishes reaching the limit from exceeding it, and zlib does not accept a limit of 0.
  const maxOutputLength = outputBytesMax + 1;
  const chunkSize = Math.max(64, Math.min(expectedBytes, maxOutputLength));
  if (codec !== "zstd") return { maxOutputLength, chunkSize };
  const windowBits = Math.min(
    ZSTD_WINDOW_BITS_MAX,
    Math.max(ZSTD_WINDOW_BITS_MIN, Math.ceil(Math.log2(maxOutputLength))),
  );
  return { maxOutputLength, chunkSize, params: { [nodeZlib().constants.ZSTD_d_windowLogMax]: windowBits } };
}

function zlibFailure(codec: ZlibCodec, outputBytesMax: number, thrown: unknown): Error {
  return (thrown as { code?: unknown }).code === "ERR_BUFFER_TOO_LARGE"
    ? blockTooLarge(codec, outputBytesMax)
    : corruptBlock(codec, thrown instanceof Error ? thrown.message : String(thrown), thrown);
}

async function decompressZlib(codec: ZlibCodec, bytes: Uint8Array, outputBytesMax: number): Promise<Uint8Array> {
  const input = codec === "zstd" ? onlyZstdFrame(bytes) : bytes;
  const options = limitedOptions(codec, outputBytesMax, CHUNK_BYTES);
  let output: Uint8Array;
  try {
    output = await call((done) => {
      if (codec === "gzip") nodeZlib().gunzip(input, options, done);
      else if (codec === "deflate") {
        (hasZlibHeader(input) ? nodeZlib().inflate : nodeZlib().inflateRaw)(input, options, done);
      } else nodeZlib().zstdDecompress(input, options, done);
    });
  } catch (thrown) {
    throw zlibFailure(codec, outputBytesMax, thrown);
  }
  if (output.length > outputBytesMax) throw blockTooLarge(codec, outputBytesMax);
  return output;
}

function decompressZlibSync(codec: "gzip" | "zstd", bytes: Uint8Array, outputBytesMax: number): Uint8Array {
  const input = codec === "zstd" ? onlyZstdFrame(bytes) : bytes;
  const options = limitedOptions(codec, outputBytesMax, codec === "gzip" ? gzipContentBytes(bytes) + 1 : CHUNK_BYTES);
  let output: Uint8Array;
  try {
    output = codec === "gzip" ? nodeZlib().gunzipSync(input, options) : nodeZlib().zstdDecompressSync(input, options);
  } catch (thrown) {
    throw zlibFailure(codec, outputBytesMax, thrown);
  }
  if (output.length > outputBytesMax) throw blockTooLarge(codec, outputBytesMax);
  return new Uint8Array(output.buffer, output.byteOffset, output.byteLength);
}

/** Reads the uncompressed size from the gzip trailer (RFC 1952 §2.3.1). It is untrusted, so use it only as a hint. */
function gzipContentBytes(bytes: Uint8Array): number {
  const at = bytes.length - 4;
  if (at < 0) return 0;
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

/**
 * Caps the window: a high level's default may exceed what decoders allow, and a window larger than the input is
 * useless.
 */
function zstdParameters(inputBytes: number, level: number | undefined): Record<number, number> {
  if (level === undefined) return {};
  const windowBits = Math.min(ZSTD_WINDOW_BITS_MIN, Math.max(10, Math.ceil(Math.log2(inputBytes + 1))));
  return {
    [nodeZlib().constants.ZSTD_c_compressionLevel]: level,
    [nodeZlib().constants.ZSTD_c_windowLog]: windowBits,
  };
}

/**
 * Kafka's codecs. gzip and zstd run in the runtime's thread pool. snappy and lz4 are implemented here and run on the
 * event loop, yielding during decompression.
 */
export const nodeCompression: Compression = {
  async compress(codec: Codec, bytes: Uint8Array, level?: number): Promise<Uint8Array> {
    switch (codec) {
      case "gzip": {
        const options = level === undefined ? {} : { level };
        return call((done) => nodeZlib().gzip(bytes, { chunkSize: CHUNK_BYTES, ...options }, done));
      }
      case "zstd":
        return call((done) =>
          nodeZlib().zstdCompress(bytes, { chunkSize: CHUNK_BYTES, params: zstdParameters(bytes.length, level) }, done)
        );
      case "snappy":
        return compressSnappy(bytes);
      case "lz4":
        return compressLz4(bytes);
    }
  },

  async decompress(codec: DecompressionCodec, bytes: Uint8Array, outputBytesMax: number): Promise<Uint8Array> {
    switch (codec) {
      case "gzip":
      case "deflate":
      case "zstd":
        return IN_THREAD_POOL.run(outputBytesMax, (limit) => decompressZlib(codec, bytes, limit));
      case "snappy":
        return ON_EVENT_LOOP.run(outputBytesMax, (limit) => runYielding(decompressSnappyInSlices(bytes, limit)));
      case "lz4":
        return ON_EVENT_LOOP.run(outputBytesMax, (limit) => runYielding(decompressLz4InSlices(bytes, limit)));
    }
  },

  decompressSmall(codec: Codec, bytes: Uint8Array, outputBytesMax: number): Uint8Array | null {
    if (bytes.length > outputBytesMax || (codec === "gzip" && gzipContentBytes(bytes) > outputBytesMax)) return null;
    return unlessTooLarge(() => {
      switch (codec) {
        case "gzip":
        case "zstd":
          return decompressZlibSync(codec, bytes, outputBytesMax);
        case "snappy":
          return decompressSnappy(bytes, outputBytesMax);
        case "lz4":
          return decompressLz4(bytes, outputBytesMax);
      }
    });
  },
};
