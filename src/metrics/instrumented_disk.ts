/**
 * A disk that notes how long the writes and syncs of logs take, the two steps of a produce that the hardware decides, and
 * tells how they end.
 */
import { LatencyHistogram } from "../partitions/counters.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";

export class DiskLatencies {
  readonly write = new LatencyHistogram();
  readonly sync = new LatencyHistogram();
}

/** Is told how each write and sync of a log has ended, and of each log that cannot be opened for writing. */
export interface DiskOutcomes {
  onSuccess(): void;
  onFailure(thrown: unknown): void;
}

/** Segments and the tree's write-ahead logs; indexes and checkpoints delay no request. */
const LOG_ENDING = ".log";

export function instrumentDisk(disk: Disk, clock: Clock, times: DiskLatencies, outcomes: DiskOutcomes): Disk {
  return {
    open: async (path, mode) => {
      if (!path.endsWith(LOG_ENDING)) return await disk.open(path, mode);
      try {
        return measuredFile(await disk.open(path, mode), clock, times, outcomes);
      } catch (thrown) {
        if (mode !== "read") outcomes.onFailure(thrown);
        throw thrown;
      }
    },
    list: (directory) => disk.list(directory),
    status: (path) => disk.status(path),
    makeDirectory: (path) => disk.makeDirectory(path),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
    syncDirectory: (path) => disk.syncDirectory(path),
    lock: (path) => disk.lock(path),
    space: (path) => disk.space(path),
  };
}

function measuredFile(file: DiskFile, clock: Clock, times: DiskLatencies, outcomes: DiskOutcomes): DiskFile {
  const measure = async (latency: LatencyHistogram, work: Promise<void>): Promise<void> => {
    const startedMs = clock.monotonicMs();
    try {
      await work;
    } catch (thrown) {
      outcomes.onFailure(thrown);
      throw thrown;
    }
    latency.record(clock.monotonicMs() - startedMs);
    outcomes.onSuccess();
  };
  return {
    readAt: (position, into) => file.readAt(position, into),
    writeAt: (position, slices) => measure(times.write, file.writeAt(position, slices)),
    sync: () => measure(times.sync, file.sync()),
    truncate: (sizeBytes) => file.truncate(sizeBytes),
    sizeBytes: () => file.sizeBytes(),
    close: () => file.close(),
  };
}
