/**
 * One partition of an internal topic, used as a coordinator's log: all committed records are replayed once, and then
 * new records are appended. An instance is bound to one leader epoch. Its appends are rejected in later epochs, which
 * fences a deposed coordinator.
 */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type Epoch, partitionName, type TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { buildInternalBatch, type InternalFormat, isInvalidRecord } from "../../cluster/internal_batch.ts";
import type { Replica } from "../../cluster/replica.ts";

/** Receives the committed records of an internal log, in order. */
export interface ReplayTarget<R> {
  restore(record: R): void;
  /**
   * Handles a record whose value cannot be decoded. `tombstone` is the record that would delete its key. Returns the
   * consequence, as a sentence for the broker's log.
   */
  restoreInvalid(tombstone: R, timestamp: TimestampMs): string;
}

export interface InternalLogOptions<R> {
  readonly replica: Replica;
  readonly epoch: Epoch;
  readonly format: InternalFormat<R>;
  readonly clock: Clock;
  readonly compression: Compression;
  /** Reports invalid stored records and rejected writes to the operator. */
  readonly onError: (error: SentinelError) => void;
}

export interface InternalAppendOptions {
  /**
   * Set if the state machine has already applied the records and cannot undo them. If the append fails, the log rejects
   * all later appends, which may depend on this one, and the shard reloads the state machine.
   */
  readonly reloadOnFailure?: boolean;
  /** Acknowledges the append only after fsync, whatever the topic's durability. */
  readonly sync?: boolean;
}

interface QueuedAppend {
  readonly batch: RecordBatch;
  readonly options: InternalAppendOptions;
  readonly settle: (acknowledged: Promise<void>) => void;
}

export class InternalLog<R> {
  readonly #options: InternalLogOptions<R>;
  readonly #queue: QueuedAppend[] = [];
  readonly #lateCommits: number | undefined;
  #isDraining = false;
  /** The appends that the replica has accepted and not yet acknowledged or rejected. */
  readonly #inFlight = new Set<Promise<unknown>>();
  readonly #failed = Promise.withResolvers<void>();
  #hasFailed = false;

  constructor(options: InternalLogOptions<R>) {
    this.#options = options;
    this.#lateCommits = options.replica.lateCommits;
  }

  /** Resolves when an append with `reloadOnFailure` fails, before that append's own promise is rejected. */
  get failed(): Promise<void> {
    return this.#failed.promise;
  }

