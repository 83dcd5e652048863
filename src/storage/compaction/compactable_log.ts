/** A log as its compactor sees it, in either storage engine: compaction decides what stays, the engine how it is put in place. */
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
  /** The largest timestamp of the first batch, −1: none, or not known now. */
  readonly first: TimestampMs;
  /** The segment's largest, −1: none, or not known now. */
  readonly newest: TimestampMs;
}

export interface CompactableLog<Kind extends CompactableSegment> {
  /** What errors call it. */
  readonly name: string;
  readonly log: OpenLog;
  readonly settings: LogSettings;
  readonly startOffset: Offset;
  /** From the log's first on; the last one is active and never compacted. */
  readonly segments: readonly Kind[];
  /** Compacted up to this offset. */
  readonly compactedOffset: Offset;

  /** May have to read; fails where that is not possible. */
  timesOf(segment: Kind): Promise<SegmentTimes>;
  /** What must be so before a pass changes anything below `endOffset`. */
  prepare(endOffset: Offset): Promise<void>;
  /** Gives every batch of a segment, and fails unless they are what was stored. A batch is valid until its call ends. */
  scan(segment: Kind, pace: CompactionThrottle, onBatch: (batch: RecordBatch) => Promise<void>): Promise<void>;
  /** Begins to write a group of neighbours anew, as one segment. */
  rewrite(group: readonly Kind[], pace: CompactionThrottle): Promise<GroupRewriter>;
  /** Notes where the log is clean when nothing took anything's place. */
  storeCompactedOffset(compactedOffset: Offset, pace: CompactionThrottle): Promise<void>;
  /** Resolves when nothing is open any more that a pass has opened. */
  settle(): Promise<void>;
}

export interface GroupRewriter {
  /** Every batch of the group comes, in order. `kept`: the batch itself, what stands in its place, or null. */
  put(batch: RecordBatch, kept: RecordBatch | null): Promise<void>;
  /** Everything has come. Returns how many bytes stand in the group's place. */
  finish(): Promise<number>;
  /** What is written takes the group's place. `compactedOffset`: where the log is clean then. */
  swapIn(compactedOffset: Offset): Promise<void>;
  /** In place of `swapIn`: the group stays as it is, but for what was already put in place. */
  discard(): Promise<void>;
}
