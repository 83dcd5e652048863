/** A common interface to both storage engines, so that a test can run on each or compare them. */
import type { Clock } from "../../src/platform/clock.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import type { SyncMode } from "../../src/storage/lsm/options.ts";
import type { RecoveryGuard } from "../../src/storage/recovery_guard.ts";
import { openSegmentLog } from "../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../src/storage/tail_cache.ts";
import { createDurableLog, createJournalDirectory, openJournal } from "./journal_fixture.ts";
import { locationOf, newLog, openLog, own, SETTINGS } from "./log_fixture.ts";
import { openLsmLog } from "./lsm_log/lsm_log_fixture.ts";
import { openLsmStore } from "./lsm_fixture.ts";

export interface OpenEngine {
  readonly log: PartitionLog;
  /** Closes the log and its underlying store. */
  close(): Promise<void>;
}

export interface LogEngine {
  readonly name: string;
  /** Creates a log if `isNew` is set, and otherwise recovers the one on the disk. */
  open(disk: Disk, settings: Partial<LogSettings>, options: EngineOptions): Promise<OpenEngine>;
}

export interface EngineOptions {
  readonly clock: Clock;
  readonly isNew?: boolean;
  readonly cacheBytes?: number;
  /** See `own`. */
  readonly commits?: boolean;
  readonly guard?: RecoveryGuard;
}

export const SEGMENTS: LogEngine = {
  name: "segments",
  open: async (disk, settings, { clock, isNew = false, cacheBytes = 0, commits = true, guard }) => {
    const log = isNew
      ? await newLog(disk, settings, clock, commits)
      : (await openLog(disk, settings, clock, cacheBytes, commits, guard)).log;
    return { log, close: () => log.close() };
  },
};

/** The segment engine with a journal of `sizeBytes`. A corrupt journal is left to the guard, if there is one. */
export function journaledSegments(sizeBytes: number): LogEngine {
  return {
    name: `segments, journal of ${sizeBytes} bytes`,
    open: async (disk, settings, { clock, isNew = false, cacheBytes = 0, commits = true, guard }) => {
      if (isNew) await createJournalDirectory(disk);
      const journal = await openJournal(disk, clock, { sizeBytes, guard });
      const location = { ...locationOf(disk, clock), guard, journal };
      if (isNew) await createDurableLog(location);
      const { log } = await openSegmentLog(location, { ...SETTINGS, ...settings }, new TailCacheBudget(cacheBytes));
      return {
        log: own(log, commits),
        close: async () => {
          await log.close();
          await journal.close();
        },
      };
    },
  };
}

export function lsmEngine(syncMode: SyncMode): LogEngine {
  return {
    name: `LSM, sync mode ${syncMode}`,
    open: async (disk, settings, { clock, cacheBytes = 0, commits = true, guard }) => {
      const store = await openLsmStore(disk, { syncMode }, clock, guard);
      const log = await openLsmLog(store, { ...SETTINGS, ...settings }, { clock, cacheBytes, commits });
      return {
        log,
        close: async () => {
          await log.close();
          await store.close();
        },
      };
    },
  };
}
