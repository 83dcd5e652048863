/**
 * Keeps the index of one `__streams` replica up to date with its committed records. Followers do this too, so that a new
 * leader does not have to replay the log.
 *
 * The index is derived data. A crash reverts it to an earlier state, from which it resumes. An index that is missing, or
 * whose last batch does not match the log, is rebuilt from the log.
 */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type Offset, partitionName } from "../../base/ids.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { SharedLsmStore } from "../../cluster/shared_lsm_store.ts";
import { appliedBatch, type KeyIndexState } from "../../partitions/key_index/key_index_store.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { isCorruption } from "../../storage/corruption.ts";
import type { PartitionKeys } from "../../storage/lsm_log/partition_keys.ts";
import { decodeEvents, type StoredEvent } from "./stream_records.ts";
import { StreamStore } from "./stream_store.ts";

export interface StreamIndexOptions {
  readonly lsm: Pick<SharedLsmStore, "existing" | "store" | "onCorruption">;
  readonly clock: Clock;
  /** Called once when the index starts failing. */
  readonly onError: (error: SentinelError) => void;
}

interface Waiter {
  readonly target: Offset;
  readonly resolve: (store: StreamStore) => void;
  readonly reject: (error: SentinelError) => void;
  readonly deadlineMs: number;
}

export class StreamIndex {
  /** Called with each stream whose committed state has changed. */
  onChange: (name: string) => void = () => {};
  /** The index would resume at or above this offset after a crash. Compaction must not remove a tombstone above it. */
  syncedOffset: Offset = 0;
  readonly replica: Replica;
  readonly #keys: PartitionKeys;
  readonly #options: StreamIndexOptions;
  /** Null until the stored index has been checked against the log, and again after a failure. */
  #store: StreamStore | null = null;
  /** Every batch below this offset is indexed. Meaningless while `#store` is null. */
  #appliedOffset: Offset = 0;
  /** The stored index cannot be checked until the high watermark has reached this offset. */
  #checkOffset: Offset = 0;
  #waiters: Waiter[] = [];
  #work: Promise<void> | null = null;
  #sweep: Promise<void> | null = null;
  #cancelDelay: Cancel | null = null;
  #isFailing = false;
  #isClosed = false;

