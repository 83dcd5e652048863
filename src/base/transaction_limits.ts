/** Resource limits for transactions. See `limits.ts` for all other limits. */
export const TRANSACTION_LIMITS = {
  /** Size of a transactional id. Every record of `__transactions` repeats it. */
  idBytesMax: 1_024,
  /** Transactional ids per partition of `__transactions`, about 500 bytes each. Flink creates one per checkpoint. */
  idsMax: 65_536,
  /** At that limit, an id that has been idle this long may be evicted for a new id of the same owner. */
  idIdleMsMin: 3_600_000,
  /** Interval between checks for expired ids: Kafka's transaction.remove.expired.transaction.cleanup.interval.ms. */
  expiryCheckMs: 3_600_000,
  /** Records of idle ids that are appended as one batch. */
  batchRecordsMax: 1_000,
  /** Partitions in one transaction. Each addition rewrites the transaction's record. */
  participantsMax: 10_000,
  /** A consumer group counts as this many partitions, because its id can have 1 KiB. */
  groupWeight: 16,
  /** Partitions in all transactions of one partition of `__transactions`, about 100 bytes each. */
  shardParticipantsMax: 262_144,
  /** Requests that wait for one partition of `__transactions`. */
  waitsMax: 65_536,
  /** How long a request waits for the previous transaction's markers before it gets CONCURRENT_TRANSACTIONS. */
  concurrentWaitMs: 1_000,
  /** Concurrent marker writes of one transaction. */
  markersInFlightMax: 256,
  /** Delay before the first retry of a marker or of a timed-out transaction's abort. It doubles up to `retryMsMax`. */
  retryMsMin: 25,
  retryMsMax: 1_000,
  /** Delay of the record that marks a transaction as complete. The producer's next transaction makes it unnecessary. */
  completionRecordDelayMs: 100,
  /** How long a partition leader waits for the coordinator. The producer then gets NOT_ENOUGH_REPLICAS and retries. */
  verificationMsMax: 5_000,
  /** Producers that a partition leader has verified or is verifying, and so the transactions that can be open there. */
  partitionProducersMax: 16_384,
  /** Transactional ids in one HTTP or native response. */
  listedMax: 10_000,
  /** Length of the regular expression in ListTransactions. Matching takes time proportional to it. */
  patternCharsMax: 1_024,
  /** Matching yields to the event loop after this long. */
  patternSliceMs: 5,
  /** How long a one-shot transaction may take to pin its leases and append its records. */
  oneShotTimeoutMs: 10_000,
  /** How long its response then waits for the markers. With the above, below the 30 s timeout of the HTTP client. */
  oneShotCompletionMsMax: 5_000,
  /** Concurrent one-shot transactions without an idempotency key, in the cluster. Each takes a random free id. */
  oneShotIdsMax: 4_096,
  /** How many ids such a transaction tries before it gets 429. */
  oneShotIdAttemptsMax: 8,
  /** Idempotency keys of one-shot transactions per partition of `__transactions`, about 600 bytes each. */
  oneShotKeysMax: 65_536,
  /** A key counts once more for this many offset ranges in its stored result. */
  oneShotRangesPerKey: 8,
  /** Interval between checks for expired idempotency keys. */
  oneShotKeyCheckMs: 60_000,
} as const;
