/** Only snappy and lz4, which are deterministic across runtimes. gzip and zstd output differs by runtime (measured). */
import { SentinelError } from "../../src/base/errors.ts";
import type { Compression } from "../../src/platform/compression.ts";
import { unlessTooLarge } from "../node/corrupt_block.ts";
import { compressLz4, decompressLz4 } from "../node/lz4.ts";
import { compressSnappy, decompressSnappy } from "../node/snappy.ts";

function unsupported(codec: string): SentinelError {
  return new SentinelError("corrupt_batch", `The simulation has no ${codec}: its output differs between runtimes`);
}

export const simulatedCompression: Compression = {
  async compress(codec, bytes) {
    if (codec === "snappy") return compressSnappy(bytes);
    if (codec === "lz4") return compressLz4(bytes);
    throw unsupported(codec);
  },
  async decompress(codec, bytes, outputBytesMax) {
    if (codec === "snappy") return decompressSnappy(bytes, outputBytesMax);
    if (codec === "lz4") return decompressLz4(bytes, outputBytesMax);
    throw unsupported(codec);
  },
  decompressSmall(codec, bytes, outputBytesMax) {
    if (codec === "snappy") return unlessTooLarge(() => decompressSnappy(bytes, outputBytesMax));
    if (codec === "lz4") return unlessTooLarge(() => decompressLz4(bytes, outputBytesMax));
    throw unsupported(codec);
  },
};
