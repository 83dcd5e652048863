import { SentinelError } from "../../src/base/errors.ts";
import type { DecompressionCodec } from "../../src/platform/compression.ts";

/** The error for malformed compressed data. */
export function corruptBlock(codec: DecompressionCodec, detail: string, cause?: unknown): SentinelError {
  return new SentinelError(
    "corrupt_batch",
    `The ${codec} data is corrupt: ${detail}`,
    cause === undefined ? {} : { cause },
  );
}

/** Returns null if the output would exceed its limit. */
export function unlessTooLarge(decompress: () => Uint8Array): Uint8Array | null {
  try {
    return decompress();
  } catch (thrown) {
    if (thrown instanceof SentinelError && thrown.code === "too_large") return null;
    throw thrown;
  }
}

/** The error for output that would exceed its limit. */
export function blockTooLarge(codec: DecompressionCodec, outputBytesMax: number): SentinelError {
  return new SentinelError("too_large", `The ${codec} data expands to more than ${outputBytesMax} bytes`, {
    details: { limit: outputBytesMax },
  });
}
