/**
 * Committed reads of a local log (`read_committed`, KIP-98). Kafka sends aborted records to the consumer together with a
 * list of aborted transactions. Sentinel removes them here instead, so that every protocol gets the same result.
 *
 * The outcome of a batch usually comes from `TransactionStates`. Below its `knownFrom`, the log is scanned forward to the
 * producer's next marker, and the outcomes found on the way are cached for the batches that the reader reaches next.
 */
import { SentinelError } from "../base/errors.ts";
import type { Offset, ProducerId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { abortMarkerFor, hasTransactionalRecords, isTrimmedGap, markerOutcome } from "../records/transaction_marker.ts";
import type { PartitionLog } from "./partition_log.ts";
import { type TransactionRange, TransactionRanges, type TransactionStates } from "./transaction_states.ts";

/** Accumulates the size of the aborted batches that reads have omitted, so that byte limits can include them. */
export interface OmittedBytes {
  omittedBytes: number;
}

/**
 * Returns the batches that are not aborted, and releases the others. If the last one is aborted, a synthetic abort marker
 * takes its place, so that the consumer advances. An empty batch would not do, because kafkajs stalls on it.
 */
export function omitAborted(
  batches: readonly RecordBatch[],
  isAborted: (batch: RecordBatch) => boolean,
  counter?: OmittedBytes,
): RecordBatch[] {
  const kept: RecordBatch[] = [];
  for (const batch of batches) {
    if (!hasTransactionalRecords(batch) || !isAborted(batch)) kept.push(batch);
    else {
      if (batch === batches.at(-1)) kept.push(abortMarkerFor(batch));
      if (counter !== undefined) counter.omittedBytes += batch.sizeBytes;
      batch.refCount?.release();
    }
  }
  return kept;
}

export interface EndedTransaction extends TransactionRange {
  readonly isAborted: boolean;
}

/** Pairs transactional batches with their markers, for any contiguous part of a log. */
export class TransactionScanner {
  /** The first offset seen of each transaction whose marker has not been seen. */
  readonly open = new Map<ProducerId, Offset>();

  /** Returns the transactions that the batch ends. A marker ends none if no record of its transaction was seen. */
  add(batch: RecordBatch): readonly EndedTransaction[] {
    if (!batch.isTransactional) return NONE;
    const { producerId, baseOffset } = batch;
    if (hasTransactionalRecords(batch) && !this.open.has(producerId)) this.open.set(producerId, baseOffset);
    const outcome = markerOutcome(batch);
    const ended = isTrimmedGap(batch)
      ? [...this.open.keys()]
      : outcome && this.open.has(producerId)
      ? [producerId]
      : [];
    return ended.map((producerId) => {
      const firstOffset = this.open.get(producerId)!;
      this.open.delete(producerId);
      return { producerId, firstOffset, markerOffset: baseOffset, isAborted: outcome !== "commit" };
    });
  }
}

const NONE: readonly EndedTransaction[] = [];

export class CommittedReader {
  readonly #log: PartitionLog;
  readonly #transactions: TransactionStates;
  readonly #scanned = new TransactionRanges<EndedTransaction>();
  #scannedCount = 0;
  #invalidations = 0;

  constructor(log: PartitionLog) {
    this.#log = log;
    this.#transactions = log.producers.transactions;
  }

  /** Call it before markers may be removed from the log. Reads in progress then start again. */
  invalidate(): void {
    this.#invalidations += 1;
    this.#clearCache();
  }

  /** Like `PartitionLog.read`, but stops at the last stable offset and applies `omitAborted`. */
  read(from: Offset, maxBytes: number, counter?: OmittedBytes): RecordBatch[] | Promise<RecordBatch[]> {
    const version = this.#version;
    const read = this.#log.read(from, { maxBytes, upTo: this.#log.lastStableOffset });
    if (Array.isArray(read)) {
      if (!read.some(hasTransactionalRecords)) return read;
      if (from >= this.#transactions.knownFrom) {
        return omitAborted(read, (batch) => this.#transactions.isAborted(batch.producerId, batch.lastOffset), counter);
      }
    }
    return this.#filter(read, from, version, counter).then((kept) => kept ?? this.read(from, maxBytes, counter));
  }

  /** Returns null if the log has changed in a way that may have removed the batches' markers. */
  async #filter(
    read: RecordBatch[] | Promise<RecordBatch[]>,
    from: Offset,
    version: number,
    counter: OmittedBytes | undefined,
  ): Promise<RecordBatch[] | null> {
    const batches = await read;
    if (!batches.some(hasTransactionalRecords)) return batches;
    const isValid = (): boolean => version === this.#version && from >= this.#log.startOffset;
    const aborted = new Set<RecordBatch>();
    for (const batch of batches) {
      if (!hasTransactionalRecords(batch) || !isValid()) continue;
      const isAborted = this.isAborted(batch.producerId, batch.lastOffset);
      if (typeof isAborted === "boolean" ? isAborted : await isAborted) aborted.add(batch);
    }
    if (isValid()) return omitAborted(batches, (batch) => aborted.has(batch), counter);
    for (const { refCount } of batches) refCount?.release();
    return null;
  }

  /**
   * Whether the producer's transactional batch that ends at `lastOffset` is aborted. The batch must be in the log, below
   * the last stable offset. One that has been trimmed counts as aborted, because its marker may be gone too.
   */
  isAborted(producerId: ProducerId, lastOffset: Offset): boolean | Promise<boolean> {
    if (lastOffset < this.#log.startOffset) return true;
    if (lastOffset >= this.#transactions.knownFrom) return this.#isAbortedInMemory(producerId, lastOffset);
    return this.#scanned.find(producerId, lastOffset)?.isAborted ?? this.#scan(producerId, lastOffset);
  }

  async #scan(producerId: ProducerId, offset: Offset): Promise<boolean> {
    const log = this.#log;
    const version = this.#version;
    if (this.#scannedCount >= LIMITS.scannedOutcomesMax) this.#clearCache();
    const scanner = new TransactionScanner();
    scanner.open.set(producerId, offset);
    let found: EndedTransaction | null = null;
    for (let next = offset + 1; found === null;) {
      let batches: RecordBatch[] = [];
      if (next < this.#transactions.knownFrom) {
        try {
          batches = await log.read(next, { maxBytes: LIMITS.outcomeScanBytes, upTo: log.committedOffset });
        } catch (thrown) {
          if (next < log.startOffset) return true;
          throw thrown;
        }
        if (batches.length === 0) throw this.#unknownOutcome(offset);
      } else {
        // The marker is at or above `knownFrom`.
        const isAborted = this.#isAbortedInMemory(producerId, offset);
        found = { producerId, firstOffset: offset, markerOffset: next, isAborted };
      }
      for (const batch of batches) {
        for (const ended of scanner.add(batch)) {
          if (found === null && ended.producerId === producerId) found = ended;
          else if (version === this.#version && this.#scannedCount < 2 * LIMITS.scannedOutcomesMax) this.#cache(ended);
        }
        next = batch.endOffset;
        batch.refCount?.release();
      }
    }
    if (version === this.#version) this.#cache(found);
    return found.isAborted;
  }

  /** Closing the log discards the transaction state, and a failed write can reopen a transaction. */
  #isAbortedInMemory(producerId: ProducerId, offset: Offset): boolean {
    if (this.#log.isClosing || offset >= this.#log.lastStableOffset) throw this.#unknownOutcome(offset);
    return this.#transactions.isAborted(producerId, offset);
  }

  #unknownOutcome(offset: Offset): SentinelError {
    const detail = `The outcome of the transaction at offset ${offset} is unknown, because the log was closed or reset`;
    return this.#log.failure ?? new SentinelError("storage_error", detail);
  }

  get #version(): number {
    return this.#invalidations + this.#transactions.rollbacks;
  }

  #cache(ended: EndedTransaction): void {
    this.#scanned.add(ended);
    this.#scannedCount += 1;
  }

  #clearCache(): void {
    this.#scanned.clear();
    this.#scannedCount = 0;
  }
}
