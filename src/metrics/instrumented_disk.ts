/**
 * A disk wrapper that measures the latency of log writes and fsyncs, the two produce stages that depend on the
 * hardware, and reports whether each one succeeded.
 */
import { LatencyHistogram } from "../partitions/counters.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";

export class DiskLatencies {
  readonly write = new LatencyHistogram();
  readonly sync = new LatencyHistogram();
}

/** Notified of the outcome of each log write and fsync, and of each failure to open a log file for writing. */
export interface DiskOutcomes {
  onSuccess(): void;
  onFailure(thrown: unknown): void;
}

/**
 * Matches segments and LSM write-ahead logs. Indexes and checkpoints are not measured because no request waits for
 * them.
 */
const LOG_SUFFIX = ".log";

export function instrumentDisk(disk: Disk, clock: Clock, latencies: DiskLatencies, outcomes: DiskOutcomes): Disk {
  return {
    open: async (path, mode) => {
      if (!path.endsWith(LOG_SUFFIX)) return await disk.open(path, mode);
      try {
        return instrumentFile(await disk.open(path, mode), clock, latencies, outcomes);
      } catch (thrown) {
        if (mode !== "read") outcomes.onFailure(thrown);
        throw thrown;
      }
    },
    list: (directory) => disk.list(directory),
    status: (path) => disk.status(path),
    createDirectory: (path) => disk.createDirectory(path),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
    syncDirectory: (path) => disk.syncDirectory(path),
    lock: (path) => disk.lock(path),
    space: (path) => disk.space(path),
  };
}

function instrumentFile(file: DiskFile, clock: Clock, latencies: DiskLatencies, outcomes: DiskOutcomes): DiskFile {
  const measure = async (latency: LatencyHistogram, operation: Promise<void>): Promise<void> => {
    const startedMs = clock.monotonicMs();
    try {
      await operation;
    } catch (thrown) {
      outcomes.onFailure(thrown);
      throw thrown;
    }
    latency.record(clock.monotonicMs() - startedMs);
    outcomes.onSuccess();
  };
  return {
    readAt: (position, into) => file.readAt(position, into),
    writeAt: (position, slices) => measure(latencies.write, file.writeAt(position, slices)),
    sync: () => measure(latencies.sync, file.sync()),
    truncate: (sizeBytes) => file.truncate(sizeBytes),
    sizeBytes: () => file.sizeBytes(),
    close: () => file.close(),
  };
}
