/** Resource limits for Durable Streams. See `limits.ts` for all other limits. */
const KIB = 1024;
const MIB = 1024 * KIB;

export const STREAM_LIMITS = {
  /** Partitions of `__streams`. A stream's name selects one, so the count is fixed once the topic exists. */
  partitions: 8,
  /** Streams per partition, of which one principal gets half. A new leader reads one index entry for each. */
  streamsMax: 131_072,
  /** Size of a stream's name. Every record repeats it. */
  nameBytesMax: 256,
  /** Length of `Content-Type`, `Producer-Id` and `Stream-Seq`, which are stored with the stream. */
  headerCharsMax: 256,
  /** Messages in one append. Each becomes a record. */
  appendMessagesMax: 10_000,
  /** A fork copies its source in one batch, which these two limits keep below `batchBytesMax`. */
  forkBytesMax: 8 * MIB,
  forkMessagesMax: 100_000,
  /** Forks that a node copies at the same time, and that may wait for their turn. */
  forksConcurrentMax: 4,
  forksQueuedMax: 1_000,
  /** The latest forks that a source remembers. They only decide whether a deleted source returns 410 or 404. */
  forksTrackedMax: 64,
  /** How many generations of deleted forks one request inspects. The sweep removes longer chains. */
  forkDepthMax: 8,
  /** The index stores a copy of appends up to this size, so that replaying a chat needs no random reads of the log. */
  inlineBytesMax: 4 * KIB,
  /** Appends per response: a few milliseconds of index lookups. */
  readAppendsMax: 2_000,
  /** A read of this size needs no reservation of response memory, so waiting readers hold none. */
  smallReadBytes: 32 * KIB,
  /** Size of a response, unless a single append is larger. */
  readBytesMax: MIB,
  /** The default of `--stream-long-poll-ms`. Below the 30 s after which many proxies end a silent request. */
  longPollMs: 20_000,
  /** The protocol asks servers to end an SSE response after about a minute. */
  sseMsMax: 60_000,
  /** Log bytes that the index applies in one write. */
  indexSliceBytes: 256 * KIB,
  /** A follower collects commits for this long before it indexes them. */
  indexDelayMs: 100,
  /** How long a request waits for the index before it gets 503. Below `forwardTimeoutMs`. */
  indexWaitMsMax: 10_000,
  /** The delay before a failed index is reopened. */
  indexRetryMs: 1_000,
  /** Interval at which leaders delete expired streams, and every replica drops the index entries of deleted ones. */
  sweepMs: 5_000,
  /** Streams that one sweep of a partition deletes, and deleted sources whose forks it checks. */
  sweepStreamsMax: 5_000,
  sweepSourcesMax: 50,
} as const;
