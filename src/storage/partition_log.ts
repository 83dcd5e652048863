/**
 * The log of one partition, shared by both storage engines. An append adds a batch to a queue, one loop writes the
 * queue, and another loop syncs.
 *
 * A batch is *appended* when it has an offset and is in memory, *written* when the operating system has it, *durable*
 * when it survives a power loss on this node, and *committed* when it can no longer be truncated. The log's owner
 * decides what is committed (`commitTo`).
 *
 * - **The in-memory state is authoritative, and the files follow.** Appends and truncations take effect immediately. No
 *   caller waits for a truncation.
 * - **A truncation also applies to in-flight I/O.** An in-flight write or sync covers the log up to some offset. A
 *   truncation lowers that offset, so that `writtenOffset` and `durableOffset` always describe the current log.
 * - **Only committed, durable data is checkpointed.** A truncation never goes below the committed offset, so it never
 *   invalidates the recovery point.
 * - **A log can be reset** to another offset when the leader no longer has the records that follow it. A reset also
 *   takes effect immediately. Until the files are reset, nothing in the log is written or durable.
 * - **The owner handles a rejected write** (for example, on a full disk) by truncating or retrying.
 *
 * A failed sync is fatal: the kernel may have dropped the pages that it could not write, so a second sync would prove
 * nothing. The log rejects writes until a restart has recovered it from disk.
 */
