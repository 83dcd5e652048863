/**
 * The transactions of a partition, as a pure state machine that follows the log on every replica. A transactional batch
 * with records opens a transaction for its producer, and the producer's next marker closes it.
 *
 * - **The last stable offset** (LSO, KIP-98) is the first offset of the oldest transaction whose marker is missing or
 *   uncommitted, or the high watermark if there is none. The outcome of every batch below it is final.
 * - **Truncation** removes the transactions that start in the truncated range and reopens those whose marker was in it,
 *   so a closed transaction is kept until `settle` passes its marker.
 * - **Aborted transactions** are kept in memory, up to a limit per partition and per node. There is no `.txnindex`.
 *   Evicting the oldest one advances `knownFrom`, and the outcome of a batch below that offset is found by scanning the
 *   log for its marker (`committed_reader.ts`).
 * - **The state can always be rebuilt from the local log**, because a leader never trims beyond its LSO, and compaction
 *   removes a marker only after the records. The copy in the producer snapshot only saves time.
 */
import { assert } from "../base/assert.ts";
import type { Offset, ProducerId, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { isTrimmedGap, markerOutcome } from "../records/transaction_marker.ts";

/** A transaction that has records in the log and no marker. */
export interface OpenTransaction {
  readonly producerId: ProducerId;
  /** The producer epoch of its first batch. */
  readonly epoch: number;
  readonly firstOffset: Offset;
  /** The max timestamp of its first batch. */
  readonly timestamp: TimestampMs;
}

/** The producer's transactional batches in `[firstOffset, markerOffset)` belong to one transaction. */
export interface TransactionRange {
  readonly producerId: ProducerId;
  readonly firstOffset: Offset;
  readonly markerOffset: Offset;
}

/** The state as of some log end offset. */
export interface TransactionSnapshot {
  /** Ordered by first offset. */
  readonly open: readonly OpenTransaction[];
  /** Ordered by marker offset. */
  readonly aborted: readonly TransactionRange[];
  readonly knownFrom: Offset;
  /** See `TransactionStates.nonTransactionalEnd`. 0 if no transaction is open. */
  readonly nonTransactionalEnd: Offset;
}

export const NO_TRANSACTIONS: TransactionSnapshot = { open: [], aborted: [], knownFrom: 0, nonTransactionalEnd: 0 };

export function isEmptySnapshot({ open, aborted, knownFrom }: TransactionSnapshot): boolean {
  return open.length === 0 && aborted.length === 0 && knownFrom === 0;
}

/** Counts the aborted transactions that all partitions of a node keep in memory. */
export class AbortedBudget {
  used = 0;
  readonly partitionMax: number;
  readonly nodeMax: number;

  constructor(partitionMax: number = LIMITS.partitionAbortedMax, nodeMax: number = LIMITS.brokerAbortedMax) {
    this.partitionMax = partitionMax;
    this.nodeMax = nodeMax;
  }
}

/** The marker offset of an open transaction. */
const NO_MARKER: Offset = Infinity;

interface Entry extends OpenTransaction {
  markerOffset: Offset;
  isAborted: boolean;
}

export class TransactionStates {
  readonly #budget: AbortedBudget;
  readonly #open = new Map<ProducerId, Entry>();
  /** Open transactions and those whose marker can still be truncated, ordered by first offset. */
  readonly #unsettled = new Set<Entry>();
  /** The closed ones among them, ordered by marker offset. */
  readonly #closed: Entry[] = [];
  /** Settled aborted transactions, ordered by marker offset. */
  readonly #aborted = new Set<TransactionRange>();
  /** The aborted transactions in `#aborted` and `#closed`. */
  readonly #abortedByProducer = new TransactionRanges<TransactionRange>();
  /**
   * The end offsets of non-transactional data batches that were appended behind an unsettled transaction, ascending. Of
   * the settled ones, only the last is kept.
   */
  readonly #nonTransactionalEnds: Offset[] = [];
  #knownFrom: Offset = 0;
  #rollbacks = 0;

  constructor(budget: AbortedBudget) {
    this.#budget = budget;
  }

  /** Every aborted transaction whose marker is at or above this offset is in memory. Never above the settled offset. */
  get knownFrom(): Offset {
    return this.#knownFrom;
  }

  /** Increases whenever state is undone or discarded. Batches that were read before that must not be looked up. */
  get rollbacks(): number {
    return this.#rollbacks;
  }

  // -- Following the log ----------------------------------------------------------------------------------------------

  /** Records an appended batch. `rollBackTo` can undo this until `settle` passes the batch. */
  append(batch: RecordBatch): void {
    if (!batch.isTransactional) {
      if (this.#unsettled.size > 0 && batch.hasVisibleRecords) this.#nonTransactionalEnds.push(batch.endOffset);
    } else if (batch.isControl) {
      const entry = this.#open.get(batch.producerId);
      if (entry !== undefined) this.#close(entry, batch.baseOffset, markerOutcome(batch) === "abort");
    } else if (isTrimmedGap(batch)) {
      for (const entry of this.#open.values()) this.#close(entry, batch.baseOffset, true);
    } else if (batch.recordCount > 0 && !this.#open.has(batch.producerId)) {
      const { producerId, producerEpoch: epoch, baseOffset: firstOffset, maxTimestamp: timestamp } = batch;
      this.#begin({ producerId, epoch, firstOffset, timestamp });
    }
  }

  /** Records a batch that can no longer be truncated. */
  replay(batch: RecordBatch): void {
    this.append(batch);
    this.settle(batch.endOffset);
  }

  /** Discards the rollback state below `offset`. */
  settle(offset: Offset): void {
    if (this.#unsettled.size === 0) return;
    let count = 0;
    for (; count < this.#closed.length && this.#closed[count]!.markerOffset < offset; count += 1) {
      const entry = this.#closed[count]!;
      this.#unsettled.delete(entry);
      if (entry.isAborted) this.#retain(entry);
    }
    if (count > 0) this.#closed.splice(0, count);
    const ends = this.#nonTransactionalEnds;
    let superseded = 0;
    while (superseded + 1 < ends.length && ends[superseded + 1]! <= offset) superseded += 1;
    if (superseded > 0) ends.splice(0, superseded);
    if (this.#unsettled.size === 0) ends.length = 0;
  }

  /** Undoes the appends at or above `endOffset`. */
  rollBackTo(endOffset: Offset): void {
    this.#rollbacks += 1;
    for (const entry of this.#unsettled) {
      if (entry.firstOffset < endOffset) continue;
      this.#unsettled.delete(entry);
      if (entry.markerOffset === NO_MARKER) this.#open.delete(entry.producerId);
    }
    while (this.#closed.length > 0 && this.#closed.at(-1)!.markerOffset >= endOffset) {
      const entry = this.#closed.pop()!;
      if (entry.isAborted) this.#abortedByProducer.remove(entry);
      entry.markerOffset = NO_MARKER;
      entry.isAborted = false;
      if (entry.firstOffset < endOffset) this.#open.set(entry.producerId, entry);
    }
    while ((this.#nonTransactionalEnds.at(-1) ?? 0) > endOffset) this.#nonTransactionalEnds.pop();
  }

  /** Frees the aborted transactions that end below the log start offset. */
  trimBefore(startOffset: Offset): void {
    for (const oldest of this.#aborted) {
      if (oldest.markerOffset > startOffset) break;
      this.#evict(oldest);
    }
  }

  // -- Snapshots ------------------------------------------------------------------------------------------------------

  /** Returns the state as of log end offset `offset`, which must not be below the settled offset. */
  snapshotAt(offset: Offset): TransactionSnapshot {
    assert(this.#knownFrom <= offset, () => `snapshot offset ${offset} is below the settled offset ${this.#knownFrom}`);
    const open = [...this.#unsettled].filter((entry) => entry.firstOffset < offset && entry.markerOffset >= offset);
    const closed = this.#closed.filter((entry) => entry.isAborted && entry.markerOffset < offset);
    return {
      open: open.map(({ producerId, epoch, firstOffset, timestamp }) => ({
        producerId,
        epoch,
        firstOffset,
        timestamp,
      })),
      aborted: [...this.#aborted, ...closed].map(({ producerId, firstOffset, markerOffset }) => (
        { producerId, firstOffset, markerOffset }
      )),
      knownFrom: this.#knownFrom,
      nonTransactionalEnd: open.length === 0 ? 0 : this.nonTransactionalEnd(offset),
    };
  }

  /** Replaces all state. */
  restore({ open, aborted, knownFrom, nonTransactionalEnd }: TransactionSnapshot): void {
    this.#rollbacks += 1;
    this.#budget.used -= this.#aborted.size;
    for (const each of [this.#open, this.#unsettled, this.#aborted, this.#abortedByProducer]) each.clear();
    this.#closed.length = this.#nonTransactionalEnds.length = 0;
    this.#knownFrom = knownFrom;
    for (const transaction of open) this.#begin(transaction);
    for (const range of aborted) {
      this.#abortedByProducer.add(range);
      this.#retain(range);
    }
    if (nonTransactionalEnd > 0) this.#nonTransactionalEnds.push(nonTransactionalEnd);
  }

  // -- Queries --------------------------------------------------------------------------------------------------------

  /** `highWatermark` must not be below the settled offset. */
  lastStableOffset(highWatermark: Offset): Offset {
    if (this.#unsettled.size === 0) return highWatermark;
    for (const { firstOffset, markerOffset } of this.#unsettled) {
      if (markerOffset >= highWatermark) return Math.min(firstOffset, highWatermark);
    }
    return highWatermark;
  }

  /**
   * The end of the last non-transactional data batch between the LSO and `highWatermark`. If there is none, the result
   * is at most the LSO.
   */
  nonTransactionalEnd(highWatermark: Offset): Offset {
    return this.#nonTransactionalEnds.findLast((end) => end <= highWatermark) ?? 0;
  }

  /** Considers all appended batches, including uncommitted ones. */
  openOf(producerId: ProducerId): OpenTransaction | null {
    return this.#open.get(producerId) ?? null;
  }

  /** Oldest first. Considers all appended batches, including uncommitted ones. */
  allOpen(): OpenTransaction[] {
    return [...this.#unsettled].filter(({ markerOffset }) => markerOffset === NO_MARKER);
  }

  /**
   * Whether the producer's transactional batch at `offset`, which must be below the LSO, is aborted. `false` is reliable
   * only if the transaction's marker is at or above `knownFrom`.
   */
  isAborted(producerId: ProducerId, offset: Offset): boolean {
    return this.#abortedByProducer.find(producerId, offset) !== null;
  }

  // -- Internals ------------------------------------------------------------------------------------------------------

  #begin({ producerId, epoch, firstOffset, timestamp }: OpenTransaction): void {
    const entry = { producerId, epoch, firstOffset, timestamp, markerOffset: NO_MARKER, isAborted: false };
    this.#open.set(producerId, entry);
    this.#unsettled.add(entry);
  }

  #close(entry: Entry, markerOffset: Offset, isAborted: boolean): void {
    entry.markerOffset = markerOffset;
    entry.isAborted = isAborted;
    this.#open.delete(entry.producerId);
    this.#closed.push(entry);
    if (isAborted) this.#abortedByProducer.add(entry);
  }

  /** A partition can always keep a few, so that idle partitions that hold the node's budget do not slow its tail reads. */
  #retain(range: TransactionRange): void {
    const budget = this.#budget;
    this.#aborted.add(range);
    budget.used += 1;
    for (const oldest of this.#aborted) {
      const { size } = this.#aborted;
      if (size <= budget.partitionMax && (budget.used <= budget.nodeMax || size <= LIMITS.partitionAbortedMin)) break;
      this.#evict(oldest);
    }
  }

  #evict(oldest: TransactionRange): void {
    this.#aborted.delete(oldest);
    this.#abortedByProducer.remove(oldest);
    this.#budget.used -= 1;
    this.#knownFrom = oldest.markerOffset + 1;
  }
}

/** Finds the transaction of a batch. If ranges of one producer overlap, a lookup can miss one of them. */
export class TransactionRanges<Range extends TransactionRange> {
  /** Ordered by marker offset. */
  readonly #byProducer = new Map<ProducerId, Range[]>();

  /** Replaces a range of the same producer that has the same marker offset. */
  add(range: Range): void {
    const ranges = this.#byProducer.get(range.producerId);
    if (ranges === undefined) return void this.#byProducer.set(range.producerId, [range]);
    const at = firstEndingAbove(ranges, range.markerOffset - 1);
    ranges.splice(at, ranges[at]?.markerOffset === range.markerOffset ? 1 : 0, range);
  }

  remove(range: Range): void {
    const ranges = this.#byProducer.get(range.producerId)!;
    const [removed] = ranges.splice(firstEndingAbove(ranges, range.markerOffset - 1), 1);
    assert(removed === range, () => `the transaction that ends at offset ${range.markerOffset} is not indexed`);
    if (ranges.length === 0) this.#byProducer.delete(range.producerId);
  }

  find(producerId: ProducerId, offset: Offset): Range | null {
    const ranges = this.#byProducer.get(producerId);
    const range = ranges?.[firstEndingAbove(ranges, offset)];
    return range !== undefined && range.firstOffset <= offset ? range : null;
  }

  clear(): void {
    this.#byProducer.clear();
  }
}

function firstEndingAbove(ranges: readonly TransactionRange[], offset: Offset): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (ranges[middle]!.markerOffset > offset) high = middle;
    else low = middle + 1;
  }
  return low;
}
