/**
 * The compactor's view of a log, implemented by both storage engines. The compactor decides which records to retain,
 * and the engine decides how to store the result.
 */
import type { Offset, TimestampMs } from "../../base/ids.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { OpenLog } from "../log_storage.ts";
import type { LogSettings } from "../partition_log.ts";
import type { CompactionThrottle } from "./log_compactor.ts";

export interface CompactableSegment {
  readonly baseOffset: Offset;
  /** The next segment's base offset. */
  readonly endOffset: Offset;
  readonly sizeBytes: number;
}

export interface SegmentTimes {
  /** The max timestamp of the first batch, or -1 if there is none or it is currently unknown. */
  readonly first: TimestampMs;
  /** The max timestamp of the segment, or -1 if there is none or it is currently unknown. */
  readonly newest: TimestampMs;
}

export interface CompactableLog<Kind extends CompactableSegment> {
  /** The name of the log in error messages. */
  readonly name: string;
  readonly log: OpenLog;
  readonly settings: LogSettings;
  readonly startOffset: Offset;
  /** All segments, oldest first. The last one is the active segment and is never compacted. */
  readonly segments: readonly Kind[];
  /** The log is compacted below this offset. */
  readonly compactedOffset: Offset;

  /** May read from disk, and rejects if the read fails. */
  timesOf(segment: Kind): Promise<SegmentTimes>;
  /** Called before a pass modifies anything below `endOffset`, so that the engine can establish its preconditions. */
  prepare(endOffset: Offset): Promise<void>;
  /**
   * Calls `onBatch` for every batch of the segment, and rejects on corruption. A batch is valid only until its callback
   * completes.
   */
  scan(segment: Kind, throttle: CompactionThrottle, onBatch: (batch: RecordBatch) => Promise<void>): Promise<void>;
  /** Starts rewriting a group of adjacent segments as one segment. */
  rewrite(group: readonly Kind[], throttle: CompactionThrottle): Promise<GroupRewriter>;
  /** Persists the compacted offset when no swap has stored it. */
  storeCompactedOffset(compactedOffset: Offset, throttle: CompactionThrottle): Promise<void>;
  /** Resolves when every resource that a pass opened has been closed. */
  settle(): Promise<void>;
}

export interface GroupRewriter {
  /** Called for every batch of the group, in order. `kept` is the batch itself, its replacement, or null to drop it. */
  put(batch: RecordBatch, kept: RecordBatch | null): Promise<void>;
  /** Called after the last batch. Returns the size of the rewritten group in bytes. */
  finish(): Promise<number>;
  /** Replaces the group with the rewritten segment. `compactedOffset` is the log's compacted offset after the swap. */
  swapIn(compactedOffset: Offset): Promise<void>;
  /**
   * Abandons the rewrite instead of calling `swapIn`. Changes that the engine has already applied are not rolled back.
   */
  discard(): Promise<void>;
}
