/**
 * Queues the writes that cannot complete synchronously: all writes in sync modes `written` and `always`, and stalled
 * writes in the other modes. A single loop processes them in order. It makes space in the memtable (rotating it if it
 * is full) and in the WAL buffer, then appends a group of writes to the WAL (group commit). The group becomes visible
 * to readers after one file write in mode `written`, or after one sync in mode `always`.
 *
 * If the WAL write fails, the entire group is rolled back and rejected, and no reader has seen any of it. Full buffers
 * stall writers. If the background work that would end the stall fails, the stalled writes fail too.
 */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Cancel } from "../../platform/clock.ts";
import type { WriteBatch } from "../write_batch.ts";
import type { BackgroundWork } from "./background_work.ts";
import { createWal } from "./wal_writer.ts";
import { forEachOperation } from "./wal_format.ts";
import { Memtable } from "./memtable.ts";
import type { SyncMode } from "./options.ts";
import type { LsmState } from "./state.ts";
import { WriteThrottle } from "./write_throttle.ts";

/** The WAL buffer is written to the operating system when it reaches this size. */
const WAL_WRITE_THRESHOLD_BYTES = 64 * 1024;

interface PendingWrite {
  readonly batch: WriteBatch;
  readonly done: () => void;
  readonly failed: (thrown: unknown) => void;
}

export class CommitQueue {
  readonly #state: LsmState;
  readonly #background: BackgroundWork;
  #waiting: PendingWrite[] = [];
  #waitingBytes = 0;
  /** Tasks that need exclusive access. They alternate with write groups, so that neither starves. */
  readonly #exclusive: (() => Promise<void>)[] = [];
  #running: Promise<void> | null = null;
  #isWriting = false;
  /** The WAL position after the last write that was acknowledged without waiting. Such writes may still be buffered. */
  #bufferedEnd = 0;
  #cancelTimer: Cancel | null = null;
  #lastSyncPointMs: number;
  /** The WAL number and position at the last `checkpoint()`. */
  #checkpointed = "";
  readonly #throttle: WriteThrottle;

  constructor(state: LsmState, background: BackgroundWork) {
    this.#state = state;
    this.#background = background;
    this.#throttle = new WriteThrottle(state, background);
    this.#lastSyncPointMs = state.location.clock.monotonicMs();
  }

  /** Whether a write can go into the WAL buffer and the memtable synchronously. */
  get canCommitNow(): boolean {
    const {
      backgroundError,
      settings,
      memtable,
      wal,
      assignedSequence,
      isClosing,
      writeInitializer,
    } = this.#state;
    return this.#running === null && writeInitializer.isDone && !this.#throttle.isActive &&
      !waitsForWal(settings.syncMode) &&
      backgroundError.failure === null &&
      !isClosing &&
      !memtable.isFull(assignedSequence + 1) && wal.pendingBytes <= LIMITS.lsmLogPendingBytesMax &&
      (settings.syncMode === "none" || wal.endPosition - wal.syncedBytes <= LIMITS.lsmUnsyncedBytesMax);
  }

  /** Commits a batch synchronously. Requires `canCommitNow`. */
  commitNow(batch: WriteBatch): void {
    const timestamp = this.#state.location.clock.nowMs();
    this.#insert(batch, this.#append(batch, timestamp), timestamp);
    this.#state.visibleSequence = this.#state.assignedSequence;
    this.recordAppended();
  }

