/**
 * Runs the flushes and compactions of an open LSM store. Immutable memtables are flushed to tables, oldest first, and
 * levels that exceed their target size are compacted into the next level. At most one flush and one compaction run
 * concurrently.
 *
 * A failed flush or compaction is recorded, reported and retried. Meanwhile the memtable stays readable and its WAL
 * stays on disk. A failed sync makes the store read-only.
 */
import type { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Cancel } from "../../platform/clock.ts";
import { compactTables } from "./compact_tables.ts";
import type { PlacedTable } from "./manifest_edit.ts";
import type { Memtable } from "./memtable.ts";
import {
  bytesBeforeLevel0,
  bytesOf,
  type Compaction,
  compactionOf,
  type CompactionPointers,
  keyRangeOf,
  pickCompaction,
} from "./pick_compaction.ts";
import { Condition } from "../../base/async.ts";
import { tableFileName } from "./file_names.ts";
import type { TableMeta } from "./table_meta.ts";
import type { TableReader } from "./table_reader.ts";
import type { LsmState } from "./state.ts";
import { ThroughputEstimator } from "./throughput_estimator.ts";
import { flushMemtable } from "./flush.ts";

export class BackgroundWork {
  readonly #state: LsmState;
  readonly #pointers: CompactionPointers = new Map();
  /** Notified after each flush or compaction attempt, and when the store fails. */
  readonly progress = new Condition();
  #flushing: Promise<void> | null = null;
  #compacting: Promise<void> | null = null;
  /** The input tables of the running compaction. */
  #compactionInputs: readonly TableReader[] = [];
  /** Set while tables are being dropped. No compaction is picked meanwhile, because it might select those tables. */
  #dropping: Promise<void> | null = null;
  /** The error of the last flush or compaction, or null if it succeeded. */
  flushError: SentinelError | null = null;
  compactionError: SentinelError | null = null;
  #cancelRetry: Cancel | null = null;
  readonly #flushEstimator: ThroughputEstimator;
  readonly #compactionEstimator: ThroughputEstimator;
  /** Whether the running compaction is a level-0 compaction. */
  #isLevel0Compacting = false;

  constructor(state: LsmState) {
    this.#state = state;
    this.#flushEstimator = new ThroughputEstimator(state.location.clock);
    this.#compactionEstimator = new ThroughputEstimator(state.location.clock);
  }

  /** Estimates the time until the oldest immutable memtable is flushed. Returns null if unknown. */
  flushRemainingMs(): number | null {
    const { immutables } = this.#state;
    const moreBytes = this.#flushEstimator.isRunning ? 0 : immutables[0]?.list.accountedBytes ?? 0;
    return this.#flushEstimator.remainingMs(moreBytes);
  }

