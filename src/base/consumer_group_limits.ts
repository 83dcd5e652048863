/** The limits of consumer groups (KIP-848). Those that apply to all group types are in `limits.ts`. */
export const CONSUMER_LIMITS = {
  /** The heartbeat interval of a member that is waiting for partitions. */
  waitingHeartbeatMs: 500,
  /** Pairs of a member and a subscribed topic in one consumer group. Every assignment visits each of them. */
  subscriptionsMax: 1_000_000,
  /** What each such pair, and each partition of a subscribed topic, counts against `groupMembersBytesMax`. */
  subscriptionOverheadBytes: 64,
  partitionBytes: 256,
  /** Subscribers visited and partitions moved, after which the uniform assignor stops improving the balance. */
  assignorStepsMax: 2_000_000,
  /** Length of the pattern of a regex subscription. */
  regexCharsMax: 4_096,
  /** That length times the pattern's counted repetitions. It bounds the compile time, which cannot be interrupted. */
  regexExpandedCharsMax: 50_000,
  /** Unicode classes such as `\pL` in a pattern. Each expands to hundreds of ranges. */
  regexUnicodeClassesMax: 32,
  /** Instructions of a compiled pattern. Matching one topic name takes time proportional to this. */
  regexProgramSizeMax: 5_000,
  /** Instructions times characters matched before yielding to the event loop. One name is never split. */
  regexStepsPerTurnMax: 50_000,
  /** Patterns that are being matched at once. Each may hold 8 MiB of automaton states. */
  regexScansMax: 16,
  /** Patterns whose matches are cached, and the topic names in them. The least recently used are evicted. */
  regexCachedPatternsMax: 1_000,
  regexCachedNamesMax: 2_000_000,
  /** Changed topics remembered per cached pattern. Beyond that, all topics are matched again. */
  regexChangedTopicsMax: 1_000,
} as const;