  /** Must be called after each synchronous write. Schedules the WAL write and sync. */
  recordAppended(): void {
    this.#bufferedEnd = this.#state.wal.endPosition;
    if (this.#cancelTimer === null) this.#startTimer();
    if (!this.#isWriting && this.#state.wal.pendingBytes >= WAL_WRITE_THRESHOLD_BYTES) void this.#writeWal();
  }

  /** Queues a batch. The caller must not modify the batch until the promise settles. */
  enqueue(batch: WriteBatch): Promise<void> {
    const { backgroundError } = this.#state;
    if (backgroundError.failure !== null) return Promise.reject(backgroundError.failure);
    if (
      this.#waiting.length >= LIMITS.storeWaitingWritesMax ||
      (this.#waiting.length > 0 && this.#waitingBytes + batch.sizeBytes > LIMITS.storeWaitingBytesMax)
    ) {
      const detail = `The LSM store's write queue is full: ${this.#waiting.length} writes, ${this.#waitingBytes} bytes`;
      return Promise.reject(new SentinelError("overloaded", detail));
    }
    this.#waitingBytes += batch.sizeBytes;
    return new Promise((done, failed) => {
      this.#waiting.push({ batch, done, failed });
      this.#running ??= this.#run();
    });
  }

  /** Resolves when the queue is empty. */
  async idle(): Promise<void> {
    while (this.#running !== null) await this.#running;
  }

  /** Runs `work` after the current write group, while all other writes wait. */
  exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#exclusive.push(() => work().then(resolve, reject));
      this.#running ??= this.#run();
    });
  }

  /** Commits a batch. May only be called from within `exclusively`. */
  async commit(batch: WriteBatch): Promise<void> {
    await this.#waitForCapacity();
    await this.#commitGroup([{ batch, done: () => {}, failed: () => {} }]);
    await this.#throttle.delayAfter(batch.sizeBytes);
  }

  /**
   * Makes completed writes durable. In-flight writes are included only if they cannot be separated. Concurrent callers
   * share one sync.
   */
  async sync(): Promise<void> {
    const { settings, backgroundError } = this.#state;
    const isAllWritten = settings.syncMode === "written" && this.#bufferedEnd <= this.#state.wal.writtenBytes;
    if (!isAllWritten) await this.idle();
    const { wal } = this.#state;
    if (backgroundError.failure !== null) throw backgroundError.failure;
    try {
      await (isAllWritten ? wal.syncWritten() : wal.sync());
    } catch (thrown) {
      throw wal.failure === null ? backgroundError.appendError(thrown) : backgroundError.fail(thrown);
    }
    this.#maybeWriteSyncPoint();
  }

  /** Queues a memtable rotation and waits for it. Does nothing if the memtable is empty. */
  async rotateNow(): Promise<void> {
    await this.exclusively(async () => {
      while (!this.#state.memtable.isEmpty) {
        await this.#state.initializeWrites();
        if (this.#state.immutables.length < LIMITS.lsmImmutableMemtablesMax) return await this.#rotate();
        if (this.#background.flushError !== null) throw this.#background.flushError;
        if (this.#state.backgroundError.failure !== null) throw this.#state.backgroundError.failure;
        await this.#background.next();
      }
    });
  }

  stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  // -- Commit loop --------------------------------------------------------------------------------------------------

  async #run(): Promise<void> {
    // Yield first, so that writes issued in the same tick form one group.
    await Promise.resolve();
    while (this.#waiting.length > 0 || this.#exclusive.length > 0) {
      const task = this.#exclusive.shift();
      if (task !== undefined) await task();
      if (this.#waiting.length === 0) continue;
      let group: PendingWrite[] = [];
      try {
        await this.#waitForCapacity();
        group = this.#takeGroup();
        await this.#commitGroup(group);
        for (const { done } of group) done();
        // Throttling delays the subsequent writes. Do not yield unless there is a delay: the writer's next put would
        // find the loop still running and be queued, and so would every put after it.
        const delay = this.#throttle.delayAfter(group.reduce((sum, { batch }) => sum + batch.sizeBytes, 0));
        if (delay !== null) await delay;
      } catch (thrown) {
        // The queued writes would fail too. Fail them now, so that they do not wait on a full disk.
        for (const { failed } of [...group, ...this.#takeAll()]) failed(thrown);
      }
    }
    this.#running = null;
  }

  #takeGroup(): PendingWrite[] {
    let count = 1;
    let bytes = this.#waiting[0]!.batch.sizeBytes;
    while (count < this.#waiting.length) {
      bytes += this.#waiting[count]!.batch.sizeBytes;
      if (bytes > LIMITS.logWriteBytesMax) break;
      count += 1;
    }
    const group = this.#waiting.splice(0, count);
    for (const { batch } of group) this.#waitingBytes -= batch.sizeBytes;
    return group;
  }

  #takeAll(): PendingWrite[] {
    const all = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    return all;
  }

  async #commitGroup(group: readonly PendingWrite[]): Promise<void> {
    const state = this.#state;
    const { wal, backgroundError } = state;
    const from = wal.endPosition;
    const timestamp = state.location.clock.nowMs();
    const firstSequences = group.map(({ batch }) => this.#append(batch, timestamp));
    const { syncMode } = state.settings;
    if (waitsForWal(syncMode)) {
      try {
        await (syncMode === "always" ? wal.sync(from) : wal.write(from));
      } catch (thrown) {
        throw wal.failure === null ? backgroundError.appendError(thrown) : backgroundError.fail(thrown);
      }
      if (syncMode === "always") this.#maybeWriteSyncPoint();
    }
    for (const [at, { batch }] of group.entries()) this.#insert(batch, firstSequences[at]!, timestamp);
    state.visibleSequence = state.assignedSequence;
    if (!waitsForWal(syncMode)) this.recordAppended();
  }

  /** Appends a batch to the WAL buffer and returns its first sequence number. */
  #append(batch: WriteBatch, timestamp: number): number {
    const state = this.#state;
    const firstSequence = state.assignedSequence + 1;
    state.wal.appendBatch(batch.bytes, batch.count, timestamp, firstSequence);
    state.assignedSequence += batch.count;
    return firstSequence;
  }

  #insert(batch: WriteBatch, firstSequence: number, timestamp: number): void {
    const { memtable } = this.#state;
    const { bytes } = batch;
    let sequence = firstSequence;
    forEachOperation(bytes, 0, bytes.length, (keyAt, keyBytes, valueBytes) => {
      memtable.write(bytes, keyAt, keyBytes, valueBytes, timestamp, sequence);
      sequence += 1;
    });
  }

  // -- Write stalls -------------------------------------------------------------------------------------------------

  async #waitForCapacity(): Promise<void> {
    const state = this.#state;
    await state.initializeWrites();
    while (true) {
      const { backgroundError, wal, memtable, settings } = state;
      if (backgroundError.failure !== null) throw backgroundError.failure;
      if (state.versions.current.levels[0]!.length >= LIMITS.lsmLevel0TablesMax) {
        if (this.#background.compactionError !== null) throw this.#background.compactionError;
        await this.#background.next();
      } else if (memtable.isFull(state.assignedSequence + 1)) {
        if (state.immutables.length < LIMITS.lsmImmutableMemtablesMax) await this.#rotate();
        else if (this.#background.flushError !== null) throw this.#background.flushError;
        else await this.#background.next();
      } else if (wal.pendingBytes > LIMITS.lsmLogPendingBytesMax) await this.#runWalOperation(() => wal.write());
      else if (
        settings.syncMode === "batch" && wal.endPosition - wal.syncedBytes > LIMITS.lsmUnsyncedBytesMax
      ) await this.#runWalOperation(() => wal.sync());
      else return;
    }
  }

  async #runWalOperation(work: () => Promise<void>): Promise<void> {
    const { backgroundError, wal } = this.#state;
    try {
      await work();
    } catch (thrown) {
      throw wal.failure === null ? backgroundError.appendError(thrown) : backgroundError.fail(thrown);
    }
  }

  /** Makes the active memtable immutable, and creates a new memtable with a new WAL. */
  async #rotate(): Promise<void> {
    const state = this.#state;
    const { memtable, wal, location, backgroundError, versions } = state;
    // In every sync mode, sync this WAL before the next one is written. Recovery can then treat any invalid record in
    // an older WAL as corruption rather than a torn write.
    await this.#runWalOperation(() => wal.sync());
    const number = versions.newFileNumber();
    const header = { number, previousSequence: memtable.lastSequence };
    let next;
    try {
      next = await createWal({ ...location, path: state.walPath(number) }, header, backgroundError.orFail);
    } catch (thrown) {
      throw backgroundError.failure ?? backgroundError.appendError(thrown);
    }
    memtable.freeze();
    state.immutables.push(memtable);
    state.memtable = new Memtable(header, state.assignedSequence, state.settings.memtableBytes, state.snapshots);
    state.wal = next;
    this.#bufferedEnd = 0;
    await state.writeSyncPoint();
    await wal.close();
    this.#background.maybeSchedule();
  }

  // -- Background WAL writes and syncs ------------------------------------------------------------------------------

  #startTimer(): void {
    const { location, settings } = this.#state;
    this.#cancelTimer = location.clock.after(settings.syncIntervalMs, () => {
      this.#cancelTimer = null;
      void this.#syncWal();
    });
  }

  /**
   * If the write fails, its bytes stay buffered for the next attempt. Writers stall once the buffer exceeds its limit.
   */
  async #writeWal(): Promise<void> {
    const { wal, backgroundError } = this.#state;
    this.#isWriting = true;
    try {
      await wal.write();
    } catch (thrown) {
      if (wal.failure !== null) backgroundError.fail(thrown);
    }
    this.#isWriting = false;
  }

  async #syncWal(): Promise<void> {
    const { wal, backgroundError, settings } = this.#state;
    try {
      if (settings.syncMode === "none") await wal.write();
      else await wal.sync();
      this.#maybeWriteSyncPoint();
    } catch (thrown) {
      if (wal.failure !== null) backgroundError.fail(thrown);
    }
    const { pendingBytes, endPosition, syncedBytes } = this.#state.wal;
    const isDone = settings.syncMode === "none" ? pendingBytes === 0 : endPosition === syncedBytes;
    if (!isDone && backgroundError.failure === null && !this.#state.isClosing && this.#cancelTimer === null) {
      this.#startTimer();
    }
  }

  /** Advances the recovery point to the synced position. Idle partitions share one write. */
  async checkpoint(): Promise<void> {
    const { writeInitializer, wal, backgroundError, isClosing } = this.#state;
    const position = `${wal.number} ${wal.syncedBytes}`;
    if (!writeInitializer.isDone || isClosing || backgroundError.failure !== null || position === this.#checkpointed) {
      return;
    }
    this.#checkpointed = position;
    await this.#state.writeSyncPoint();
  }

  /** While syncs are happening, keeps the recovery point at most one second behind them. */
  #maybeWriteSyncPoint(): void {
    const { clock } = this.#state.location;
    if (
      !this.#state.writeInitializer.isDone || clock.monotonicMs() - this.#lastSyncPointMs < LIMITS.recoveryPointMsMax
    ) return;
    this.#lastSyncPointMs = clock.monotonicMs();
    // A failure has already made the store read-only, and the next write reports it.
    this.#state.writeSyncPoint().catch(() => {});
  }
}

/** Whether a write is acknowledged only after its bytes have reached the operating system. */
function waitsForWal(mode: SyncMode): boolean {
  return mode === "always" || mode === "written";
}
