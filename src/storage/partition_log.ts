/**
 * The log of one partition: one machine for both storage engines. Read it from top to bottom: an append goes into the
 * queue, one loop writes the queue, another one syncs.
 *
 * Words. *Appended*: has an offset, and is in memory. *Written*: the operating system has it. *Durable*: it survives a
 * power loss here. *Committed*: it will never be taken back; whoever owns the log decides that (`commitTo`).
 *
 * - **Memory is the log, and the files follow.** Append and truncate take effect at once. No caller waits for a
 *   truncation.
 * - **A truncation also lowers what is under way.** A running write, and a running sync, will prove the log up to some
 *   offset. A truncation lowers that offset, so that `writtenOffset` and `durableOffset` are true of the log as it is now.
 * - **Only what is committed and durable is recorded as known.** A truncation never goes below what is committed, so it
 *   never changes what the next start trusts.
 * - **A log may begin anew** at another offset, when what follows its records is no longer to be had. That, too, takes effect
 *   at once: until the files have followed, nothing of the log is written or durable.
 * - **The owner decides what becomes of a write that was refused** (a full disk): it truncates, or tries again.
 *
 * A failed sync is final: the system may have dropped the pages that it could not write, and a second sync would prove
 * nothing. The log takes no more writes until a restart has read what is there.
 */
