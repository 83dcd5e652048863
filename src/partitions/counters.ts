import type { BrokerCounters } from "./types.ts";

/** The counters of a broker that has done nothing yet. */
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
    scrubDamage: 0,
    scrubDamagedPlaces: 0,
    scrubRemainingBytes: 0,
    scrubLagMs: 0,
    keyLookups: 0,
    keyLookupsFound: 0,
    keyIndexRebuilds: 0,
    keyIndexFailures: 0,
    idempotencyKeys: 0,
    idempotencyReplays: 0,
  };
}

/** Upper bounds of the buckets in milliseconds, roughly ×2.5 each: from a cached answer to a stalled disk. */
const BOUNDS_MS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000] as const;

/** Counts durations by size; what a Prometheus histogram is made of. */
export class LatencyHistogram {
  readonly boundsMs: readonly number[] = BOUNDS_MS;
  /** One more than bounds: the last counts what is above them all. Not cumulative. */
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

/** The steps of an append that the disk does not see. */
export class ProduceStageLatencies {
  /** Until there was room in its partition's queue. */
  readonly queue = new LatencyHistogram();
  /** From then until a majority had it on the disk, where there are several replicas. */
  readonly replicate = new LatencyHistogram();
}
