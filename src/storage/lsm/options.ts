/** The options of an LSM store. All of them can be changed while the store is open. */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { LEVELS_MAX } from "./manifest_edit.ts";

/**
 * Determines when a write is acknowledged.
 *
 * - `always`: after it is synced. Concurrent writers share one sync.
 * - `written`: once the operating system has it, so it survives a process crash. It is synced by `sync()`, on WAL
 *   rotation and on close. Suits a mix of callers that need a sync and callers that do not.
 * - `batch`: immediately. It is synced within `syncIntervalMs` plus the duration of a sync. A power loss loses at most
 *   that interval, or 16 MiB.
 * - `none`: immediately. It is written to the operating system within `syncIntervalMs`, and synced on WAL rotation and
 *   on close.
 */
export type SyncMode = "none" | "batch" | "written" | "always";

export interface LsmOptions {
  readonly syncMode: SyncMode;
  readonly syncIntervalMs: number;
  /** The memory usage at which a memtable is flushed. */
  readonly memtableBytes: number;
  /**
   * The number of level-0 tables that triggers a compaction, the number of levels, and the size ratio between levels.
   */
  readonly level0Trigger: number;
  readonly levelsMax: number;
  readonly levelMultiplier: number;
  /** The target size of level 1. */
  readonly levelBytesBase: number;
  /** The target size of a compaction's output tables. */
  readonly tableBytes: number;
  readonly blockCacheBytes: number;
}

export const DEFAULT_LSM_OPTIONS: LsmOptions = {
  syncMode: "batch",
  syncIntervalMs: 100,
  memtableBytes: 67_108_864,
  level0Trigger: 4,
  levelsMax: 7,
  levelMultiplier: 10,
  levelBytesBase: 4 * 67_108_864,
  tableBytes: LIMITS.lsmTableBytes,
  blockCacheBytes: 67_108_864,
};

/** Throws an `invalid_config` error that names the first invalid option. */
export function validateLsmOptions(settings: LsmOptions): void {
  const ranges: readonly (readonly [keyof LsmOptions, number, number])[] = [
    ["syncIntervalMs", 1, 60_000],
    ["memtableBytes", LIMITS.lsmMemtableBytesMin, LIMITS.lsmMemtableBytesMax],
    ["level0Trigger", 2, LIMITS.lsmLevel0TablesMax],
    ["levelsMax", 2, LEVELS_MAX],
    ["levelMultiplier", 2, 1_000],
    ["levelBytesBase", LIMITS.lsmMemtableBytesMin, 2 ** 50],
    ["tableBytes", LIMITS.lsmMemtableBytesMin, 2 ** 40],
    ["blockCacheBytes", 0, 2 ** 40],
  ];
  for (const [name, min, max] of ranges) {
    const value = settings[name];
    if (typeof value === "number" && Number.isSafeInteger(value) && value >= min && value <= max) continue;
    throw new SentinelError("invalid_config", `${name} is ${value}; it must be an integer from ${min} to ${max}`);
  }
}
