/**
 * The compaction interface that a log offers to its replica (Kafka's LogCleaner, KIP-534). Compaction retains the
 * latest record of each key. Offsets never change, so removed records leave gaps.
 */
import type { HashSeed } from "../bytes/half_sip_hash.ts";
import type { Offset, TimestampMs } from "../base/ids.ts";
import type { Compression } from "../platform/compression.ts";

/** Replica state that limits a compaction pass. */
export interface CompactionBounds {
  readonly nowMs: TimestampMs;
  /** If the time is uncertain, `nowMs` is the earliest that it can be. Delete horizons start at this time instead. */
  readonly latestMs?: TimestampMs;
  /**
   * The lower of the high watermark and the last stable offset. Records at or above it are not removed and do not
   * supersede older records.
   */
  readonly upTo: Offset;
  /**
   * Tombstones and transaction markers above this offset are retained, because another replica may have the record
   * but not yet its tombstone or marker. Default: no limit.
   */
  readonly tombstonesBelow?: Offset;
}

/** The dependencies and memory limits of a pass. */
export interface CompactionTools {
  readonly compression: Compression;
  /** A random seed for the offset map's hash, which prevents hash flooding. */
  readonly seed: HashSeed;
  /** The limits of the offset map. The defaults are in `LIMITS`. */
  readonly keysMax?: number;
  readonly keyBytesMax?: number;
}

/** How much of a log is dirty. */
export interface CompactionNeed {
  /** The size of the dirty segments that can be compacted now. */
  readonly dirtyBytes: number;
  /** dirty / (clean + dirty), in (0, 1]. */
  readonly dirtyRatio: number;
  /** True if the dirty ratio or the maximum compaction lag calls for compaction. */
  readonly isDue: boolean;
}

export interface CompactionResult {
  /**
   * `stopped` means that the log was closed, trimmed or reset during the pass. Completed work remains valid, and the
   * next pass does the rest.
   */
  readonly outcome: "compacted" | "nothing" | "stopped";
  /** The log is compacted below this offset. */
  readonly compactedOffset: Offset;
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly removedRecords: number;
}

export interface LogCompaction {
  /** Whether compaction may have removed records. */
  readonly mayHaveGaps: boolean;
  /** Returns null if nothing can be compacted. */
  need(bounds: CompactionBounds): Promise<CompactionNeed | null>;
  /**
   * Compacts as much as one offset map covers, whether or not compaction is due. Calls must not overlap. Rejects with
   * `storage_error` on corruption or a failed write, and leaves the uncompacted part unchanged.
   */
  compact(bounds: CompactionBounds, tools: CompactionTools): Promise<CompactionResult>;
  /** Aborts a running pass and prevents new ones. Resolves when all of the compactor's files are closed. */
  stop(): Promise<void>;
}

/** The topic configs that control compaction. */
export interface CompactionSettings {
  /** `delete.retention.ms`: how long a tombstone is retained after its first compaction. */
  readonly deleteRetentionMs: number;
  /** `min.cleanable.dirty.ratio`. */
  readonly dirtyRatioMin: number;
  /** `min.compaction.lag.ms`: a segment is compacted only when its newest record is at least this old. */
  readonly lagMsMin: number;
  /** `max.compaction.lag.ms`: an older record makes compaction due regardless of the dirty ratio. */
  readonly lagMsMax: number;
  /** `dedup.window.ms`: how long the header of a batch with a deduplication id is retained. Default: 0. */
  readonly dedupWindowMs?: number;
  /** If set, a record is removed only by a later tombstone of its key, and not by a later value. */
  readonly keepsHistory?: boolean;
}