  /** Estimates the time until compaction has emptied level 0. Returns null if unknown. */
  level0RemainingMs(): number | null {
    const { versions, settings } = this.#state;
    return this.#compactionEstimator.remainingMs(
      this.#isLevel0Compacting ? 0 : bytesBeforeLevel0(versions.current, settings),
    );
  }

  /** Starts a flush and a compaction if they are needed and not already running. */
  maybeSchedule(): void {
    const { backgroundError, isClosing, immutables } = this.#state;
    if (backgroundError.failure !== null || isClosing) return;
    if (immutables.length > 0) this.#flushing ??= this.#flushAll();
    this.#compacting ??= this.#compactAll();
  }

  /**
   * Schedules background work and resolves when a flush or compaction finishes. Requires that there is work to do.
   * Waiters are notified only after progress, because a caller that loops on this method would otherwise starve disk
   * I/O.
   */
  next(): Promise<void> {
    const finished = this.progress.wait();
    this.maybeSchedule();
    return finished;
  }

  /** Aborts the running compaction and waits for it and for the running flush. Requires that `isClosing` is set. */
  async stop(): Promise<void> {
    this.#cancelRetry?.();
    if (this.#dropping !== null) await this.#dropping;
    if (this.#compacting !== null) await this.#compacting;
    if (this.#flushing !== null) await this.#flushing;
  }

  /** Flushes the immutable memtables and then the active one, during close. Throws if a flush fails. */
  async flushEverything(): Promise<void> {
    const { immutables, memtable, wal, backgroundError } = this.#state;
    while (immutables.length > 0 && backgroundError.failure === null) await this.#flush(immutables[0]!, false);
    if (backgroundError.failure !== null || memtable.isEmpty) return;
    memtable.freeze();
    await this.#flush(memtable, true);
    await wal.close();
    await this.#state.removeQuietly(wal.path);
  }

  /** Compacts each level in order, down to the last non-empty one. Throws if a compaction fails. */
  async compactEverything(): Promise<void> {
    const { versions, settings } = this.#state;
    for (let level = 0; level + 1 < settings.levelsMax; level++) {
      while (this.#compacting !== null || this.#dropping !== null) await (this.#compacting ?? this.#dropping);
      const { levels } = versions.current;
      const tables = levels[level]!;
      const isLast = levels.slice(level + 1).every((deeper) => deeper.length === 0);
      if (tables.length === 0 || (isLast && level > 0)) continue;
      const compacting = this.#compact(compactionOf(versions.current, level, tables));
      this.#compacting = compacting.then(() => {}, () => {});
      try {
        await compacting;
      } finally {
        this.#compacting = null;
        this.progress.notifyAll();
      }
    }
  }

  // -- Flushing -----------------------------------------------------------------------------------------------------

  async #flushAll(): Promise<void> {
    const { immutables, backgroundError } = this.#state;
    // Yield first, so that the caller continues before the flush starts.
    await Promise.resolve();
    try {
      while (immutables.length > 0 && backgroundError.failure === null && !this.#state.isClosing) {
        await this.#flush(immutables[0]!, false);
        this.flushError = null;
        this.progress.notifyAll();
        this.#compacting ??= this.#compactAll();
      }
    } catch (thrown) {
      this.flushError = this.#report(thrown, this.flushError);
      this.#retryLater();
      this.progress.notifyAll();
    }
    this.#flushing = null;
  }

  /**
   * Flushes one memtable. The table replaces the memtable atomically for readers. Then the memtable's WAL is deleted.
   */
  async #flush(memtable: Memtable, isActive: boolean): Promise<void> {
    const state = this.#state;
    const { versions, immutables, location, snapshots, backgroundError } = state;
    await state.initializeWrites();
    const added: PlacedTable[] = [];
    if (!memtable.isEmpty) {
      const onWritten = (bytes: number): void => this.#flushEstimator.recordProgress(bytes);
      const context = { location, source: versions.source, snapshots, orFail: backgroundError.orFail, onWritten };
      this.#flushEstimator.start(memtable.list.accountedBytes);
      try {
        added.push({ level: 0, meta: await flushMemtable(memtable, versions.newFileNumber(), context) });
      } finally {
        this.#flushEstimator.end();
      }
    }
    const next = isActive ? memtable.logNumber + 1 : (immutables[1] ?? state.memtable).logNumber;
    await this.#commit({ removed: [], added, flushedSequence: memtable.lastSequence, logNumber: next }, () => {
      if (!isActive) immutables.shift();
    });
    if (!isActive) await state.removeQuietly(state.walPath(memtable.logNumber));
  }

  // -- Compaction ---------------------------------------------------------------------------------------------------

  async #compactAll(): Promise<void> {
    await Promise.resolve();
    try {
      while (this.#state.backgroundError.failure === null && !this.#state.isClosing) {
        while (this.#dropping !== null) await this.#dropping;
        const compaction = pickCompaction(this.#state.versions.current, this.#state.settings, this.#pointers);
        if (compaction === null) break;
        await this.#compact(compaction);
        this.compactionError = null;
        this.progress.notifyAll();
      }
    } catch (thrown) {
      this.compactionError = this.#report(thrown, this.compactionError);
      this.#retryLater();
      this.progress.notifyAll();
    }
    this.#compacting = null;
  }

  async #compact(compaction: Compaction): Promise<void> {
    const { versions, snapshots, location, backgroundError, settings } = this.#state;
    const { level, inputs, overlapping } = compaction;
    this.#compactionInputs = [...inputs, ...overlapping];
    const version = versions.pin();
    this.#compactionEstimator.start(bytesOf(inputs) + bytesOf(overlapping));
    this.#isLevel0Compacting = level === 0;
    try {
      await this.#state.initializeWrites();
      // Trivial move: a table that overlaps nothing in the next level is moved without being rewritten.
      const isMove = level > 0 && overlapping.length === 0;
      const added = isMove ? inputs.map(({ meta }) => ({ level: level + 1, meta })) : await compactTables(compaction, {
        location,
        source: versions.source,
        snapshots,
        orFail: backgroundError.orFail,
        tableBytes: settings.tableBytes,
        newFileNumber: () => versions.newFileNumber(),
        yieldAfter: (bytes) => {
          this.#compactionEstimator.recordProgress(bytes);
          return this.#yieldToEventLoop();
        },
      });
      if (added === null) return;
      this.#pointers.set(level, keyRangeOf(inputs)[1]);
      await this.#commit({ removed: [...inputs, ...overlapping], added });
    } finally {
      this.#compactionInputs = [];
      this.#compactionEstimator.end();
      this.#isLevel0Compacting = false;
      versions.unpin(version);
    }
  }

  /**
   * Removes the matching tables in one manifest edit, without reading them. Skips the inputs of the running compaction.
   * Returns the total size of the removed tables.
   */
  async dropTables(matches: (meta: TableMeta) => boolean): Promise<number> {
    const { versions, backgroundError, isClosing } = this.#state;
    while (this.#dropping !== null) await this.#dropping;
    if (backgroundError.failure !== null || isClosing) return 0;
    const removed = versions.current.levels.flat().filter((table) =>
      matches(table.meta) && !this.#compactionInputs.includes(table)
    );
    if (removed.length === 0) return 0;
    const dropped = this.#state.initializeWrites().then(() => this.#commit({ removed, added: [] }));
    this.#dropping = dropped.then(() => {}, () => {}).then(() => {
      this.#dropping = null;
    });
    try {
      await dropped;
    } catch (thrown) {
      throw this.#errorOf(thrown);
    }
    // Dropping level-0 tables may end a write stall without any compaction.
    this.progress.notifyAll();
    return removed.reduce((sum, { meta }) => sum + meta.sizeBytes, 0);
  }

  /**
   * Yields to the event loop. Returns false if the store is closing. Uses a disk call instead of a timer, because
   * timers do not keep the process alive: it would exit while a stalled write is still waiting.
   */
  async #yieldToEventLoop(): Promise<boolean> {
    const { disk, directory } = this.#state.location;
    if (!this.#state.isClosing) await disk.status(directory);
    return !this.#state.isClosing;
  }

  // -- Shared by flush and compaction -------------------------------------------------------------------------------

  async #commit(change: Parameters<LsmState["versions"]["commit"]>[0], onInstalled?: () => void): Promise<void> {
    const state = this.#state;
    try {
      await state.versions.commit(change, state.assignedSequence, onInstalled);
    } catch (thrown) {
      // After a failed sync it is unknown whether the edit is durable, so keep the files and let recovery decide.
      if (state.backgroundError.failure === null) {
        await this.#removeNew(
          change.added,
          change.removed.map(({ meta }) => meta),
        );
      }
      throw thrown;
    }
    await state.writeSyncPoint();
  }

  async #removeNew(added: readonly PlacedTable[], removed: readonly TableMeta[]): Promise<void> {
    for (const { meta } of added) {
      if (removed.includes(meta)) continue;
      await this.#state.removeQuietly(
        `${this.#state.location.directory}/${tableFileName(meta.writtenLevel, meta.number)}`,
      );
    }
  }

  #report(thrown: unknown, before: SentinelError | null): SentinelError {
    const error = this.#errorOf(thrown);
    if (before === null) this.#state.location.onBackgroundError?.(error);
    return error;
  }

  #errorOf(thrown: unknown): SentinelError {
    const { backgroundError } = this.#state;
    try {
      return backgroundError.appendError(thrown);
    } catch (rethrown) {
      // An assertion failure makes the store read-only, like a failed sync.
      return backgroundError.failure ?? (isSentinelError(rethrown) ? rethrown : backgroundError.fail(rethrown));
    }
  }

  #retryLater(): void {
    const { backgroundError, isClosing, location } = this.#state;
    if (backgroundError.failure !== null || isClosing) return;
    this.#cancelRetry?.();
    this.#cancelRetry = location.clock.after(LIMITS.lsmRetryMs, () => this.maybeSchedule());
  }
}

function isSentinelError(thrown: unknown): thrown is SentinelError {
  return thrown instanceof Error && thrown.name === "SentinelError";
}
