/** The compression codecs that Kafka defines for record batches. */
export type Codec = "gzip" | "snappy" | "lz4" | "zstd";

/** Codecs that can be decompressed: Kafka's, plus HTTP's `deflate` (zlib format, or raw deflate from some clients). */
export type DecompressionCodec = Codec | "deflate";

export interface Compression {
  /** `level` applies only to gzip and zstd, on the codec's own scale. It defaults to the codec's default level. */
  compress(codec: Codec, bytes: Uint8Array, level?: number): Promise<Uint8Array>;
  /**
   * Decompresses one block. Fails with the `SentinelError` `corrupt_batch` if the block is corrupt, and with
   * `too_large` as soon as the output would exceed `outputBytesMax`. It never trusts a declared length or allocates
   * more than that.
   */
  decompress(codec: DecompressionCodec, bytes: Uint8Array, outputBytesMax: number): Promise<Uint8Array>;
  /**
   * Decompresses a small block synchronously, which is cheaper than a round trip to another thread. Returns null if the
   * output may exceed `outputBytesMax`, in which case the caller uses `decompress`. Throws `corrupt_batch` if the block
   * is corrupt.
   */
  decompressSmall(codec: Codec, bytes: Uint8Array, outputBytesMax: number): Uint8Array | null;
}
