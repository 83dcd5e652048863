import type { BrokerCounters } from "./types.ts";

/** Returns a new set of counters, all zero. */
export function emptyCounters(): BrokerCounters {
  return {
    recordsProduced: 0,
    recordsConsumed: 0,
    bytesProduced: 0,
    bytesConsumed: 0,
    errors: 0,
    compactionPasses: 0,
    compactionReadBytes: 0,
    compactionWrittenBytes: 0,
    compactionRemovedRecords: 0,
    compactionMs: 0,
    compactionFailures: 0,
    compactionFailedPartitions: 0,
    bucketUploadedBytes: 0,
    bucketDownloadedBytes: 0,
    bucketFailures: 0,
    bucketPendingBytes: 0,
    bucketSavedMs: 0,
    scrubReadBytes: 0,
    scrubPasses: 0,
    scrubCorruptions: 0,
    scrubCorruptRanges: 0,
    scrubRemainingBytes: 0,
    scrubLagMs: 0,
    keyLookups: 0,
    keyLookupsFound: 0,
    keyIndexRebuilds: 0,
    keyIndexFailures: 0,
    duplicateRecords: 0,
    scheduledRecordsPublished: 0,
  };
}

/**
 * Upper bucket bounds in milliseconds. Each is about 2.5 times the previous one, covering a cache hit to a stalled
 * disk.
 */
const BOUNDS_MS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000] as const;

/** A latency histogram that can be rendered as a Prometheus histogram. */
export class LatencyHistogram {
  readonly boundsMs: readonly number[] = BOUNDS_MS;
  /** Non-cumulative counts. There is one more count than bounds, for samples above the highest bound. */
  readonly counts: number[] = new Array(BOUNDS_MS.length + 1).fill(0);
  sumMs = 0;
  count = 0;

  record(durationMs: number): void {
    let bucket = 0;
    while (bucket < BOUNDS_MS.length && durationMs > BOUNDS_MS[bucket]!) bucket += 1;
    this.counts[bucket]! += 1;
    this.sumMs += durationMs;
    this.count += 1;
  }
}

/** Latencies of the produce stages that the disk wrapper does not measure. */
export class ProduceStageLatencies {
  /** The wait for capacity in the partition's append queue. */
  readonly queue = new LatencyHistogram();
  /** The time from the append until a quorum has it on disk. Recorded only for replicated partitions. */
  readonly replicate = new LatencyHistogram();
}