import { assert } from "../base/assert.ts";
import { isPlatformError, SentinelError } from "../base/errors.ts";
import type { Epoch, Offset, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { CommittedReader } from "./committed_reader.ts";
import { isCorruption } from "./corruption.ts";
import { LeaderEpochs } from "./leader_epochs.ts";
import type { CompactionSettings, LogCompaction } from "./log_compaction.ts";
import type { LogListener } from "./log_listener.ts";
import type { LogSnapshot } from "./log_snapshot.ts";
import { LogChanged, type LogStorage, type OpenLog, type RecoveredLog } from "./log_storage.ts";
import { LogWaiters, type WaitKind } from "./log_waiters.ts";
import type { ProducerStates } from "./producer_states.ts";
import { offsetBeforeRaftBatches, RaftBatchRuns } from "./raft_batch_runs.ts";
import { retentionPoint, type RetentionSettings, type SeenSegment } from "./retention_point.ts";
import type { Scrubbing } from "./scrub.ts";
import type { TailCache } from "./tail_cache.ts";
import { appendError, logFailedError } from "./write_errors.ts";

export interface ReadOptions {
  /** The approximate size limit. Only complete batches are returned, and the first one regardless of its size. */
  readonly maxBytes: number;
  /** No batch that extends above this offset is returned. */
  readonly upTo: Offset;
}

/** Marks an offset that is currently unknown. */
const UNKNOWN: Offset = Number.MAX_SAFE_INTEGER;

interface Trim {
  readonly offset: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

export class PartitionLog implements OpenLog {
  readonly clock: Clock;
  /** Covers all appended batches, like `producers`. A reset replaces the instance. */
  epochs: LeaderEpochs;
  readonly producers: ProducerStates;
  readonly committed: CommittedReader;
  readonly compaction: LogCompaction;
  /** Null if the log has no files of its own. */
  readonly scrubbing: Scrubbing | null;
  owner: LogListener | null = null;
  resets = 0;
  /** True while batches from a rejected write are still queued. */
  isFull = false;
  /** Returns the first offset that followers still need, so that the tail cache retains it. */
  unsentOffset: (() => Offset) | null = null;

  readonly #storage: LogStorage;
  readonly tailCache: TailCache;
  readonly #waiters = new LogWaiters();
  readonly #raftBatches = new RaftBatchRuns();
  /**
   * Batches that are appended but not written, in order. A truncation replaces the array, so an in-flight write keeps
   * its own.
   */
  #queue: RecordBatch[] = [];
  #queuedBytes = 0;
  #endOffset: Offset;
  #writtenOffset: Offset;
  #durableOffset: Offset;
  #committedOffset: Offset;
  /**
   * The end offset of the files. Unknown during a write and after a failed write. If it is above `writtenOffset`, the
   * files must be truncated.
   */
  #storedOffset: Offset;
  /** The offsets up to which the in-flight write and the in-flight sync cover the log. */
  #writeCovers: Offset = 0;
  #syncCovers: Offset = 0;
  /** Counts truncations. A read that overlaps one may have returned truncated data. */
  #truncations = 0;
  #writing: Promise<void> | null = null;
  #syncing: Promise<void> | null = null;
  #isWriteRejected = false;
  #isSealRequested = false;
  /** The highest offset up to which a sync has been requested. */
  #syncTarget: Offset = 0;
  #unsyncedBytes = 0;
  #unsyncedBatches = 0;
  #trims: Trim[] = [];
  /** A reset that has not been applied to the files yet. They still contain the old log. */
  #reset: LogSnapshot | null = null;
  /**
   * The recovered end offset if recovery found records above the recovery point, otherwise 0. Committing it triggers a
   * checkpoint, so that the next startup does not replay them again.
   */
  #recoveredOffset: Offset;
  /** See `RetainedLog.seen`. */
  readonly #seenSegments = new Map<Offset, SeenSegment>();
  #failure: SentinelError | null = null;
  /** The corruption that a read has found. All later reads fail with it. */
  #corruption: SentinelError | null = null;
  #closing: Promise<void> | null = null;

  /** Opens the log over recovered storage. Closes the storage if the end of the log cannot be read. */
  static async open(recovered: RecoveredLog, tailCache: TailCache): Promise<PartitionLog> {
    const log = new PartitionLog(recovered, tailCache);
    try {
      await log.#raftBatches.recover(log);
    } catch (thrown) {
      await log.close();
      throw thrown;
    }
    return log;
  }

  private constructor(recovered: RecoveredLog, tailCache: TailCache) {
    const { storage, clock, epochs, producers, endOffset, committedOffset } = recovered;
    this.clock = clock;
    this.epochs = epochs;
    this.producers = producers;
    this.#storage = storage;
    this.tailCache = tailCache;
    this.#endOffset =
      this.#writtenOffset =
      this.#durableOffset =
      this.#storedOffset =
        endOffset;
    this.#committedOffset = committedOffset;
    this.#recoveredOffset = endOffset > committedOffset ? endOffset : 0;
    this.committed = new CommittedReader(this);
    this.compaction = storage.compaction(this);
    this.scrubbing = storage.scrubbing(this);
  }

  /** The first offset that can be read. */
  get startOffset(): Offset {
    return this.#reset?.startOffset ?? this.#storage.startOffset;
  }

  /**
   * The base offset of the first segment, which can be below `startOffset` after a trim. Epochs are known from here on.
   */
  get baseOffset(): Offset {
    return this.#reset?.startOffset ?? this.#storage.segments[0]!.baseOffset;
  }

  /** The next record's offset. */
  get endOffset(): Offset {
    return this.#endOffset;
  }

  get writtenOffset(): Offset {
    return this.#writtenOffset;
  }

  get durableOffset(): Offset {
    return this.#durableOffset;
  }

  get committedOffset(): Offset {
    return this.#committedOffset;
  }

  /**
   * Every transaction that starts below it has a committed marker. On a follower it can briefly be below `startOffset`,
   * when a trim overtakes a marker.
   */
  get lastStableOffset(): Offset {
    return this.producers.transactions.lastStableOffset(this.#committedOffset);
  }

  /** `offset`, which is at least `lastStableOffset`, lowered past the Raft control batches directly below it. */
  visibleEnd(offset: Offset): Offset {
    return Math.max(this.startOffset, this.#raftBatches.visibleEnd(offset));
  }

  /** The size of the log on disk. */
  get sizeBytes(): number {
    return this.#storage.segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }

  /** Bytes that are appended but not yet written. Used for backpressure. */
  get pendingBytes(): number {
    return this.#queuedBytes;
  }

  get isClosing(): boolean {
    return this.#closing !== null;
  }

  /** The error that makes the log reject writes until a restart, or null. */
  get failure(): SentinelError | null {
    return this.#failure;
  }

  // -- Appending ----------------------------------------------------------------------------------------------------

  /**
   * Assigns the next offsets and `epoch` to the batch and queues it. The log takes ownership of the batch's bytes,
   * which must not change afterwards. `epoch` must not decrease. Throws `storage_error` if the log has failed.
   */
  appendAsLeader(batch: RecordBatch, epoch: Epoch): { readonly baseOffset: Offset; readonly endOffset: Offset } {
    this.#assertOpen();
    const baseOffset = this.#endOffset;
    batch.stamp(baseOffset, epoch);
    this.#append(batch);
    return { baseOffset, endOffset: this.#endOffset };
  }

  /** Queues batches whose offsets and epochs were assigned by the leader. The first must start at `endOffset`. */
  appendAsFollower(batches: readonly RecordBatch[]): void {
    this.#assertOpen();
    for (const batch of batches) this.#append(batch);
  }

  #append(batch: RecordBatch): void {
    assert(
      batch.baseOffset === this.#endOffset,
      () => `batch starts at offset ${batch.baseOffset}, expected ${this.#endOffset}`,
    );
    this.epochs.append(batch);
    this.#raftBatches.append(batch);
    this.producers.append(batch, this.clock.monotonicMs());
    this.tailCache.append(batch, this.unsentOffset?.());
    this.#endOffset = batch.endOffset;
    this.#queue.push(batch);
    this.#queuedBytes += batch.sizeBytes;
    this.#startWriting();
  }

  /** Retries a rejected write. */
  retryWrite(): void {
    this.#isWriteRejected = false;
    this.#startWriting();
  }

  /** Schedules a roll of the active segment even though it is not full. Has no effect if the disk is full. */
  seal(): void {
    if (this.#closing !== null) return;
    this.#isSealRequested = true;
    this.#startWriting();
  }

  async #sealFiles(): Promise<void> {
    this.#isSealRequested = false;
    await this.#storage.seal?.().catch(ignore);
    if (this.#storage.failure !== null) this.fail(this.#storage.failure);
  }

  #startWriting(): void {
    this.#writing ??= this.#write();
  }

  /** The only loop that modifies the files. It runs one operation at a time, in the priority order below. */
  async #write(): Promise<void> {
    // Batches that are appended in the same event-loop tick are written together.
    await null;
    while (this.#failure === null && !this.#isWriteRejected) {
      const trim = this.#trims[0];
      if (this.#reset !== null) await this.#resetFiles(this.#reset);
      else if (this.#storedOffset > this.#writtenOffset) await this.#truncateFiles();
      else if (trim !== undefined && trim.offset <= this.#writtenOffset) await this.#trimFiles(trim);
      else if (this.#isSealRequested) await this.#sealFiles();
      else if (this.#queue.length > 0) await this.#writeQueue();
      else break;
    }
    this.#writing = null;
  }

  async #writeQueue(): Promise<void> {
    const queue = this.#queue;
    // More batches may be appended before the storage decides how many to write.
    this.#writeCovers = UNKNOWN;
    this.#storedOffset = UNKNOWN;
    let count: number;
    try {
      count = await this.#storage.write(queue, this.#syncTarget > this.#writtenOffset);
    } catch (thrown) {
      return await this.#onWriteError(thrown);
    }
    this.#storedOffset = queue[count - 1]!.endOffset;
    const stored = queue.slice(0, count);
    if (this.#failure === null) this.#onWritten();
    // Release last, because the buffers can be reused from here on.
    for (const batch of stored) batch.refCount?.release();
  }

  #onWritten(): void {
    this.#writtenOffset = Math.min(this.#storedOffset, this.#writeCovers);
    this.isFull = false;
    let written = 0;
    for (; written < this.#queue.length && this.#queue[written]!.endOffset <= this.#writtenOffset; written += 1) {
      this.#queuedBytes -= this.#queue[written]!.sizeBytes;
      this.#unsyncedBytes += this.#queue[written]!.sizeBytes;
    }
    this.#queue.splice(0, written);
    this.#unsyncedBatches += written;
    // Sync even if no caller requests it. Recovery rewrites all unsynced data, and each unsynced batch holds rollback
    // state.
    const isSyncDue = this.#unsyncedBytes >= LIMITS.recoveryPointBytesMax ||
      this.#unsyncedBatches >= LIMITS.unsyncedBatchesMax;
    if (isSyncDue) this.#raiseSyncTarget(this.#writtenOffset);
    this.#notifyProgress();
    this.#startSync();
  }

  async #onWriteError(thrown: unknown): Promise<void> {
    if (this.#storage.failure !== null) return void this.fail(this.#storage.failure);
    if (this.#reset !== null) return;
    // Truncate before reporting the error, so that a power loss cannot bring back rejected batches.
    await this.#truncateFiles();
    if (this.#failure === null && !this.#isWriteRejected && this.#queue.length > 0) this.#rejectWrite(thrown);
  }

  #rejectWrite(thrown: unknown): void {
    // The log's directory was deleted. Unlike a full disk, this is permanent.
    if (isPlatformError(thrown, "not_found")) return void this.fail(thrown);
    const error = appendError(this.#storage.name, thrown);
    this.#isWriteRejected = this.isFull = true;
    this.#waiters.rejectFrom(this.#writtenOffset, error);
    this.owner?.onWriteRejected(error);
  }

  async #truncateFiles(): Promise<void> {
    const endOffset = this.#writtenOffset;
    try {
      await this.#storage.truncateTo(endOffset);
      this.#storedOffset = endOffset;
      this.isFull &&= this.#queue.length > 0;
      this.#notifyProgress();
    } catch (thrown) {
      if (this.#storage.failure === null) this.#rejectWrite(thrown);
      else this.fail(this.#storage.failure);
    }
  }

  // -- Syncing ------------------------------------------------------------------------------------------------------

  /**
   * Requests a sync of all appended batches and reports it through `onProgress`. One sync covers all earlier writes.
   */
  requestSync(): void {
    this.#raiseSyncTarget(this.#endOffset);
    this.#startSync();
  }

  #raiseSyncTarget(offset: Offset): void {
    this.#syncTarget = Math.max(this.#syncTarget, offset);
  }

  #startSync(): void {
    const isNeeded = this.#syncTarget > this.#durableOffset && this.#writtenOffset > this.#durableOffset;
    if (this.#syncing === null && this.#failure === null && isNeeded) this.#syncing = this.#sync();
  }

  async #sync(): Promise<void> {
    this.#syncCovers = this.#writtenOffset;
    this.#unsyncedBytes = this.#unsyncedBatches = 0;
    try {
      await this.#storage.sync();
      if (this.#failure === null) {
        this.#durableOffset = Math.max(this.#durableOffset, this.#syncCovers);
        this.#notifyProgress();
        await this.#checkpoint();
      }
    } catch (thrown) {
      this.fail(thrown);
    }
    this.#syncing = null;
    this.#startSync();
  }

  /** Resolves when all batches appended so far are durable. Rejects if they are truncated or the log fails. */
  flush(): Promise<void> {
    return this.#wait("durable", this.#endOffset);
  }

  /** Resolves when all batches appended so far are written and pending truncations have been applied to the files. */
  flushToSystem(): Promise<void> {
    return this.#wait("written", this.#endOffset);
  }

  #wait(kind: WaitKind, offset: Offset): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#reached[kind] >= offset) return Promise.resolve();
    const waited = this.#waiters.wait(kind, offset);
    if (kind === "durable") this.#raiseSyncTarget(offset);
    this.#startSync();
    return waited;
  }

  get #reached(): Readonly<Record<WaitKind, Offset>> {
    const isTruncated = this.#storedOffset <= this.#writtenOffset;
    return { written: isTruncated ? this.#writtenOffset : -1, durable: this.#durableOffset };
  }

  #notifyProgress(): void {
    this.#waiters.settle(this.#reached);
    this.owner?.onProgress();
    this.producers.settle(this.#checkpointOffset);
  }

  // -- Committing and truncating --------------------------------------------------------------------------------------

  /** Marks everything below `offset` as committed. Retention, compaction and checkpoints never go beyond it. */
  commitTo(offset: Offset): void {
    if (offset <= this.#committedOffset) return;
    assert(offset <= this.#endOffset, () => `commit offset ${offset} is above the log end offset ${this.#endOffset}`);
    this.#committedOffset = offset;
    this.#raftBatches.commitTo(this.lastStableOffset);
    this.producers.settle(this.#checkpointOffset);
    this.owner?.onCommitted?.();
    if (this.#recoveredOffset === 0 || offset < this.#recoveredOffset) return;
    this.#recoveredOffset = 0;
    this.#checkpoint().catch((thrown) => void this.fail(thrown));
  }

  /** The highest offset to which the recovery point can advance. */
  get #checkpointOffset(): Offset {
    return Math.min(this.#committedOffset, this.#durableOffset);
  }

  async checkpointAt(offset: Offset): Promise<void> {
    await this.#wait("durable", offset);
    try {
      await this.#checkpoint(offset);
    } catch (thrown) {
      throw this.#storage.failure === null ? thrown : this.fail(this.#storage.failure);
    }
  }

  /** The offset for a checkpoint that does not follow a sync, or null if the log cannot be checkpointed now. */
  get backgroundCheckpointOffset(): Offset | null {
    return this.#failure !== null || this.#closing !== null || this.#reset !== null ? null : this.#checkpointOffset;
  }

  /** Advances the recovery point of a log that has become idle. A failure is reported to the owner. */
  checkpointIdle(): void {
    const offset = this.backgroundCheckpointOffset;
    if (offset !== null) this.#storage.checkpointIdle(offset).catch((thrown) => void this.fail(thrown));
  }

  async #checkpoint(neededOffset?: Offset): Promise<void> {
    // The producer and epoch state no longer matches the old files.
    if (this.#reset === null) await this.#storage.checkpoint(this.#checkpointOffset, neededOffset);
  }

  /**
   * Removes everything from `offset` on, effective immediately. `offset` must be a batch boundary at or above
   * `committedOffset`.
   */
  truncateFrom(offset: Offset): void {
    if (this.#failure !== null) throw this.#failure;
    assert(
      offset >= this.#committedOffset && offset <= this.#endOffset,
      () => `truncation offset ${offset} is outside [${this.#committedOffset}, ${this.#endOffset}]`,
    );
    this.#truncations += 1;
    this.#isWriteRejected = this.isFull = false;
    this.#rollBack(offset);
    this.#raftBatches.truncateFrom(offset);
    const detail = `The log ${this.#storage.name} was truncated at offset ${offset}`;
    this.#waiters.rejectFrom(offset, new SentinelError("storage_error", detail));
    this.#startWriting();
  }

  #rollBack(offset: Offset): void {
    this.#queue = this.#queue.filter((batch) => batch.endOffset <= offset);
    this.#queuedBytes = this.#queue.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    this.epochs.truncateFrom(offset);
    this.producers.rollBackTo(offset);
    this.tailCache.truncateFrom(offset);
    this.#endOffset = offset;
    this.#writtenOffset = Math.min(this.#writtenOffset, offset);
    this.#durableOffset = Math.min(this.#durableOffset, offset);
    this.#writeCovers = Math.min(this.#writeCovers, offset);
    this.#syncCovers = Math.min(this.#syncCovers, offset);
    this.#syncTarget = Math.min(this.#syncTarget, offset);
  }

  /**
   * Empties the log and restarts it at the snapshot's offset, which becomes the committed offset. A replica uses this
   * when its leader no longer has the records that it needs next.
   */
  resetTo(snapshot: LogSnapshot): void {
    if (this.#failure !== null) throw this.#failure;
    const { startOffset, producers } = snapshot;
    this.resets += 1;
    this.#truncations += 1;
    this.#isWriteRejected = this.isFull = false;
    this.#reset = snapshot;
    // The storage keeps the old epoch cache until the files are reset.
    this.epochs = LeaderEpochs.before(snapshot);
    this.producers.restore(producers, this.clock.monotonicMs());
    this.committed.invalidate();
    this.tailCache.clear();
    this.#seenSegments.clear();
    this.#raftBatches.truncateFrom(0);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#endOffset = this.#committedOffset = startOffset;
    this.#writtenOffset = this.#durableOffset = 0;
    this.#writeCovers = this.#syncCovers = 0;
    this.#syncTarget = this.#recoveredOffset = 0;
    const error = new SentinelError(
      "storage_error",
      `The log ${this.#storage.name} was reset to offset ${startOffset}`,
    );
    for (const trim of this.#trims.splice(0)) trim.reject(error);
    this.#waiters.rejectFrom(-1, error);
    this.owner?.onCommitted?.();
    this.#startWriting();
  }

  async #resetFiles(reset: LogSnapshot): Promise<void> {
    try {
      await this.#storage.resetTo(reset, this.epochs);
    } catch (thrown) {
      const { failure } = this.#storage;
      return failure === null ? this.#rejectWrite(thrown) : void this.fail(failure);
    }
    // The log may have been reset again in the meantime.
    if (this.#reset !== reset || this.#failure !== null) return;
    this.#reset = null;
    this.isFull = false;
    this.#storedOffset = this.#writtenOffset = this.#durableOffset = reset.startOffset;
    this.#notifyProgress();
  }

  // -- Trimming -----------------------------------------------------------------------------------------------------

  /**
   * Durably advances `startOffset` to `offset`, and does nothing if it is already there. Rejects with
   * `offset_out_of_range` if `offset` is above `committedOffset`, and with `storage_error` if the disk is full, in
   * which case the trim may be partly applied.
   */
  async trimBefore(offset: Offset): Promise<void> {
    this.#assertOpen();
    if (offset <= this.startOffset) return;
    if (!Number.isSafeInteger(offset) || offset > this.#committedOffset) throw this.#outOfRange(offset);
    await new Promise<void>((resolve, reject) => {
      this.#trims.push({ offset, resolve, reject });
      this.#startWriting();
    });
  }

  async #trimFiles({ offset, resolve, reject }: Trim): Promise<void> {
    this.#trims.shift();
    this.#writeCovers = this.#writtenOffset;
    try {
      if (offset > this.startOffset) {
        await this.#storage.trimTo(offset, Math.min(this.#committedOffset, this.#writtenOffset));
        if (this.#reset === null) {
          this.epochs.trimBefore(this.baseOffset);
          this.producers.transactions.trimBefore(offset);
        }
        this.#durableOffset = Math.max(this.#durableOffset, this.#writeCovers);
        this.#notifyProgress();
      }
      resolve();
    } catch (thrown) {
      const { failure, name } = this.#storage;
      reject(failure === null ? appendError(name, thrown) : this.fail(failure));
    }
  }

  /**
   * Deletes the segments that exceed the retention limits and returns the number of bytes freed. Also expires idle
   * producers. Nothing at or above the last stable offset is deleted. A caller can override `trim`, for example to
   * advance the start offset of other replicas first.
   */
  async applyRetention(
    nowMs: TimestampMs,
    trim = (offset: Offset) => this.trimBefore(offset),
    retainedFrom: Offset = Infinity,
  ): Promise<number> {
    if (this.#failure !== null || this.#closing !== null || this.#reset !== null) return 0;
    this.producers.expire(this.clock.monotonicMs());
    if (this.visibleEnd(this.#committedOffset) === this.startOffset) return 0;
    const { resets } = this;
    const storage = this.#storage;
    const { trimTo, freedBytes } = await retentionPoint({
      settings: storage.settings,
      segments: storage.segments,
      startOffset: this.startOffset,
      upTo: Math.min(this.lastStableOffset, this.#writtenOffset),
      retainedFrom,
      maxTimestampOf: async (segment) => await storage.maxTimestampOf(segment),
      batchAt: async (offset) => (await this.read(offset, { maxBytes: 1, upTo: this.#committedOffset }))[0],
      seen: this.#seenSegments,
    }, nowMs);
    const offset = await offsetBeforeRaftBatches(this, trimTo);
    if (this.#failure !== null || this.#closing !== null || resets !== this.resets) return 0;
    if (offset <= this.startOffset) return 0;
    await trim(offset);
    return freedBytes;
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  /**
   * Reads complete batches, starting with the one that contains `from`. Returns an empty array at `upTo`. Batches in
   * memory are returned synchronously. If `from` is in a compaction gap, the first batch starts above it, and a batch
   * may have no records. Fails with `offset_out_of_range` outside [startOffset, endOffset], and with `storage_error` on
   * corruption.
   */
  read(from: Offset, options: ReadOptions): RecordBatch[] | Promise<RecordBatch[]> {
    return this.readFromMemory(from, options) ?? this.#readStored(from, options);
  }

  /** Like `read`, but returns null if the batches would have to be read from disk. */
  readFromMemory(from: Offset, options: ReadOptions): RecordBatch[] | null {
    this.#assertReadable(from);
    const { maxBytes } = options;
    const upTo = Math.min(options.upTo, this.#endOffset);
    if (from >= upTo) return [];
    return this.tailCache.read(from, maxBytes, upTo) ??
      (from >= this.#writtenOffset ? this.#readQueue(from, maxBytes, upTo) : null);
  }

  /** The owner may have committed batches that are not yet written on this node. */
  #readQueue(from: Offset, maxBytes: number, upTo: Offset): RecordBatch[] {
    const found: RecordBatch[] = [];
    let bytes = 0;
    for (const batch of this.#queue) {
      if (batch.lastOffset < from) continue;
      if (batch.endOffset > upTo || (bytes > 0 && bytes + batch.sizeBytes > maxBytes)) break;
      bytes += batch.sizeBytes;
      batch.refCount?.hold();
      found.push(batch);
    }
    return found;
  }

  async #readStored(from: Offset, options: ReadOptions): Promise<RecordBatch[]> {
    const stored = await this.#readWithRetry(() => from, async () => {
      const upTo = Math.min(options.upTo, this.#writtenOffset);
      return from < upTo ? await this.#storage.read(from, upTo, options.maxBytes) : null;
    });
    return stored ?? await this.read(from, options);
  }

  /** Returns the first non-empty batch that overlaps [from, upTo) and whose max timestamp is at least `timestamp`. */
  async batchForTimestamp(timestamp: TimestampMs, upTo: Offset, from: Offset = 0): Promise<RecordBatch | null> {
    return await this.#readWithRetry(() => this.startOffset, async () => {
      const first = Math.max(from, this.startOffset);
      const end = Math.min(upTo, this.#writtenOffset);
      return first < end ? await this.#storage.batchForTimestamp(timestamp, first, end) : null;
    });
  }

  /**
   * Retries a read if the log changed during it, because its result, or any corruption that it reported, is then
   * invalid.
   */
  async #readWithRetry<Found>(from: () => Offset, read: () => Promise<Found>): Promise<Found> {
    while (true) {
      this.#assertReadable(from());
      const truncations = this.#truncations;
      try {
        const found = await read();
        if (truncations === this.#truncations) return found;
      } catch (thrown) {
        const isStale = truncations !== this.#truncations || from() < this.startOffset;
        if (thrown instanceof LogChanged || isStale) continue;
        if (isCorruption(thrown)) this.#corruption ??= this.fail(thrown);
        throw thrown;
      }
    }
  }

  /**
   * Returns the epoch of the batch that contains `offset`, or the latest epoch at or beyond the log end. -1 if the log
   * has no epoch.
   */
  epochAt(offset: Offset): Epoch {
    return offset >= this.#endOffset ? this.epochs.latest : this.epochs.epochAt(offset);
  }

  /**
   * Returns the start offset of the next epoch, or the log end offset for the latest one. Null if `epoch` is not in
   * this log.
   */
  endOffsetForEpoch(epoch: Epoch): Offset | null {
    return this.epochs.endOffsetFor(epoch, this.#endOffset);
  }

  invalidateCache(offset: Offset): void {
    this.tailCache.dropBefore(offset);
  }

  // -- Settings and closing------------------------------------------------------------------------------------------

  /** Applies a changed topic config. */
  configure(settings: LogSettings): void {
    this.#storage.settings = settings;
  }

  fail(thrown: unknown): SentinelError {
    if (this.#failure !== null) return this.#failure;
    const error = this.#failure = logFailedError(this.#storage.name, thrown);
    this.#rollBack(Math.max(this.#writtenOffset, this.startOffset));
    for (const trim of this.#trims.splice(0)) trim.reject(error);
    this.#waiters.rejectFrom(-1, error);
    this.owner?.onFailure(error);
    if (isPlatformError(error.cause, "not_found") || isCorruption(error)) this.owner?.onCorruption?.(error);
    return error;
  }

  /**
   * Writes and syncs all appended batches and records a clean shutdown, unless the log has failed. Idempotent. Other
   * methods fail afterwards.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.compaction.stop();
    if (this.#isWriteRejected) this.retryWrite();
    await this.flush().catch(ignore); // Errors have already been reported to the waiters.
    while (this.#writing !== null || this.#syncing !== null) await (this.#writing ?? this.#syncing);
    try {
      const isClean = this.#failure === null && this.#reset === null;
      await this.#storage.close(isClean ? this.#checkpointOffset : null);
    } catch (thrown) {
      this.fail(thrown);
    }
    this.fail(this.#closedError());
    this.tailCache.clear();
    this.producers.clear();
  }

  #assertOpen(): void {
    if (this.#closing !== null) throw this.#closedError();
    if (this.#failure !== null) throw this.#failure;
  }

  #assertReadable(from: Offset): void {
    if (this.#closing !== null) throw this.#closedError();
    if (this.#corruption !== null) throw this.#corruption;
    if (!(from >= this.startOffset && from <= this.#endOffset && Number.isSafeInteger(from))) {
      throw this.#outOfRange(from);
    }
  }

  #closedError(): SentinelError {
    return new SentinelError("storage_error", `The log ${this.#storage.name} is closed`);
  }

  #outOfRange(offset: Offset): SentinelError {
    const { startOffset } = this;
    const endOffset = this.visibleEnd(this.#endOffset);
    const name = this.#storage.name.slice(this.#storage.name.lastIndexOf("/") + 1);
    const detail =
      `Offset ${offset} is out of range for ${name}: the log start offset is ${startOffset} and the end offset is ${endOffset}`;
    return new SentinelError("offset_out_of_range", detail, { details: { earliest: startOffset, tail: endOffset } });
  }
}

function ignore(): void {}

/** The topic configs that control a log. */
export interface LogSettings extends RetentionSettings {
  /** `segment.bytes`: the maximum size of a segment. */
  readonly segmentBytes: number;
  /** `segment.ms`: the maximum time that a segment spans. */
  readonly segmentMs: number;
  /** `index.interval.bytes`: bytes between index entries. 0 indexes every batch except the first. */
  readonly indexIntervalBytes: number;
  /** `max.message.bytes`. Stored batches may be larger, so readers use the hard limit instead. */
  readonly batchBytesMax: number;
  /** Set if `cleanup.policy` includes `compact`. If it does not include `delete`, both retention limits are -1. */
  readonly compaction?: CompactionSettings;
}