  /** Resolves when every append that has reached the replica has succeeded or failed. */
  async whenSettled(): Promise<void> {
    await Promise.allSettled(this.#inFlight);
  }

  /**
   * Passes every committed record to `target`, in order. An invalid record is logged and affects only its own key. A
   * corrupt batch fails the replay with `storage_error`, because the keys that it changed are unknown.
   *
   * A replay can take seconds, and awaiting a read does not always let timers run. It therefore yields explicitly.
   * Otherwise this node would miss its Raft heartbeats and lose the leadership, and so would each successor.
   */
  async replay(target: ReplayTarget<R>): Promise<void> {
    const { replica, clock } = this.#options;
    if (replica.failure !== null) throw replica.failure;
    let sliceStartMs = clock.monotonicMs();
    const end = replica.highWatermark;
    let next = replica.startOffset;
    while (next < end) {
      const batches = await replica.read(next, LIMITS.segmentReadBytes);
      // Compaction has removed the last records.
      if (batches.length === 0) return;
      for (const batch of batches) {
        // Skip Raft and transaction control batches.
        if (!batch.isControl) await this.#apply(batch, next, target);
        next = batch.endOffset;
        if (clock.monotonicMs() - sliceStartMs < LIMITS.coordinatorReplaySliceMs) continue;
        // Not 0: while such callbacks follow each other, Deno polls its sockets only on every 61st tick.
        await new Promise<void>((resolve) => void clock.after(1, resolve));
        sliceStartMs = clock.monotonicMs();
      }
    }
  }

  /**
   * Appends the records as one batch, in the order of the calls. Resolves when it is as durable as the topic requires.
   * Never throws synchronously, so callers roll back a batch that `buildInternalBatch` rejects like any failed write.
   */
  append(records: readonly R[], options: InternalAppendOptions = {}): Promise<void> {
    const { replica, clock, format, onError } = this.#options;
    let batch: RecordBatch;
    try {
      batch = buildInternalBatch(this.#name, records, format, clock.nowMs());
    } catch (thrown) {
      // Kafka's group responses carry only an error code, so the reason is logged.
      const error = asSentinelError(thrown);
      onError(error);
      return Promise.reject(this.#fail(error, options));
    }
    const capacity = this.#isDraining ? null : replica.waitForCapacity();
    if (!this.#isDraining && capacity === null) return this.#appendNow(batch, options);
    if (this.#queue.length >= LIMITS.internalAppendsQueuedMax) {
      const detail = `The append queue of ${this.#name} is full (${this.#queue.length} appends)`;
      return Promise.reject(this.#fail(new SentinelError("overloaded", detail), options));
    }
    return new Promise((resolve, reject) => {
      this.#queue.push({ batch, options, settle: (acknowledged) => void acknowledged.then(resolve, reject) });
      if (capacity !== null) void this.#drain(capacity);
    });
  }

  get epoch(): Epoch {
    return this.#options.epoch;
  }

  /** See `Replica.confirmLeadership`. */
  confirmLeadership(): Promise<void> | null {
    return this.#options.replica.confirmLeadership?.() ?? null;
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  get #name(): string {
    const { topic, partition } = this.#options.replica;
    return partitionName(topic, partition);
  }

  async #appendNow(batch: RecordBatch, options: InternalAppendOptions): Promise<void> {
    const { replica, epoch } = this.#options;
    // The epoch does not fence a state machine that was replaced within it.
    if (this.#hasFailed || replica.lateCommits !== this.#lateCommits) {
      throw new SentinelError("not_leader", `The coordinator of ${this.#name} was reloaded`);
    }
    let acknowledged: Promise<unknown> | null = null;
    try {
      acknowledged = replica.append([batch], { epoch, sync: options.sync === true }).acknowledged;
      this.#inFlight.add(acknowledged);
      await acknowledged;
    } catch (thrown) {
      throw this.#fail(asSentinelError(thrown), options);
    } finally {
      if (acknowledged !== null) this.#inFlight.delete(acknowledged);
    }
  }

  #fail(error: SentinelError, { reloadOnFailure = false }: InternalAppendOptions): SentinelError {
    if (reloadOnFailure) {
      this.#hasFailed = true;
      this.#failed.resolve();
    }
    return error;
  }

  /** Appends the queued batches one at a time as capacity becomes available, preserving their order. */
  async #drain(firstCapacity: Promise<void>): Promise<void> {
    const { replica } = this.#options;
    this.#isDraining = true;
    let capacity: Promise<void> | null = firstCapacity;
    for (let next = this.#queue[0]; next !== undefined; next = this.#queue[0]) {
      try {
        for (; capacity !== null; capacity = replica.waitForCapacity()) await capacity;
        next.settle(this.#appendNow(next.batch, next.options));
      } catch (thrown) {
        next.settle(Promise.reject(this.#fail(asSentinelError(thrown), next.options)));
      }
      this.#queue.shift();
      if (this.#queue.length > 0) capacity = replica.waitForCapacity();
    }
    this.#isDraining = false;
  }

  async #apply(batch: RecordBatch, from: number, target: ReplayTarget<R>): Promise<void> {
    const { compression, format, onError } = this.#options;
    const records = readRecords(batch, {
      from,
      ...(batch.codec === "none"
        ? {}
        : { plain: await decompressRecords(batch, compression, LIMITS.decompressedBytesMax) }),
    });
    if (isRecordsDecodeError(records)) throw this.#corruptionError(from, records.error);
    for (const stored of records) {
      const record = format.decode(stored);
      if (record === null) continue;
      if (!isInvalidRecord(record)) {
        target.restore(record);
        continue;
      }
      const tombstone = format.decode({ ...stored, value: null });
      const consequence = tombstone === null || isInvalidRecord(tombstone)
        ? "The record is skipped because its key is invalid"
        : target.restoreInvalid(tombstone, stored.timestamp);
      const detail =
        `Invalid record in ${this.#name} at offset ${stored.offset}: ${record.invalidReason}. ${consequence}`;
      onError(new SentinelError("storage_error", detail));
    }
  }

  #corruptionError(offset: number, reason: string): SentinelError {
    return new SentinelError("storage_error", `${this.#name} is corrupt at offset ${offset}: ${reason}`);
  }
}
