/**
 * Maintains the key index of one partition. It follows the committed log incrementally in the background, and notifies
 * waiting lookups as it advances.
 *
 * The index is never ahead of the log: if it extends beyond the log end, or its last batch does not match the log, it
 * is rebuilt. It is never silently stale: a lookup waits until the index has reached the high watermark from the time
 * of the request.
 */
import { assert } from "../../base/assert.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type Offset, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { RecordCursor } from "../../records/record_cursor.ts";
import { abortMarkerFor, hasTransactionalRecords } from "../../records/transaction_marker.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { BrokerCounters } from "../types.ts";
import type { Semaphore } from "../../base/async.ts";
import { appliedBatch, type KeyIndexChanges, type KeyIndexState, type KeyIndexStore } from "./key_index_store.ts";

export interface PartitionIndexOptions {
  readonly replica: Replica;
  /** Called when the index starts, and again after a failure. */
  readonly openStore: () => Promise<KeyIndexStore>;
  readonly clock: Clock;
  readonly compression: Compression;
  /** Limits the concurrent update steps of all partitions. */
  readonly updateSlots: Semaphore;
  readonly counters: BrokerCounters;
  /** Called once when the index starts failing. The index retries automatically. */
  readonly onFailure: (error: SentinelError) => void;
}

/** A wait for the index to reach an offset. */
export interface IndexWait {
  readonly reached: Promise<void>;
  /** Rejects `reached` with `error`. */
  cancel(error: SentinelError): void;
}

interface Waiter {
  readonly target: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

export class PartitionIndex {
  readonly #options: PartitionIndexOptions;
  readonly #name: string;
  #waiters: Waiter[] = [];
  #store: KeyIndexStore | null = null;
  /** Null until the stored state is loaded, and while the index awaits a rebuild. */
  #state: KeyIndexState | null = null;
  #mustClear = false;
  #generation = 0;
  #failure: SentinelError | null = null;
  #cancelRetry: Cancel | null = null;
  #closed: SentinelError | null = null;
  #spentBytes = 0;
  #endYield: (() => void) | null = null;
  #isWorking = false;
  #work: Promise<void> = Promise.resolve();
  #gc: { readonly startOffset: Offset; readonly from: Uint8Array | null; readonly kept: number } | null = null;
  #collectedOffset: Offset = 0;
  #keysAtLastGc = 0;
  #changesSinceGc = 0;
  readonly #wake = (): void => this.#schedule();

  constructor(options: PartitionIndexOptions) {
    this.#options = options;
    this.#name = partitionName(options.replica.topic, options.replica.partition);
  }

  get replica(): Replica {
    return this.#options.replica;
  }

  /** Every committed record below this offset is indexed. -1 while unknown. */
  get appliedOffset(): Offset {
    return this.#state?.appliedOffset ?? -1;
  }

  /** When this number changes, earlier results may come from a removed index. */
  get generation(): number {
    return this.#generation;
  }

  /** Starts following the log. */
  start(): void {
    this.#options.replica.onAdvance.add(this.#wake);
    this.#schedule();
  }

