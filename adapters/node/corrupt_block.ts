import { SentinelError } from "../../src/base/errors.ts";
import type { DecompressionCodec } from "../../src/platform/compression.ts";

/** The error for bytes that are not in the decoder's format. */
export function corruptBlock(codec: DecompressionCodec, detail: string, cause?: unknown): SentinelError {
  return new SentinelError(
    "corrupt_batch",
    `The ${codec} data is damaged: ${detail}`,
    cause === undefined ? {} : { cause },
  );
}

/** Null where the output would pass its bound. */
export function unlessTooLarge(decompress: () => Uint8Array): Uint8Array | null {
  try {
    return decompress();
  } catch (thrown) {
    if (thrown instanceof SentinelError && thrown.code === "too_large") return null;
    throw thrown;
  }
}

/** What a decoder answers when the output would pass its bound. */
export function blockTooLarge(codec: DecompressionCodec, outputBytesMax: number): SentinelError {
  return new SentinelError("too_large", `The ${codec} data expands to more than ${outputBytesMax} bytes`, {
    facts: { limit: outputBytesMax },
  });
}
