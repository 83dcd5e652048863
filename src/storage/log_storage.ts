/**
 * The storage engine interface of a partition log. Batches are stored either in segment files
 * (`segments/segment_storage.ts`) or in the node's LSM store (`lsm_log/lsm_log_storage.ts`). An engine only stores
 * bytes and their offset ranges. Offset assignment, durability tracking and waiters belong to `partition_log.ts`, which
 * both engines share.
 *
 * **Crash guarantee.** After a crash, the storage contains the result of a prefix of the `write`, `truncateTo` and
 * `resetTo` calls. The prefix includes at least every call that completed before the last completed `sync` started.
 *
 * A failed call has no visible effect and may succeed on retry (for example, after a full disk), unless it sets
 * `failure`, in which case the state on disk is unknown.
 */
import type { Offset, TimestampMs } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { Clock } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { CommittedReader } from "./committed_reader.ts";
import type { LogCompaction } from "./log_compaction.ts";
import type { LeaderEpochs } from "./leader_epochs.ts";
import type { LogSnapshot } from "./log_snapshot.ts";
import type { LogSettings } from "./partition_log.ts";
import type { ProducerStates } from "./producer_states.ts";
import type { Scrubbing } from "./scrub.ts";

export interface StoredSegment {
  readonly baseOffset: Offset;
  /** The next segment's base offset. */
  readonly endOffset: Offset;
  readonly sizeBytes: number;
}

export interface LogStorage {
  /** The name of the log in error messages. */
  readonly name: string;
  /** The log start offset. An engine may hold less than this locally if it can fetch the rest. */
  readonly startOffset: Offset;
  /** Contiguous segments, oldest first. The last one is the active segment. */
  readonly segments: readonly StoredSegment[];
  settings: LogSettings;
  /** The error that makes the storage reject writes until a restart, or null. */
  readonly failure: SentinelError | null;

  /**
   * Writes as many leading batches as fit into one write and returns their count. Rolls the segment if necessary.
   * `isSyncRequested` is a hint that a `sync` follows.
   */
  write(batches: readonly RecordBatch[], isSyncRequested: boolean): Promise<number>;
  /** Rolls the active segment unless it is empty. Never concurrent with a write. */
  seal?(): Promise<void>;
  /** Makes everything written before the call durable. A failed sync is fatal. */
  sync(): Promise<void>;
  /** Truncates the log to `endOffset`, which must be a batch boundary. Never concurrent with a write. */
  truncateTo(endOffset: Offset): Promise<void>;
  /** Durably advances the log start offset. Never concurrent with a write. For `checkpointOffset`, see `checkpoint`. */
  trimTo(startOffset: Offset, checkpointOffset: Offset): Promise<void>;
  /**
   * Durably replaces the log with an empty one that starts at the snapshot's offset. No other method is called
   * concurrently, or after a failure until a reset succeeds, because the old log may already be deleted. `epochs` is
   * the log's new epoch cache, to which the log may already have appended.
   */
  resetTo(snapshot: LogSnapshot, epochs: LeaderEpochs): Promise<void>;
  /**
   * Advances the recovery point to `endOffset`, below which the log is durable and will never be truncated. Without
   * `neededOffset`, does so only if a checkpoint is due. With it, also ensures that recovery can restore the producer
   * state without any batch below `neededOffset`, and fails if the disk is full.
   */
  checkpoint(endOffset: Offset, neededOffset?: Offset): Promise<void>;
  /** Like `checkpoint`, whether or not one is due: for a log that has become idle, where no later sync will trigger it. */
  checkpointIdle(endOffset: Offset): Promise<void>;

  /**
   * Reads complete batches below `upTo`, starting with the one that contains `from`, up to about `maxBytes`. Rejects
   * with `LogChanged` if the data was removed during the read, and with a `corruption` error if it is corrupt.
   */
  read(from: Offset, upTo: Offset, maxBytes: number): Promise<RecordBatch[]>;
  /** Returns the first non-empty batch in [from, upTo) whose max timestamp is at least `timestamp`, or null. */
  batchForTimestamp(timestamp: TimestampMs, from: Offset, upTo: Offset): Promise<RecordBatch | null>;
  /** Returns the segment's max timestamp, -1 if its batches have none, or null if it is currently unknown. */
  maxTimestampOf(segment: StoredSegment): Promise<TimestampMs | null>;

  compaction(log: OpenLog): LogCompaction;
  /** Returns null if the log has no files of its own. */
  scrubbing(log: OpenLog): Scrubbing | null;

  /** `checkpointOffset` is the final recovery point of a fully synced log, or null if the log has failed. */
  close(checkpointOffset: Offset | null): Promise<void>;
}

/** The part of a log that compaction and scrubbing use. */
export interface OpenLog {
  readonly clock: Clock;
  readonly producers: ProducerStates;
  readonly committed: Pick<CommittedReader, "isAborted" | "invalidate">;
  readonly failure: SentinelError | null;
  /** The number of times the log has been reset. */
  readonly resets: number;
  /** Resolves when the recovery point has reached `offset`, which must be committed. */
  checkpointAt(offset: Offset): Promise<void>;
  /** Evicts the cached batches below `offset` after they were rewritten. */
  invalidateCache(offset: Offset): void;
  /** Marks the log as failed because its state on disk is unknown. All later writes are rejected. */
  fail(thrown: unknown): SentinelError;
}

/** The state of a log after recovery. */
export interface RecoveredLog {
  readonly storage: LogStorage;
  readonly clock: Clock;
  /** `epochs` and `producers` cover the entire log, and can roll back everything from the recovery point on. */
  readonly epochs: LeaderEpochs;
  readonly producers: ProducerStates;
  readonly endOffset: Offset;
  /** Records below it are known to be committed. */
  readonly committedOffset: Offset;
}

/** The data was truncated, trimmed or compacted during a read. The caller must retry the read. */
export class LogChanged extends Error {
  override readonly name = "LogChanged";
}
