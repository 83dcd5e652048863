/**
 * Log compaction, as a log offers it to its replica (Kafka's LogCleaner, KIP-534): of each key the newest
 * record is kept. Offsets never change and never move; what vanishes leaves gaps.
 */
import type { HashSeed } from "../bytes/half_sip_hash.ts";
import type { Offset, ProducerId, TimestampMs } from "../base/ids.ts";
import type { Compression } from "../platform/compression.ts";

/** A transaction that was aborted: none of its producer's records within the offsets counts. */
export interface AbortedTransaction {
  readonly producerId: ProducerId;
  readonly firstOffset: Offset;
  /** Of the marker. */
  readonly lastOffset: Offset;
}

/** What the replica knows and the log does not. */
export interface CompactionBounds {
  readonly nowMs: TimestampMs;
  /** The smaller of high watermark and last stable offset: nothing at or above it is touched, nor counts as newer. */
  readonly upTo: Offset;
  /** Tombstones above it stay: another replica may have the record and not its tombstone. Left out: there is none. */
  readonly tombstonesBelow?: Offset;
  /** Those that end below `upTo` and may still have records in the log. */
  readonly abortedTransactions: readonly AbortedTransaction[];
}

/** What a pass works with. */
export interface CompactionTools {
  readonly compression: Compression;
  /** For the key map's hash: drawn by chance, so that nobody can prepare keys. */
  readonly seed: HashSeed;
  /** Of the key map; default: the limits'. */
  readonly keysMax?: number;
  readonly keyBytesMax?: number;
}

/** How much there is to clean. */
export interface CompactionNeed {
  /** Of what may be compacted now. */
  readonly dirtyBytes: number;
  /** dirty / (clean + dirty), in (0, 1]. */
  readonly dirtyRatio: number;
  /** The settings want it now. */
  readonly isDue: boolean;
}

export interface CompactionResult {
  /** `stopped`: the log was closed or cut meanwhile; the finished work is valid, and the next pass does the rest. */
  readonly outcome: "compacted" | "nothing" | "stopped";
  /** Compacted up to this offset. */
  readonly compactedOffset: Offset;
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly removedRecords: number;
}

export interface LogCompaction {
  /** Whether records may be missing that once were there. */
  readonly mayHaveGaps: boolean;
  /** Null when there is nothing that may be compacted. */
  need(bounds: CompactionBounds): Promise<CompactionNeed | null>;
  /**
   * Compacts everything that may be compacted, as far as one key map goes, whether it is due or not. One pass at a
   * time. Fails with `storage_error` at damage or a failed write. The part that was not compacted stays unchanged.
   */
  compact(bounds: CompactionBounds, tools: CompactionTools): Promise<CompactionResult>;
  /** Ends a pass that is under way; nothing begins afterwards. Resolves when every file of its is closed. */
  stop(): Promise<void>;
}

/** The topic settings that compaction obeys, with Kafka's names in the comments. */
export interface CompactionSettings {
  /** `delete.retention.ms`: how long a tombstone stays after its first compaction. */
  readonly deleteRetentionMs: number;
  /** `min.cleanable.dirty.ratio`. */
  readonly dirtyRatioMin: number;
  /** `min.compaction.lag.ms`: how old a segment's newest record must be. */
  readonly lagMsMin: number;
  /** `max.compaction.lag.ms`: a record that is older is compacted whatever the ratio. */
  readonly lagMsMax: number;
}