  constructor(replica: Replica, keys: PartitionKeys, options: StreamIndexOptions) {
    this.replica = replica;
    this.#keys = keys;
    this.#options = options;
    replica.onAdvance.add(this.#onAdvance);
    this.#onAdvance();
  }

  /** Resolves when every batch below `target`, which must be committed, is indexed. Rejects with `storage_error`. */
  at(target: Offset): StreamStore | Promise<StreamStore> {
    if (this.#isClosed) return Promise.reject(this.#closedError());
    if (this.#isOpen && this.#appliedOffset >= target) return this.#store!;
    const deadlineMs = this.#options.clock.monotonicMs() + STREAM_LIMITS.indexWaitMsMax;
    return new Promise((resolve, reject) => {
      this.#waiters.push({ target, resolve, reject, deadlineMs });
      if (!this.#isFailing) this.#start();
    });
  }

  /** Returns the events of the batch that contains `offset`. */
  async eventsAt(offset: Offset): Promise<StoredEvent[]> {
    const [batch] = await this.replica.read(offset, 1);
    // The references are not released, because the events are views into the batch.
    return batch === undefined ? [] : this.#eventsOf(batch);
  }

  /** Reports an error of a lookup. A corrupt store is replaced, and the index is then rebuilt. */
  onLookupError(thrown: unknown): void {
    if (isCorruption(thrown) && this.replica.failure === null) this.#options.lsm.onCorruption();
  }

  /** Times out waiters, removes the entries of deleted streams and advances `syncedOffset`. Called periodically. */
  sweep(): void {
    const nowMs = this.#options.clock.monotonicMs();
    const late = this.#waiters.filter(({ deadlineMs }) => deadlineMs <= nowMs);
    this.#waiters = this.#waiters.filter(({ deadlineMs }) => deadlineMs > nowMs);
    for (const { reject } of late) reject(this.#unavailable("it has not caught up with the log"));
    this.#onAdvance();
    if (!this.#isOpen) return;
    this.#sweep ??= this.#cleanAndSync(this.#store!).catch((thrown: unknown) => this.onLookupError(thrown))
      .then(() => void (this.#sweep = null));
  }

  /** Resolves when the store is no longer in use. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.replica.onAdvance.delete(this.#onAdvance);
    this.#cancelDelay?.();
    this.#rejectAll(this.#closedError());
    await this.#sweep;
    await this.#work;
  }

  async #cleanAndSync(store: StreamStore): Promise<void> {
    const isCurrent = (): boolean => !this.#isClosed && this.#store === store;
    await store.collectGarbage(isCurrent);
    const applied = this.#appliedOffset;
    if (!isCurrent() || applied === this.syncedOffset) return;
    await store.store.sync();
    if (isCurrent()) this.syncedOffset = applied;
  }

  readonly #onAdvance = (): void => {
    const { failure, isLeader } = this.replica;
    if (failure !== null) this.#rejectAll(failure);
    if (isLeader && !this.#isFailing) this.#start();
    else this.#startLater();
  };

  /** False as well if the node's store has been replaced. */
  get #isOpen(): boolean {
    return this.#store !== null && this.#store.store === this.#options.lsm.existing;
  }

  get #hasWork(): boolean {
    const { highWatermark, endOffset, localStartOffset, failure } = this.replica;
    if (this.#isClosed || failure !== null || localStartOffset === undefined) return false;
    if (!this.#isOpen) return highWatermark >= this.#checkOffset || endOffset < this.#checkOffset;
    return this.#appliedOffset < highWatermark;
  }

  #start(): void {
    if (this.#work === null && this.#hasWork) this.#work = this.#run();
  }

  #startLater(): void {
    if (this.#cancelDelay !== null || !this.#hasWork) return;
    const delayMs = this.#isFailing ? STREAM_LIMITS.indexRetryMs : STREAM_LIMITS.indexDelayMs;
    this.#cancelDelay = this.#options.clock.after(delayMs, () => {
      this.#cancelDelay = null;
      this.#start();
    });
  }

  async #run(): Promise<void> {
    // Yield first, because the caller may be in the middle of advancing the high watermark.
    await null;
    const target = this.replica.highWatermark;
    try {
      while (this.#hasWork && (!this.#isOpen || this.replica.isLeader || this.#appliedOffset < target)) {
        if (this.#isOpen) await this.#step(this.#store!);
        else await this.#open();
        this.#resolveWaiters();
      }
      this.#isFailing = false;
    } catch (thrown) {
      this.#fail(thrown);
    }
    this.#work = null;
    this.#startLater();
  }

  /** Adopts the stored index if it matches this log, and otherwise starts an empty one. */
  async #open(): Promise<void> {
    this.#store = null;
    this.syncedOffset = 0;
    await this.#sweep;
    const store = new StreamStore(await this.#options.lsm.store(), this.#keys);
    const stored = await store.load();
    const { highWatermark, endOffset } = this.replica;
    const isInLog = stored !== null && stored.appliedOffset <= endOffset;
    this.#checkOffset = isInLog ? stored.appliedOffset : 0;
    // After a restart, a replica learns from its leader how much of its log is committed.
    if (highWatermark < this.#checkOffset) return;
    const isValid = isInLog && await this.#matchesLog(stored);
    if (!isValid) await store.clear();
    this.#appliedOffset = isValid ? stored.appliedOffset : this.replica.startOffset;
    this.#store = store;
  }

  async #matchesLog({ appliedOffset, lastBatch }: KeyIndexState): Promise<boolean> {
    if (lastBatch === null || appliedOffset <= this.replica.startOffset) return false;
    const [batch] = await this.replica.read(appliedOffset - 1, 1);
    return batch?.baseOffset === lastBatch.baseOffset && batch.crc === lastBatch.crc;
  }

  async #step(store: StreamStore): Promise<void> {
    const { highWatermark, startOffset } = this.replica;
    const from = Math.max(this.#appliedOffset, startOffset);
    const batches = await this.replica.read(from, STREAM_LIMITS.indexSliceBytes);
    if (this.#isClosed) return;
    const last = batches.at(-1);
    const progress = { appliedOffset: last?.endOffset ?? highWatermark, lastBatch: last ? appliedBatch(last) : null };
    const changed = await store.apply(batches.flatMap((batch) => this.#eventsOf(batch)), progress);
    for (const { refCount } of batches) refCount?.release();
    this.#appliedOffset = progress.appliedOffset;
    for (const name of changed) this.onChange(name);
  }

  #eventsOf(batch: RecordBatch): StoredEvent[] {
    if (batch.isControl) return [];
    const records = readRecords(batch);
    if (!isRecordsDecodeError(records)) return decodeEvents(records);
    throw new SentinelError("storage_error", `Cannot read the batch at offset ${batch.baseOffset}: ${records.error}`);
  }

  #resolveWaiters(): void {
    if (!this.#isOpen) return;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) {
      if (waiter.target <= this.#appliedOffset) waiter.resolve(this.#store!);
      else this.#waiters.push(waiter);
    }
  }

  #rejectAll(error: SentinelError): void {
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  #fail(thrown: unknown): void {
    if (this.#isClosed) return;
    const error = this.#unavailable(asSentinelError(thrown).message);
    // A log that has failed reports that itself.
    if (this.replica.failure === null && !this.#isFailing) this.#options.onError(error);
    this.onLookupError(thrown);
    this.#store = null;
    this.#isFailing = true;
    this.#rejectAll(error);
  }

  #closedError(): SentinelError {
    return new SentinelError("not_leader", `${partitionName(this.replica.topic, this.replica.partition)} is closed`);
  }

  #unavailable(reason: string): SentinelError {
    const name = partitionName(this.replica.topic, this.replica.partition);
    return new SentinelError("storage_error", `The stream index of ${name} is unavailable: ${reason}`);
  }
}
