/**
 * Maintains the deduplication index of one replica, on leaders and followers alike. It follows the committed log, and
 * reads only the range of offsets in which the log has batches with ids (`Replica.dedupRange`).
 *
 * Updates are delayed by `dedupIndexDelayMs`, so that one write covers many commits, unless a request is waiting.
 *
 * The index is derived data and is never synced. A crash reverts it to an earlier state, from which it resumes. An index
 * that is missing, or whose last batch does not match the log, is rebuilt from the local log.
 */
import type { Semaphore } from "../../base/async.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type Offset, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { notLeader, type Replica } from "../../cluster/replica.ts";
import type { SharedLsmStore } from "../../cluster/shared_lsm_store.ts";
import { type Cancel, type Clock, expiryTimeOf } from "../../platform/clock.ts";
import { dedupWindowOf, readDedupHeader } from "../../records/dedup_header.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { isCorruption } from "../../storage/corruption.ts";
import type { MaybePromise } from "../../storage/key_value_store.ts";
import type { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { appliedBatch, type KeyIndexState } from "../key_index/key_index_store.ts";
import { type DedupEntry, DedupStore } from "./dedup_store.ts";

export interface DedupIndexOptions {
  readonly replica: Replica;
  readonly keys: PartitionKeys;
  readonly lsm: Pick<SharedLsmStore, "existing" | "store" | "onCorruption">;
  /** The cluster's clock. */
  readonly clock: Clock;
  /** The topic's current `dedup.window.ms`. */
  readonly windowMs: () => number;
  /** Limits the concurrent disk reads of all partitions. */
  readonly readSlots: Semaphore;
  /** Called once when the index starts failing. */
  readonly onFailure: (error: SentinelError) => void;
}

interface Waiter {
  readonly target: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
  readonly cancelTimer: Cancel | null;
}

export class DedupIndex {
  readonly #options: DedupIndexOptions;
  readonly #replica: Replica;
  /** Null until the stored index has been checked against the log, and again after a failure. */
  #store: DedupStore | null = null;
  /** Every batch with an id below this offset is indexed. Meaningless while `#store` is null. */
  #appliedOffset: Offset = 0;
  /** The stored index cannot be checked until the high watermark has reached this offset. */
  #checkOffset: Offset = 0;
  #waiters: Waiter[] = [];
  #work: Promise<void> | null = null;
  #cancelDelay: Cancel | null = null;
  /** Updates up to this offset are not delayed. */
  #urgentOffset: Offset = 0;
  #expiry: Promise<void> | null = null;
  /** A bucket whose entries have been deleted, and that the state still lists. */
  #emptiedBucket: number | null = null;
  /** The monotonic time of the last failure, or null if the index is healthy. */
  #failedMs: number | null = null;
  #closed: SentinelError | null = null;
  /** Increases whenever the index is reopened, after which it may lack entries that it had. */
  generation = 0;

  constructor(options: DedupIndexOptions) {
    this.#options = options;
    this.#replica = options.replica;
    this.#replica.onAdvance.add(this.#onAdvance);
    this.#replica.onRole.add(this.#onRole);
    this.#onAdvance();
  }

  /** Whether every batch with an id below `target` is indexed. */
  hasReached(target: Offset): boolean {
    const range = this.#replica.dedupRange;
    // Closing a log clears its range, which must not be mistaken for a log without ids.
    if (this.#closed !== null || this.#replica.failure !== null) return false;
    return !range || (this.#isOpen && this.#appliedOffset >= Math.min(target, range.end));
  }

  /**
   * Resolves when `hasReached(target)`. Rejects if the index fails, if the leader changes or cannot commit, and with
   * `storage_error` after `timeoutMs`. A wait without a timeout does not hurry the index.
   */
  waitFor(target: Offset, timeoutMs: number | null): Promise<void> {
    if (this.hasReached(target)) return Promise.resolve();
    const obstacle = this.#closed ?? this.#obstacleTo(target);
    if (obstacle !== null) return Promise.reject(obstacle);
    return new Promise((resolve, reject) => {
      const onTimeout = (): void =>
        this.#settle((other) => other !== waiter ? undefined : this.#unavailable("it has not caught up with the log"));
      const cancelTimer = timeoutMs === null ? null : this.#options.clock.after(timeoutMs, onTimeout);
      const waiter = { target, resolve, reject, cancelTimer };
      this.#waiters.push(waiter);
      if (timeoutMs === null) this.#scheduleLater();
      else this.hurry(target);
    });
  }

  /** Indexes the batches below `target` as soon as they are committed. */
  hurry(target: Offset): void {
    this.#urgentOffset = Math.max(this.#urgentOffset, target);
    this.#schedule();
  }

  /** Returns the unexpired entry for an id and position, or null. Call it only while `hasReached` is true. */
  find(id: Uint8Array, position: number): MaybePromise<DedupEntry | null> {
    if (this.#replica.failure !== null) throw this.#replica.failure;
    if (!this.#replica.dedupRange) return null;
    if (!this.#isOpen) throw this.#unavailable("it is being reopened");
    const found = this.#store!.find(id, position);
    if (!(found instanceof Promise)) return this.#unlessExpired(id, found);
    return found.then((entry) => this.#unlessExpired(id, entry), (thrown: unknown) => {
      if (isCorruption(thrown)) this.#options.lsm.onCorruption();
      throw this.#unavailable(asSentinelError(thrown).message);
    });
  }

  /** Deletes the expired entries. It never rejects, because the next call tries again. */
  expire(): Promise<void> {
    return this.#expiry ??= this.#expire().catch(() => {}).then(() => void (this.#expiry = null));
  }

  /** Rejects the waiters with `reason`. Resolves when the store is no longer in use. Idempotent. */
  async close(reason: SentinelError): Promise<void> {
    this.#closed ??= reason;
    this.#replica.onAdvance.delete(this.#onAdvance);
    this.#replica.onRole.delete(this.#onRole);
    this.#cancelDelay?.();
    this.#settle(() => reason);
    await this.#expiry;
    await this.#work;
  }

  // -- Following the log ----------------------------------------------------------------------------------------------

  readonly #onAdvance = (): void => {
    const { dedupRange } = this.#replica;
    if (this.#waiters.length > 0) this.#notifyWaiters();
    if (!dedupRange) return;
    // Skipping batches without ids now spares a disk read when the next id arrives.
    if (this.#work === null && this.#isOpen && this.#appliedOffset >= dedupRange.end) {
      this.#appliedOffset = this.#replica.highWatermark;
    }
    const failedMs = this.#failedMs;
    if (failedMs === null || this.#options.clock.monotonicMs() - failedMs >= LIMITS.dedupRetryMs) {
      if (this.#isUrgent) this.#schedule();
      else this.#scheduleLater();
    }
  };

  readonly #onRole = (): void => this.#settle(() => notLeader(this.#replica));

  /** False as well if the node's store has been replaced. */
  get #isOpen(): boolean {
    return this.#store !== null && this.#store.store === this.#options.lsm.existing;
  }

  #hasWork(): boolean {
    const { dedupRange, highWatermark, endOffset, failure } = this.#replica;
    if (this.#closed !== null || !dedupRange || failure !== null) return false;
    if (!this.#isOpen) return highWatermark >= this.#checkOffset || endOffset < this.#checkOffset;
    return this.#appliedOffset < Math.min(highWatermark, dedupRange.end) || this.#emptiedBucket !== null;
  }

  #schedule(): void {
    if (this.#work === null && this.#hasWork()) this.#work = this.#run();
  }

  get #isUrgent(): boolean {
    return !this.#isOpen || this.#appliedOffset < this.#urgentOffset || this.#emptiedBucket !== null;
  }

  #scheduleLater(): void {
    if (this.#cancelDelay !== null || !this.#hasWork()) return;
    this.#cancelDelay = this.#options.clock.after(LIMITS.dedupIndexDelayMs, () => {
      this.#cancelDelay = null;
      this.hurry(this.#replica.highWatermark);
    });
  }

  async #run(): Promise<void> {
    // Yield first, because the caller may be in the middle of advancing the high watermark.
    await null;
    try {
      while (this.#hasWork() && this.#isUrgent) {
        if (!this.#isOpen) await this.#open();
        else if (this.#emptiedBucket !== null) await this.#forgetBucket(this.#emptiedBucket);
        else await this.#step(this.#store!);
        this.#notifyWaiters();
      }
      this.#failedMs = null;
      this.#scheduleLater();
    } catch (thrown) {
      this.#fail(thrown);
    }
    this.#work = null;
  }

  /** Adopts the stored index if it matches this log, and otherwise starts an empty one. */
  async #open(): Promise<void> {
    this.#store = this.#emptiedBucket = null;
    this.generation += 1;
    const store = new DedupStore(await this.#options.lsm.store(), this.#options.keys);
    const stored = await store.load();
    const { highWatermark, endOffset } = this.#replica;
    this.#checkOffset = stored === null || stored.appliedOffset > endOffset ? 0 : stored.appliedOffset;
    // After a restart, a replica learns from its leader how much of its log is committed.
    if (highWatermark < this.#checkOffset) return;
    const isValid = stored !== null && stored.appliedOffset <= endOffset && await this.#matchesLog(stored);
    if (!isValid) await store.clear();
    this.#appliedOffset = isValid ? stored.appliedOffset : 0;
    this.#urgentOffset = Math.max(this.#urgentOffset, highWatermark);
    this.#store = store;
  }

  /** With durability `os` or `interval`, a log can lose its tail in a crash and then grow again. */
  async #matchesLog({ appliedOffset, lastBatch }: KeyIndexState): Promise<boolean> {
    if (lastBatch === null) return true;
    const batches = await this.#read(appliedOffset - 1, 1);
    if (batches === null) return true;
    const isSame = batches[0]?.baseOffset === lastBatch.baseOffset && batches[0].crc === lastBatch.crc;
    for (const { refCount } of batches) refCount?.release();
    return isSame;
  }

  async #step(store: DedupStore): Promise<void> {
    const { dedupRange, highWatermark } = this.#replica;
    const from = Math.max(this.#appliedOffset, dedupRange!.start, this.#replica.localStartOffset ?? 0);
    if (from >= Math.min(highWatermark, dedupRange!.end)) {
      this.#appliedOffset = Math.min(highWatermark, from);
      return;
    }
    const batches = await this.#read(from, LIMITS.dedupSliceBytes);
    if (batches === null || this.#closed !== null) return;
    const last = batches.at(-1);
    const progress = { appliedOffset: last?.endOffset ?? highWatermark, lastBatch: last ? appliedBatch(last) : null };
    const [nowMs, windowMs] = [expiryTimeOf(this.#options.clock), this.#options.windowMs()];
    for (const batch of batches) {
      const header = readDedupHeader(batch);
      if (header !== null && nowMs < batch.baseTimestamp + dedupWindowOf(header.id, windowMs)) store.add(batch, header);
      batch.refCount?.release();
    }
    await store.write(progress);
    this.#appliedOffset = progress.appliedOffset;
  }

  /** Returns null if `from` has been deleted from the local log. */
  async #read(from: Offset, maxBytes: number): Promise<RecordBatch[] | null> {
    const replica = this.#replica;
    const isDeleted = (): boolean => from < (replica.localStartOffset ?? replica.startOffset);
    if (isDeleted()) return null;
    try {
      const isCached = (replica.tailBytes?.(from, maxBytes) ?? Infinity) <= maxBytes;
      if (isCached) return await replica.read(from, maxBytes);
      return await this.#options.readSlots.run(async () => await replica.read(from, maxBytes));
    } catch (thrown) {
      if (isDeleted()) return null;
      throw thrown;
    }
  }

  // -- Expiry ---------------------------------------------------------------------------------------------------------

  #unlessExpired(id: Uint8Array, entry: DedupEntry | null): DedupEntry | null {
    if (entry === null) return null;
    const { clock, windowMs } = this.#options;
    return expiryTimeOf(clock) < entry.appendedMs + dedupWindowOf(id, windowMs()) ? entry : null;
  }

  /** A bucket can hold millions of entries, so they are deleted while the index keeps following the log. */
  async #expire(): Promise<void> {
    const { clock, windowMs } = this.#options;
    while (this.#closed === null && this.#isOpen && this.#emptiedBucket === null) {
      const store = this.#store!;
      const bucket = store.expiredBucket(windowMs(), expiryTimeOf(clock));
      if (bucket === undefined) return;
      await store.deleteEntries(bucket);
      if (this.#store !== store) return;
      this.#emptiedBucket = bucket;
      this.#schedule();
      await this.#work;
    }
  }

  async #forgetBucket(bucket: number): Promise<void> {
    await this.#store!.forget(bucket);
    this.#emptiedBucket = null;
  }

  // -- Waiters --------------------------------------------------------------------------------------------------------

  #obstacleTo(target: Offset): SentinelError | null {
    const { failure, highWatermark, appendRejection } = this.#replica;
    return failure ?? (target > highWatermark ? appendRejection ?? null : null);
  }

  #notifyWaiters(): void {
    this.#settle(({ target }) => this.hasReached(target) ? null : this.#obstacleTo(target) ?? undefined);
  }

  /** `verdict` returns null to resolve a waiter, an error to reject it, and undefined to keep it. */
  #settle(verdict: (waiter: Waiter) => SentinelError | null | undefined): void {
    this.#waiters = this.#waiters.filter((waiter) => {
      const error = verdict(waiter);
      if (error === undefined) return true;
      waiter.cancelTimer?.();
      if (error === null) waiter.resolve();
      else waiter.reject(error);
      return false;
    });
  }

  /** The next request reopens the index. So does the next commit, after a delay. */
  #fail(thrown: unknown): void {
    if (this.#closed !== null) return;
    const { clock, lsm, onFailure } = this.#options;
    const error = this.#unavailable(asSentinelError(thrown).message);
    // A log that has failed reports that itself.
    const isLogHealthy = this.#replica.failure === null;
    if (isLogHealthy && this.#failedMs === null) onFailure(error);
    if (isLogHealthy && isCorruption(thrown)) lsm.onCorruption();
    this.#store = null;
    this.#failedMs = clock.monotonicMs();
    this.#settle(() => error);
  }

  #unavailable(reason: string): SentinelError {
    const name = partitionName(this.#replica.topic, this.#replica.partition);
    return new SentinelError("storage_error", `The deduplication index of ${name} is unavailable: ${reason}`);
  }
}
