/** Resource limits for tiered storage (`--bucket`). See `limits.ts` for all other limits. */
export const BUCKET_LIMITS = {
  /**
   * Failures after which startup gives up on a bucket that has never worked. Healthy stores return an occasional 500.
   */
  startupAttemptsMax: 4,
  /** Concurrent segment uploads per node. Each holds one part in memory. */
  uploadsMax: 4,
  /** Part size of a multipart upload. S3 requires at least 5 MiB. */
  partBytes: 8 * 1024 * 1024,
  /** Timeout of one object store request, including its response. Enough to transfer a part at 140 kB/s. */
  requestMsMax: 60_000,
  /**
   * Size of a range read and of a cache block. Equal to the part size, because a store may read an entire part to serve
   * a range of it.
   */
  blockBytes: 8 * 1024 * 1024,
  /** Blocks to prefetch. Sustains 250 MB/s from a store that needs 100 ms per block. */
  readAheadBlocks: 3,
  /** Concurrent block downloads. Each is held in memory. */
  downloadsMax: 8,
  /** Blocks that readers may be waiting for. Further reads are rejected. */
  readsMax: 1_024,
  /** Cached index entries of remote segments, about 30 bytes each. The index being read is never evicted. */
  indexEntriesMax: 2_000_000,
  /** How long a client request waits for the store. Well below the 30 s request timeout of Kafka clients. */
  waitMsMax: 10_000,
  /** The shorter wait that applies right after another read timed out. Enough for a cache hit. */
  lateWaitMsMax: 100,
  /** Remote segments per partition. The manifest is always rewritten in full, at 200 bytes per segment. */
  segmentsMax: 100_000,
  /** Age at which an object that no manifest references is deleted. More than twice the duration of any upload. */
  orphanMs: 86_400_000,
  /** Interval between scans of the bucket for such orphaned objects. */
  gcIntervalMs: 3_600_000,
  /** Size of a chunk of a log backup and of a block of a disk image. Below the part size, so it takes one request. */
  chunkBytes: 4 * 1024 * 1024,
  /** A log backup is uploaded before the upload interval has passed if it is this far behind. */
  backupLagBytesMax: 64 * 1024 * 1024,
  /** Files of a disk image up to this size share blocks, and are uploaded at every shutdown. */
  packedFileBytesMax: 64 * 1024,
  /** End offsets that are sampled per partition to measure the upload lag, over two upload intervals. */
  lagSamplesMax: 64,
  /** Maximum interval between updates of the time up to which the bucket is complete. */
  progressIntervalMs: 60_000,
  /** How long a new broker waits for the owner to accept a handover. The owner polls every 2 seconds. */
  handoverReplyMs: 10_000,
  /** A takeover waits for this multiple of the displaced owner's lease, because clocks run at different rates. */
  leaseDriftFactor: 1.05,
  /** Interval at which a shutdown checks whether its uploads have finished. */
  shutdownCheckMs: 10,
  /** Failing uploads that a node lists in its backup status. */
  statusErrorsMax: 5,
  /** Minimum interval between log messages about a failing store. */
  reportMs: 60_000,
} as const;
