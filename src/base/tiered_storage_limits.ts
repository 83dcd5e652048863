/** As `limits.ts`, for a broker with `--bucket`. */
export const BUCKET_LIMITS = {
  /** Failures at which a start gives up a bucket that has never worked. Good stores answer 500 now and then. */
  firstTriesMax: 4,
  /** Segments that a node uploads at once. Each has one part in memory. */
  uploadsMax: 4,
  /** One request of an upload. S3 takes no part below 5 MiB. */
  partBytes: 8 * 1024 * 1024,
  /** One request to the store, with its answer: a part passes at 140 kB/s. */
  requestMsMax: 60_000,
  /** One request of a read, and a place in the cache. As large as a part: a store may read all of one to give some. */
  blockBytes: 8 * 1024 * 1024,
  /** Blocks that are fetched before a reader needs them: 250 MB/s from a store that takes 100 ms for one. */
  readAheadBlocks: 3,
  /** Blocks that are on their way, and so in memory. */
  downloadsMax: 8,
  /** Blocks that readers wait for. More are refused. */
  readsMax: 1_024,
  /** Entries of uploaded segments' indexes in memory, some 30 bytes each. The one that is read stays in any case. */
  indexEntriesMax: 2_000_000,
  /** How long a client waits for the store; well below the 30 s after which Kafka's clients give a connection up. */
  waitMsMax: 10_000,
  /** The same, when somebody has just waited in vain: enough for what is in the cache. */
  lateWaitMsMax: 100,
  /** Segments of a partition. Its manifest is written whole, with 200 bytes for each. */
  segmentsMax: 100_000,
  /** The age at which an object goes that no manifest names. No upload takes half as long. */
  orphanMs: 86_400_000,
  /** How often the bucket is listed for those. */
  sweepMs: 3_600_000,
  /** Time between two lines in the log about a store that fails. */
  reportMs: 60_000,
} as const;
