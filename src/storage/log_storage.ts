/**
 * Where a partition's batches lie: in segment files (`segments/segment_storage.ts`) or in the node's tree
 * (`tree/tree_storage.ts`). A storage keeps bytes and their bounds. What has an offset, what is durable and who waits is
 * the log's (`partition_log.ts`), which is the same for both.
 *
 * **The crash rule.** After any crash the storage has what the first *k* calls of `write`, `cutTo` and `resetTo` made, for
 * some *k* that has at least all that ended before the last finished `sync` began.
 *
 * A call that fails has changed nothing that counts, and the same may succeed later (a full disk), unless `failure` is
 * set then: the disk's content is unknown.
 */
import type { Offset, TimestampMs } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { Clock } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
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
  /** What errors call it. */
  readonly name: string;
  /** The first offset of the log. A storage may have less than that, if it can fetch the rest. */
  readonly startOffset: Offset;
  /** Without gaps between them; the last one is written to. */
  readonly segments: readonly StoredSegment[];
  settings: LogSettings;
  /** Why it takes no more writes until a restart, or null. */
  readonly failure: SentinelError | null;

  /** Writes batches from the first on, as many as one write takes; returns how many. Begins a new segment where it must. */
  write(batches: readonly RecordBatch[]): Promise<number>;
  /** Begins a new segment, unless the last one is empty. Nothing is written meanwhile. */
  seal?(): Promise<void>;
  /** Everything that was written before the call survives a power loss when it resolves. A failed sync is final. */
  sync(): Promise<void>;
  /** Ends at `endOffset`, where a batch begins or what was written ends. Nothing is written meanwhile. */
  cutTo(endOffset: Offset): Promise<void>;
  /** Begins at `startOffset`; durable when it resolves. Nothing is written meanwhile. `checkpointOffset`: see `checkpoint`. */
  trimTo(startOffset: Offset, checkpointOffset: Offset): Promise<void>;
  /**
   * Leaves an empty log that begins where the snapshot says; durable when it resolves. Nothing else is called meanwhile, nor
   * after a failure until the same or another reset has succeeded: the old log may be gone by then. `epochs`: the log's own
   * from now on, to which it may have appended already.
   */
  resetTo(snapshot: LogSnapshot, epochs: LeaderEpochs): Promise<void>;
  /**
   * Lets the next start trust everything below `endOffset`, which is durable and will never be cut. Does so when it is
   * time for it, or with `neededOffset`: then a start needs no batch below that offset to know the producers, and
   * it fails on a full disk.
   */
  checkpoint(endOffset: Offset, neededOffset?: Offset): Promise<void>;
  /** Like `checkpoint`, whether or not one is due: for a log that has become idle, where no later sync will trigger it. */
  checkpointIdle(endOffset: Offset): Promise<void>;

  /**
   * Whole batches from the one that holds `from`, below `upTo`, up to about `maxBytes`. A read fails with `LogChanged` when
   * what it looked at was taken away under it, and with a `corruption` where bytes are not what was stored.
   */
  read(from: Offset, upTo: Offset, maxBytes: number): Promise<RecordBatch[]>;
  /** The first batch with records at or after `from` and below `upTo` whose largest timestamp is at least this, or null. */
  batchForTimestamp(timestamp: TimestampMs, from: Offset, upTo: Offset): Promise<RecordBatch | null>;
  /** A segment's largest timestamp, −1 where its batches say none; null when it is not known now. */
  newestOf(segment: StoredSegment): Promise<TimestampMs | null>;

  compaction(log: OpenLog): LogCompaction;
  /** Null where the files are not the log's own. */
  scrubbing(log: OpenLog): Scrubbing | null;

  /** `checkpointOffset`: everything is synced, and the next start may trust what is below. Null: the log has failed. */
  close(checkpointOffset: Offset | null): Promise<void>;
}

/** What compaction and scrubbing ask of the log that they work on. */
export interface OpenLog {
  readonly clock: Clock;
  readonly producers: ProducerStates;
  readonly failure: SentinelError | null;
  /** How often the log has begun anew. */
  readonly resets: number;
  /** Resolves when the next start trusts everything below `offset`, which is committed. */
  checkpointAt(offset: Offset): Promise<void>;
  /** Batches below `offset` were written anew. */
  forgetCached(offset: Offset): void;
  /** Ends the log's writes: the disk's content is unknown. */
  fail(thrown: unknown): SentinelError;
}

/** A log as its storage has found it at a start. */
export interface RecoveredLog {
  readonly storage: LogStorage;
  readonly clock: Clock;
  /** Both of all that is there, with what is needed to take back everything from `checkpointOffset` on. */
  readonly epochs: LeaderEpochs;
  readonly producers: ProducerStates;
  readonly endOffset: Offset;
  /** Records below it are known to be committed. */
  readonly committedOffset: Offset;
}

/** What a read looked at was cut, trimmed or compacted meanwhile: it is to be asked again. */
export class LogChanged extends Error {
  override readonly name = "LogChanged";
}