  /** Returns null if the index has already reached `target`. Throws if the index is closed or failing. */
  waitFor(target: Offset): IndexWait | null {
    if (this.#closed !== null) throw this.#closed;
    if (this.#failure !== null) throw this.#failure;
    if (this.appliedOffset >= target) return null;
    let waiter: Waiter | null = null;
    const reached = new Promise<void>((resolve, reject) => {
      waiter = { target, resolve, reject };
      this.#waiters.push(waiter);
    });
    const cancel = (error: SentinelError): void => {
      this.#waiters = this.#waiters.filter((one) => one !== waiter);
      waiter!.reject(error);
    };
    return { reached, cancel };
  }

  /**
   * See `KeyIndexStore.find`. Call it after `waitFor` completes, and use the result only if `generation` has not
   * changed.
   */
  find(key: Uint8Array): Promise<Offset | null> {
    return this.#opened.find(key);
  }

  /**
   * Verifies that the stored index matches this log, and returns false if no index is stored. Must run at startup
   * before any append, because a lost log tail is detectable by offset only until the log grows again.
   */
  async check(): Promise<boolean> {
    this.#store ??= await this.#options.openStore();
    const stored = await this.#store.load();
    if (stored === null) return false;
    if (await this.#matchesLog(stored)) this.#state = stored;
    else this.#invalidate();
    return true;
  }

  /** Discards and rebuilds an index that does not match its log. */
  rebuild(): void {
    if (this.#mustClear) return;
    this.#invalidate();
    this.#schedule();
  }

  /**
   * Stops the index and rejects the waiters with `reason`. Resolves when the step in progress has finished. Idempotent.
   */
  async close(reason: SentinelError): Promise<void> {
    this.#closed ??= reason;
    this.#options.replica.onAdvance.delete(this.#wake);
    this.#cancelRetry?.();
    this.#cancelRetry = null;
    this.#endYield?.();
    this.#rejectAll(reason);
    await this.#work;
  }

  // -- Following the log --------------------------------------------------------------------------------------------

  #schedule(): void {
    if (this.#isWorking || this.#closed !== null || this.#cancelRetry !== null) return;
    this.#isWorking = true;
    this.#work = this.#run();
  }

  async #run(): Promise<void> {
    // Yield first, because the caller is in the middle of advancing the high watermark.
    await null;
    try {
      while (this.#closed === null && this.#hasWork()) {
        const bytes = await this.#options.updateSlots.run(() => this.#step());
        if (bytes > 0) this.#failure = null;
        this.#spentBytes += bytes;
        // Accumulate across reads, because a read ends at a batch boundary and is usually slightly smaller than a
        // slice.
        if (this.#spentBytes >= LIMITS.keyIndexSliceBytes) await this.#yield();
      }
      this.#failure = null;
    } catch (thrown) {
      this.#fail(asSentinelError(thrown));
    }
    this.#isWorking = false;
  }

  #hasWork(): boolean {
    if (this.#state === null || this.#state.appliedOffset < this.#upTo || this.#gc !== null) return true;
    return this.#isGcDue();
  }

  /** The index can be ahead of this after a restart, until the replica knows again which markers are committed. */
  get #upTo(): Offset {
    return this.#options.replica.lastStableOffset;
  }

  /** Performs one bounded unit of work. Returns the number of log bytes processed. */
  async #step(): Promise<number> {
    if (this.#closed !== null) return 0;
    const { replica } = this.#options;
    if (this.#state === null) {
      await this.#open();
      return 0;
    }
    if (this.#state.appliedOffset > replica.highWatermark) {
      this.rebuild();
      return 0;
    }
    if (this.#state.appliedOffset >= this.#upTo) {
      await this.#collectGarbage();
      return LIMITS.keyIndexSliceBytes;
    }
    const from = Math.max(this.#state.appliedOffset, replica.startOffset);
    const upTo = this.#upTo;
    let batches: readonly RecordBatch[];
    try {
      batches = await replica.readCommitted(from, LIMITS.keyIndexSliceBytes);
    } catch (thrown) {
      // The log was trimmed during the read. The next step starts at the new log start offset.
      if (replica.startOffset > from) return 0;
      throw thrown;
    }
    // The log was trimmed up to its end, so there is nothing to index.
    if (batches.length === 0) await this.#write(this.#opened.changes(), upTo, null);
    try {
      return await this.#apply(batches, from);
    } finally {
      // The keys were copied into the write batch, so the buffers can be released.
      for (const { refCount } of batches) refCount?.release();
    }
  }

  /** Adopts the stored index if it matches this log. Otherwise starts a new one at the log start offset. */
  async #open(): Promise<void> {
    if (!this.#mustClear && await this.check() && this.#state !== null) return this.#notifyWaiters();
    const store = this.#opened;
    await store.clear();
    const state: KeyIndexState = { appliedOffset: this.#options.replica.startOffset, lastBatch: null };
    await store.write(store.changes(), state);
    this.#mustClear = false;
    this.#state = state;
    this.#gc = null;
    this.#notifyWaiters();
  }

  async #matchesLog({ appliedOffset, lastBatch }: KeyIndexState): Promise<boolean> {
    const { replica } = this.#options;
    if (appliedOffset > replica.highWatermark) return false;
    // If all indexed records were trimmed, the index cannot be wrong, because lookups ignore trimmed entries.
    if (lastBatch === null || appliedOffset <= replica.startOffset) return true;
    try {
      const [batch] = await replica.read(appliedOffset - 1, 1);
      if (batch === undefined) return false;
      // If the batch is aborted, the index was given a synthetic marker instead.
      const candidates = hasTransactionalRecords(batch) ? [batch, abortMarkerFor(batch)] : [batch];
      return candidates.some(({ baseOffset, crc }) => baseOffset === lastBatch.baseOffset && crc === lastBatch.crc);
    } catch (thrown) {
      // The log was trimmed during the read.
      if (replica.startOffset >= appliedOffset) return true;
      throw thrown;
    }
  }

  async #apply(batches: readonly RecordBatch[], from: Offset): Promise<number> {
    let changes = this.#opened.changes();
    let bytes = 0;
    let last: RecordBatch | null = null;
    for (const batch of batches) {
      if (batch.endOffset <= from) continue;
      bytes += batch.sizeBytes;
      last = batch;
      if (batch.isControl || batch.recordCount === 0) continue;
      const cursor = new RecordCursor(batch, await this.#decompress(batch));
      while (cursor.next()) {
        const { offset, keyStart, keyBytes } = cursor;
        if (offset < from || keyBytes < 0) continue;
        changes.add(cursor.bytes.subarray(keyStart, keyStart + keyBytes), offset, cursor.isTombstone);
        if (changes.count < LIMITS.keyIndexWriteKeysMax) continue;
        await this.#write(changes, offset + 1, batch);
        if (this.#closed !== null || this.#mustClear) return bytes;
        changes = this.#opened.changes();
      }
      if (cursor.error !== null) throw this.#readError(batch, cursor.error);
    }
    if (last !== null) await this.#write(changes, last.endOffset, last);
    return bytes;
  }

  async #decompress(batch: RecordBatch): Promise<Uint8Array | null> {
    if (batch.codec === "none") return null;
    try {
      return await decompressRecords(batch, this.#options.compression, LIMITS.decompressedBytesMax);
    } catch (thrown) {
      throw this.#readError(batch, asSentinelError(thrown).message);
    }
  }

  async #write(changes: KeyIndexChanges, appliedOffset: Offset, batch: RecordBatch | null): Promise<void> {
    const { count } = changes;
    const state: KeyIndexState = { appliedOffset, lastBatch: batch === null ? null : appliedBatch(batch) };
    await this.#opened.write(changes, state);
    this.#changesSinceGc += count;
    // A rebuild was requested during the write, so this state is discarded with the rest of the index.
    if (this.#mustClear) return;
    this.#state = state;
    this.#notifyWaiters();
  }

  // -- Garbage collection of trimmed records ------------------------------------------------------------------------

  /**
   * Due once as many keys were written as the previous run retained, which keeps the index below about twice its
   * minimum size.
   */
  #isGcDue(): boolean {
    return this.#options.replica.startOffset > this.#collectedOffset &&
      this.#changesSinceGc >= Math.max(this.#keysAtLastGc, LIMITS.keyIndexGcKeysMin);
  }

  async #collectGarbage(): Promise<void> {
    if (this.#gc === null) {
      this.#gc = { startOffset: this.#options.replica.startOffset, from: null, kept: 0 };
      this.#changesSinceGc = 0;
    }
    const { startOffset, from, kept } = this.#gc;
    const step = await this.#opened.collectGarbage(startOffset, from);
    if (step.next !== null) {
      this.#gc = { startOffset, from: step.next, kept: kept + step.kept };
      return;
    }
    this.#gc = null;
    this.#collectedOffset = startOffset;
    this.#keysAtLastGc = kept + step.kept;
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  get #opened(): KeyIndexStore {
    assert(this.#store !== null, "The index is used before its store is open");
    return this.#store;
  }

  #invalidate(): void {
    this.#mustClear = true;
    this.#state = null;
    this.#generation += 1;
    this.#options.counters.keyIndexRebuilds += 1;
  }

  #notifyWaiters(): void {
    const applied = this.appliedOffset;
    const reached = this.#waiters.filter(({ target }) => target <= applied);
    if (reached.length === 0) return;
    this.#waiters = this.#waiters.filter(({ target }) => target > applied);
    for (const waiter of reached) waiter.resolve();
  }

  /**
   * Retries after a delay. An immediate retry would fail again, but disk space may be freed or corruption repaired
   * later.
   */
  #fail(error: SentinelError): void {
    if (this.#closed !== null) return;
    const isNew = this.#failure === null;
    this.#failure = new SentinelError(error.code, `Failed to update the key index of ${this.#name}: ${error.message}`, {
      cause: error,
    });
    this.#rejectAll(this.#failure);
    this.#options.counters.keyIndexFailures += 1;
    this.#cancelRetry = this.#options.clock.after(LIMITS.keyIndexRetryMs, () => {
      this.#cancelRetry = null;
      this.#schedule();
    });
    if (isNew) this.#options.onFailure(this.#failure);
  }

  #readError(batch: RecordBatch, reason: string): SentinelError {
    return new SentinelError("storage_error", `The batch at offset ${batch.baseOffset} cannot be read: ${reason}`);
  }

  #rejectAll(error: SentinelError): void {
    for (const waiter of this.#waiters.splice(0)) waiter.reject(error);
  }

  /**
   * Yields to the event loop. `close` ends the wait, because timers do not keep the process alive and shutdown must not
   * depend on one.
   */
  async #yield(): Promise<void> {
    await new Promise<void>((resolve) => {
      const cancel = this.#options.clock.after(0, resolve);
      this.#endYield = () => {
        cancel();
        resolve();
      };
    });
    this.#endYield = null;
    this.#spentBytes = 0;
  }
}