import { assert } from "../base/assert.ts";
import { isPlatformError, SentinelError } from "../base/errors.ts";
import type { Epoch, Offset, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { isCorruption } from "./corruption.ts";
import { LeaderEpochs } from "./leader_epochs.ts";
import type { CompactionSettings, LogCompaction } from "./log_compaction.ts";
import type { LogListener } from "./log_listener.ts";
import type { LogSnapshot } from "./log_snapshot.ts";
import { LogChanged, type LogStorage, type OpenLog, type RecoveredLog } from "./log_storage.ts";
import { LogWaiters, type WaitKind } from "./log_waiters.ts";
import type { ProducerStates } from "./producer_states.ts";
import { offsetBeforeRaftBatches, RaftBatchRuns } from "./raft_batch_runs.ts";
import { type MetSegment, retentionPoint, type RetentionSettings } from "./retention_point.ts";
import type { Scrubbing } from "./scrub.ts";
import type { TailCache } from "./tail_cache.ts";
import { appendError, logFailedError } from "./write_errors.ts";

export interface ReadOptions {
  /** Whole batches up to about this many bytes; the first is returned whatever its size. */
  readonly maxBytes: number;
  /** Nothing that reaches above it is returned. */
  readonly upTo: Offset;
}

/** No offset that is known now. */
const UNKNOWN: Offset = Number.MAX_SAFE_INTEGER;

interface Trim {
  readonly offset: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

export class PartitionLog implements OpenLog {
  readonly clock: Clock;
  /** Of all that is appended, as the other histories are. A log that begins anew gets another one. */
  epochs: LeaderEpochs;
  readonly producers: ProducerStates;
  readonly compaction: LogCompaction;
  /** Null where the files are not the log's own. */
  readonly scrubbing: Scrubbing | null;
  owner: LogListener | null = null;
  resets = 0;
  /** The disk has refused the last write, and what it refused still waits. */
  isFull = false;
  /** From where on followers are still to get the log: it is kept in memory for them. */
  unsentOffset: (() => Offset) | null = null;

  readonly #storage: LogStorage;
  readonly tailCache: TailCache;
  readonly #waiters = new LogWaiters();
  readonly #raftBatches = new RaftBatchRuns();
  /** Appended and not written, in order. A truncation makes a new list: a running write keeps its own. */
  #queue: RecordBatch[] = [];
  #queuedBytes = 0;
  #endOffset: Offset;
  #writtenOffset: Offset;
  #durableOffset: Offset;
  #committedOffset: Offset;
  /** Where the files end; not known while they are written, nor after a write that failed. Above `writtenOffset` they must be cut. */
  #storedOffset: Offset;
  /** Up to where the running write, and the running sync, will prove the log. */
  #writeProves: Offset = 0;
  #syncProves: Offset = 0;
  /** Truncations so far: a read that crosses one has seen what is gone. */
  #truncations = 0;
  #writing: Promise<void> | null = null;
  #syncing: Promise<void> | null = null;
  #isRefused = false;
  #isSealWanted = false;
  /** Somebody wants everything below it durable. */
  #syncWanted: Offset = 0;
  #unsyncedBytes = 0;
  #unsyncedBatches = 0;
  #trims: Trim[] = [];
  /** Where the log has begun anew. The files have not followed yet; they still are those of the old log. */
  #reset: LogSnapshot | null = null;
  /** Set when the start has found records above the checkpoint: up to here the next one would find them again. */
  #recoveredOffset: Offset;
  /** See `RetainedLog.met`. */
  readonly #met = new Map<Offset, MetSegment>();
  #failure: SentinelError | null = null;
  /** Bytes are not what was stored: nothing is read any more. */
  #damage: SentinelError | null = null;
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
    this.compaction = storage.compaction(this);
    this.scrubbing = storage.scrubbing(this);
  }

  /** The first offset that can be read. */
  get startOffset(): Offset {
    return this.#reset?.startOffset ?? this.#storage.startOffset;
  }

  /** Where the first segment begins: a trim may end inside of it. The epochs are known from here on. */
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

  /** `offset`, which is at least `committedOffset`, lowered past the Raft control batches directly below it. */
  visibleEnd(offset: Offset): Offset {
    return Math.max(this.startOffset, this.#raftBatches.visibleEnd(offset));
  }

  /** Bytes that the log takes on disk. */
  get sizeBytes(): number {
    return this.#storage.segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }

  /** Bytes that are appended and not yet written: what the appender's back-pressure goes by. */
  get pendingBytes(): number {
    return this.#queuedBytes;
  }

  /** Why the log takes no more writes until a restart, or null. */
  get failure(): SentinelError | null {
    return this.#failure;
  }

  // -- Appending ----------------------------------------------------------------------------------------------------

  /**
   * Gives the batch the next offsets and this epoch, and queues it. Its bytes are the log's from now on and must not
   * change. Throws a `storage_error` when the log has failed. Epochs never go back.
   */
  appendAsLeader(batch: RecordBatch, epoch: Epoch): { readonly baseOffset: Offset; readonly endOffset: Offset } {
    this.#assertOpen();
    const baseOffset = this.#endOffset;
    batch.stamp(baseOffset, epoch);
    this.#append(batch);
    return { baseOffset, endOffset: this.#endOffset };
  }

  /** Queues batches whose offsets and epochs the leader has given; the first starts at `endOffset`. */
  appendAsFollower(batches: readonly RecordBatch[]): void {
    this.#assertOpen();
    for (const batch of batches) this.#append(batch);
  }

  #append(batch: RecordBatch): void {
    assert(batch.baseOffset === this.#endOffset, () => `batch ${batch.baseOffset} where ${this.#endOffset} is due`);
    this.epochs.append(batch);
    this.#raftBatches.append(batch);
    this.producers.append(batch, this.clock.monotonicMs());
    this.tailCache.append(batch, this.unsentOffset?.());
    this.#endOffset = batch.endOffset;
    this.#queue.push(batch);
    this.#queuedBytes += batch.sizeBytes;
    this.#startWriting();
  }

  /** Tries again what was refused. */
  retryWrite(): void {
    this.#isRefused = false;
    this.#startWriting();
  }

  /** Has the active segment sealed soon, though it is not full. Nothing happens where the disk has no room. */
  seal(): void {
    if (this.#closing !== null) return;
    this.#isSealWanted = true;
    this.#startWriting();
  }

  async #sealFiles(): Promise<void> {
    this.#isSealWanted = false;
    await this.#storage.seal?.().catch(ignore);
    if (this.#storage.failure !== null) this.fail(this.#storage.failure);
  }

  #startWriting(): void {
    this.#writing ??= this.#write();
  }

  /** The loop that changes the files, one call at a time: the first line that applies. */
  async #write(): Promise<void> {
    // Batches that are appended in one turn of the event loop are written together.
    await null;
    while (this.#failure === null && !this.#isRefused) {
      const trim = this.#trims[0];
      if (this.#reset !== null) await this.#resetFiles(this.#reset);
      else if (this.#storedOffset > this.#writtenOffset) await this.#cutFiles();
      else if (trim !== undefined && trim.offset <= this.#writtenOffset) await this.#trimFiles(trim);
      else if (this.#isSealWanted) await this.#sealFiles();
      else if (this.#queue.length > 0) await this.#writeQueue();
      else break;
    }
    this.#writing = null;
  }

  async #writeQueue(): Promise<void> {
    const queue = this.#queue;
    // More may be appended before the storage takes what fits.
    this.#writeProves = UNKNOWN;
    this.#storedOffset = UNKNOWN;
    let count: number;
    try {
      count = await this.#storage.write(queue);
    } catch (thrown) {
      return await this.#refuseWrite(thrown);
    }
    this.#storedOffset = queue[count - 1]!.endOffset;
    const stored = queue.slice(0, count);
    if (this.#failure === null) this.#noteWritten();
    // Last: their memory may be used again from here on.
    for (const batch of stored) batch.lease?.release();
  }

  #noteWritten(): void {
    this.#writtenOffset = Math.min(this.#storedOffset, this.#writeProves);
    this.isFull = false;
    let written = 0;
    for (; written < this.#queue.length && this.#queue[written]!.endOffset <= this.#writtenOffset; written += 1) {
      this.#queuedBytes -= this.#queue[written]!.sizeBytes;
      this.#unsyncedBytes += this.#queue[written]!.sizeBytes;
    }
    this.#queue.splice(0, written);
    this.#unsyncedBatches += written;
    // If no caller asks for a sync: a start after a kill writes all of it again, and each batch may still be taken back.
    const isMuch = this.#unsyncedBytes >= LIMITS.recoveryPointBytesMax ||
      this.#unsyncedBatches >= LIMITS.unsyncedBatchesMax;
    if (isMuch) this.#wantSync(this.#writtenOffset);
    this.#tellProgress();
    this.#startSync();
  }

  async #refuseWrite(thrown: unknown): Promise<void> {
    if (this.#storage.failure !== null) return void this.fail(this.#storage.failure);
    if (this.#reset !== null) return;
    // Before anybody hears of it: a power loss must not bring back what is refused now.
    await this.#cutFiles();
    if (this.#failure === null && !this.#isRefused && this.#queue.length > 0) this.#refuse(thrown);
  }

  #refuse(thrown: unknown): void {
    // The log's directory was deleted. Unlike a full disk, that does not pass.
    if (isPlatformError(thrown, "not_found")) return void this.fail(thrown);
    const error = appendError(this.#storage.name, thrown);
    this.#isRefused = this.isFull = true;
    this.#waiters.refuseFrom(this.#writtenOffset, error);
    this.owner?.onWriteRefused(error);
  }

  async #cutFiles(): Promise<void> {
    const endOffset = this.#writtenOffset;
    try {
      await this.#storage.cutTo(endOffset);
      this.#storedOffset = endOffset;
      this.isFull &&= this.#queue.length > 0;
      this.#tellProgress();
    } catch (thrown) {
      if (this.#storage.failure === null) this.#refuse(thrown);
      else this.fail(this.#storage.failure);
    }
  }

  // -- Syncing ------------------------------------------------------------------------------------------------------

  /** Asks for a sync of all that is appended: the owner hears of it. One sync serves everything that was written before. */
  requestSync(): void {
    this.#wantSync(this.#endOffset);
    this.#startSync();
  }

  #wantSync(offset: Offset): void {
    this.#syncWanted = Math.max(this.#syncWanted, offset);
  }

  #startSync(): void {
    const isWanted = this.#syncWanted > this.#durableOffset && this.#writtenOffset > this.#durableOffset;
    if (this.#syncing === null && this.#failure === null && isWanted) this.#syncing = this.#sync();
  }

  async #sync(): Promise<void> {
    this.#syncProves = this.#writtenOffset;
    this.#unsyncedBytes = this.#unsyncedBatches = 0;
    try {
      await this.#storage.sync();
      if (this.#failure === null) {
        this.#durableOffset = Math.max(this.#durableOffset, this.#syncProves);
        this.#tellProgress();
        await this.#checkpoint();
      }
    } catch (thrown) {
      this.fail(thrown);
    }
    this.#syncing = null;
    this.#startSync();
  }

  /** Resolves when all that is appended now is durable; fails when it was taken back or the log has failed. */
  flush(): Promise<void> {
    return this.#wait("durable", this.#endOffset);
  }

  /** Resolves when all that is appended now is written, and what was truncated is gone from the files. */
  flushToSystem(): Promise<void> {
    return this.#wait("written", this.#endOffset);
  }

  #wait(kind: WaitKind, offset: Offset): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#reached[kind] >= offset) return Promise.resolve();
    const waited = this.#waiters.wait(kind, offset);
    if (kind === "durable") this.#wantSync(offset);
    this.#startSync();
    return waited;
  }

  get #reached(): Readonly<Record<WaitKind, Offset>> {
    const isCut = this.#storedOffset <= this.#writtenOffset;
    return { written: isCut ? this.#writtenOffset : -1, durable: this.#durableOffset };
  }

  #tellProgress(): void {
    this.#waiters.settle(this.#reached);
    this.owner?.onProgress();
    this.producers.settle(this.#checkpointOffset);
  }

  // -- Committing and truncating --------------------------------------------------------------------------------------

  /** What is below `offset` will never be taken back. Retention, compaction and checkpoints go no further. */
  commitTo(offset: Offset): void {
    if (offset <= this.#committedOffset) return;
    assert(offset <= this.#endOffset, () => `committed up to ${offset} in a log that ends at ${this.#endOffset}`);
    this.#committedOffset = offset;
    this.#raftBatches.commitTo(offset);
    this.producers.settle(this.#checkpointOffset);
    this.owner?.onCommitted?.();
    if (this.#recoveredOffset === 0 || offset < this.#recoveredOffset) return;
    this.#recoveredOffset = 0;
    this.#checkpoint().catch((thrown) => void this.fail(thrown));
  }

  /** What a start may trust. */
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

  /** Advances the recovery point of a log that has become idle. A failure is reported to the owner. */
  checkpointIdle(): void {
    if (this.#failure !== null || this.#closing !== null || this.#reset !== null) return;
    this.#storage.checkpointIdle(this.#checkpointOffset).catch((thrown) => void this.fail(thrown));
  }

  async #checkpoint(neededOffset?: Offset): Promise<void> {
    // The producer and epoch state no longer matches the old files.
    if (this.#reset === null) await this.#storage.checkpoint(this.#checkpointOffset, neededOffset);
  }

  /** Removes everything from `offset` on, at once: a batch begins there, at or above `committedOffset`. */
  truncateFrom(offset: Offset): void {
    if (this.#failure !== null) throw this.#failure;
    assert(
      offset >= this.#committedOffset && offset <= this.#endOffset,
      () => `truncation at ${offset}, between ${this.#committedOffset} and ${this.#endOffset} is possible`,
    );
    this.#truncations += 1;
    this.#isRefused = this.isFull = false;
    this.#takeBack(offset);
    this.#raftBatches.truncateFrom(offset);
    const detail = `The log ${this.#storage.name} was truncated at offset ${offset}`;
    this.#waiters.refuseFrom(offset, new SentinelError("storage_error", detail));
    this.#startWriting();
  }

  #takeBack(offset: Offset): void {
    this.#queue = this.#queue.filter((batch) => batch.endOffset <= offset);
    this.#queuedBytes = this.#queue.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    this.epochs.truncateFrom(offset);
    this.producers.cutBackTo(offset);
    this.tailCache.truncateFrom(offset);
    this.#endOffset = offset;
    this.#writtenOffset = Math.min(this.#writtenOffset, offset);
    this.#durableOffset = Math.min(this.#durableOffset, offset);
    this.#writeProves = Math.min(this.#writeProves, offset);
    this.#syncProves = Math.min(this.#syncProves, offset);
    this.#syncWanted = Math.min(this.#syncWanted, offset);
  }

  /**
   * Empties the log, which begins anew where the snapshot says, and is committed up to there. For a replica whose leader no
   * longer has what comes next.
   */
  resetTo(snapshot: LogSnapshot): void {
    if (this.#failure !== null) throw this.#failure;
    const { startOffset, producers } = snapshot;
    this.resets += 1;
    this.#truncations += 1;
    this.#isRefused = this.isFull = false;
    this.#reset = snapshot;
    // The files keep the old one until they have followed.
    this.epochs = LeaderEpochs.before(snapshot);
    this.producers.restore(producers, this.clock.monotonicMs());
    this.tailCache.clear();
    this.#met.clear();
    this.#raftBatches.truncateFrom(0);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#endOffset = this.#committedOffset = startOffset;
    this.#writtenOffset = this.#durableOffset = 0;
    this.#writeProves = this.#syncProves = 0;
    this.#syncWanted = this.#recoveredOffset = 0;
    const error = new SentinelError("storage_error", `The log ${this.#storage.name} begins anew at ${startOffset}`);
    for (const trim of this.#trims.splice(0)) trim.reject(error);
    this.#waiters.refuseFrom(-1, error);
    this.owner?.onCommitted?.();
    this.#startWriting();
  }

  async #resetFiles(reset: LogSnapshot): Promise<void> {
    try {
      await this.#storage.resetTo(reset, this.epochs);
    } catch (thrown) {
      const { failure } = this.#storage;
      return failure === null ? this.#refuse(thrown) : void this.fail(failure);
    }
    // Meanwhile it may have begun anew once more.
    if (this.#reset !== reset || this.#failure !== null) return;
    this.#reset = null;
    this.isFull = false;
    this.#storedOffset = this.#writtenOffset = this.#durableOffset = reset.startOffset;
    this.#tellProgress();
  }

  // -- Trimming -----------------------------------------------------------------------------------------------------

  /**
   * Moves `startOffset` up, at most to `committedOffset`; never down. Durable when it resolves. Fails with
   * `offset_out_of_range`, and with `storage_error` where the disk has no room to note it: then a part may be done.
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
    this.#writeProves = this.#writtenOffset;
    try {
      if (offset > this.startOffset) {
        await this.#storage.trimTo(offset, Math.min(this.#committedOffset, this.#writtenOffset));
        if (this.#reset === null) this.epochs.trimBefore(this.baseOffset);
        this.#durableOffset = Math.max(this.#durableOffset, this.#writeProves);
        this.#tellProgress();
      }
      resolve();
    } catch (thrown) {
      const { failure, name } = this.#storage;
      reject(failure === null ? appendError(name, thrown) : this.fail(failure));
    }
  }

  /**
   * Trims whole segments that retention no longer keeps; returns how many bytes went. Producers that were silent for too
   * long are forgotten. `trim`: others may have to begin there first.
   */
  async applyRetention(nowMs: TimestampMs, trim = (offset: Offset) => this.trimBefore(offset)): Promise<number> {
    if (this.#failure !== null || this.#closing !== null || this.#reset !== null) return 0;
    this.producers.expire(this.clock.monotonicMs());
    if (this.visibleEnd(this.#committedOffset) === this.startOffset) return 0;
    const { resets } = this;
    const storage = this.#storage;
    const { trimTo, freedBytes } = await retentionPoint({
      settings: storage.settings,
      segments: storage.segments,
      startOffset: this.startOffset,
      upTo: Math.min(this.#committedOffset, this.#writtenOffset),
      newestOf: async (segment) => await storage.newestOf(segment),
      batchAt: async (offset) => (await this.read(offset, { maxBytes: 1, upTo: this.#committedOffset }))[0],
      met: this.#met,
    }, nowMs);
    const offset = await offsetBeforeRaftBatches(this, trimTo);
    if (this.#failure !== null || this.#closing !== null || resets !== this.resets) return 0;
    if (offset <= this.startOffset) return 0;
    await trim(offset);
    return freedBytes;
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  /**
   * Whole batches from the one that contains `from`. Empty at `upTo`. Fails with `offset_out_of_range` outside
   * [startOffset, endOffset], with `storage_error` when the bytes are damaged. Batches in memory are returned at once,
   * without a promise. Where compaction has left a gap, the batch behind it comes, and its base offset is above `from`; a
   * batch may have no records.
   */
  read(from: Offset, options: ReadOptions): RecordBatch[] | Promise<RecordBatch[]> {
    this.#assertReadable(from);
    const { maxBytes } = options;
    const upTo = Math.min(options.upTo, this.#endOffset);
    if (from >= upTo) return [];
    return this.tailCache.read(from, maxBytes, upTo) ??
      (from >= this.#writtenOffset ? this.#readQueue(from, maxBytes, upTo) : this.#readStored(from, options));
  }

  /** The owner may have committed what is not written here yet. */
  #readQueue(from: Offset, maxBytes: number, upTo: Offset): RecordBatch[] {
    const found: RecordBatch[] = [];
    let bytes = 0;
    for (const batch of this.#queue) {
      if (batch.lastOffset < from) continue;
      if (batch.endOffset > upTo || (bytes > 0 && bytes + batch.sizeBytes > maxBytes)) break;
      bytes += batch.sizeBytes;
      batch.lease?.hold();
      found.push(batch);
    }
    return found;
  }

  async #readStored(from: Offset, options: ReadOptions): Promise<RecordBatch[]> {
    const stored = await this.#steadily(() => from, async () => {
      const upTo = Math.min(options.upTo, this.#writtenOffset);
      return from < upTo ? await this.#storage.read(from, upTo, options.maxBytes) : null;
    });
    return stored ?? await this.read(from, options);
  }

  /** The first batch with records whose largest timestamp is at least this, which ends above `from` and starts below `upTo`. */
  async batchForTimestamp(timestamp: TimestampMs, upTo: Offset, from: Offset = 0): Promise<RecordBatch | null> {
    return await this.#steadily(() => this.startOffset, async () => {
      const first = Math.max(from, this.startOffset);
      const end = Math.min(upTo, this.#writtenOffset);
      return first < end ? await this.#storage.batchForTimestamp(timestamp, first, end) : null;
    });
  }

  /** Reads again when the log was changed under the read: what was found, or seemed damaged, means nothing then. */
  async #steadily<Found>(from: () => Offset, read: () => Promise<Found>): Promise<Found> {
    while (true) {
      this.#assertReadable(from());
      const truncations = this.#truncations;
      try {
        const found = await read();
        if (truncations === this.#truncations) return found;
      } catch (thrown) {
        const isGone = truncations !== this.#truncations || from() < this.startOffset;
        if (thrown instanceof LogChanged || isGone) continue;
        if (isCorruption(thrown)) this.#damage ??= this.fail(thrown);
        throw thrown;
      }
    }
  }

  /** The epoch of the batch that holds `offset`, or the newest epoch below the end; −1 in an empty log without history. */
  epochAt(offset: Offset): Epoch {
    return offset >= this.#endOffset ? this.epochs.latest : this.epochs.epochAt(offset);
  }

  /** Where `epoch` ends: the start of the next larger one, or the log's end. Null when it never was in this log. */
  endOffsetForEpoch(epoch: Epoch): Offset | null {
    return this.epochs.endOffsetFor(epoch, this.#endOffset);
  }

  forgetCached(offset: Offset): void {
    this.tailCache.dropBefore(offset);
  }

  // -- Settings and end -----------------------------------------------------------------------------------------------

  /** Takes over changed topic settings. */
  configure(settings: LogSettings): void {
    this.#storage.settings = settings;
  }

  fail(thrown: unknown): SentinelError {
    if (this.#failure !== null) return this.#failure;
    const error = this.#failure = logFailedError(this.#storage.name, thrown);
    this.#takeBack(Math.max(this.#writtenOffset, this.startOffset));
    for (const trim of this.#trims.splice(0)) trim.reject(error);
    this.#waiters.refuseFrom(-1, error);
    this.owner?.onFailure(error);
    if (isPlatformError(error.cause, "not_found") || isCorruption(error)) this.owner?.onCorruption?.(error);
    return error;
  }

  /** Writes and syncs what is appended and marks a clean stop, unless the log has failed. Idempotent. Later calls fail. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.compaction.stop();
    if (this.#isRefused) this.retryWrite();
    await this.flush().catch(ignore); // What is refused, or fails, was told to those who wait for it.
    while (this.#writing !== null || this.#syncing !== null) await (this.#writing ?? this.#syncing);
    try {
      const isWhole = this.#failure === null && this.#reset === null;
      await this.#storage.close(isWhole ? this.#checkpointOffset : null);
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
    if (this.#damage !== null) throw this.#damage;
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
    const detail = `Offset ${offset} is outside ${name}, which holds ${startOffset} to ${endOffset}`;
    return new SentinelError("offset_out_of_range", detail, { facts: { earliest: startOffset, tail: endOffset } });
  }
}

function ignore(): void {}

/** The topic settings that a log obeys, with Kafka's names in the comments. */
export interface LogSettings extends RetentionSettings {
  /** `segment.bytes`: a segment does not grow past it. */
  readonly segmentBytes: number;
  /** `segment.ms`: a segment does not span a longer time. */
  readonly segmentMs: number;
  /** `index.interval.bytes`: bytes between two index entries; 0 = an entry for every batch but the first. */
  readonly indexIntervalBytes: number;
  /** `max.message.bytes`. Batches that are stored may be larger: a reader goes by the hard limit. */
  readonly batchBytesMax: number;
  /** Set when `cleanup.policy` has `compact`. Without `delete` in it, both retentions are −1. */
  readonly compaction?: CompactionSettings;
}
