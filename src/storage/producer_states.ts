/**
 * The state of a partition's idempotent producers (Kafka's ProducerStateManager): the epoch and the last batches of
 * each producer id. This is a pure state machine that follows the log. It records every appended batch, rolls back
 * truncated ones, and is restored at startup from a snapshot and the batches above it. The caller supplies monotonic
 * time.
 *
 * - A batch is checked against all appended batches, not only durable ones, because a producer can have five in flight.
 *   A duplicate can therefore refer to a batch that is not durable yet. It is acknowledged when the original is, and
 *   fails if the original is rolled back.
 * - As in Kafka, producer snapshots are stored next to the segments. One is written, once the log below it is durable,
 *   at each roll, at a clean shutdown, and every 128 MiB, which limits how much crash recovery reads. Kafka stores only
 *   a producer's last batch, so after a restart it rejects a retry of an earlier batch with
 *   OUT_OF_ORDER_SEQUENCE_NUMBER. Sentinel stores all five.
 * - A producer expires after 24 idle hours on the monotonic clock, counted again from each startup. Clock jumps, old
 *   record timestamps, trims and retention therefore never turn a retry into a new batch. At the producer limit, a new
 *   producer is rejected unless one that has been idle for an hour can be evicted. Each owner has a fair share of
 *   the limits. Only the leader that admitted a producer knows its owner, and only until it restarts.
 * - Compaction must retain the last batch of each active producer (`lastOffsets`), or a replay without a snapshot would
 *   lose its sequence number. As in Kafka, an empty batch is enough.
 * - The state also has the range of offsets in which batches have deduplication ids, so that an index of those ids can
 *   be rebuilt without reading other logs. A snapshot stores it as the two batches of a producer id that is never
 *   allocated, which leaves the format unchanged.
 * - `transactions` follows the same batches. It does not depend on a producer's entry, which can expire or be evicted,
 *   and a marker does not change that entry.
 */
import type { ErrorCode } from "../base/errors.ts";
import { FairShare, type Owner } from "../base/fair_share.ts";
import type { Offset, ProducerId, TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { hasDedupId } from "../records/dedup_header.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { AbortedBudget, NO_TRANSACTIONS, type TransactionSnapshot, TransactionStates } from "./transaction_states.ts";

/** Sequence numbers wrap to 0 after this value. */
export const SEQUENCE_MAX = 2_147_483_647;
/** The producer epoch is an int16 in the batch header. */
export const PRODUCER_EPOCH_MAX = 32_767;

/** A batch that a producer has written. */
export interface ProducerBatch {
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly baseOffset: Offset;
  readonly lastOffset: Offset;
  /** The batch's max timestamp. */
  readonly timestamp: TimestampMs;
}

/** The state of one producer. Immutable: each new batch creates a new object. */
export interface ProducerState {
  readonly producerId: ProducerId;
  readonly epoch: number;
  /** The last 1 to `producerBatchesMax` batches of this epoch, oldest first. */
  readonly batches: readonly ProducerBatch[];
}

/** The contents of a producer snapshot. */
export interface ProducerSnapshot {
  readonly states: readonly ProducerState[];
  readonly transactions: TransactionSnapshot;
}

/** A batch with its producer. */
export interface KnownBatch extends ProducerBatch {
  readonly producerId: ProducerId;
  readonly epoch: number;
}

/** The result of a sequence check. */
export type ProducerVerdict =
  | { readonly kind: "append" }
  /** The batch is already in the log. */
  | { readonly kind: "duplicate"; readonly original: ProducerBatch }
  | { readonly kind: "rejected"; readonly code: ErrorCode; readonly detail: string };

interface TrackedProducer {
  readonly state: ProducerState;
  /** The monotonic time of the producer's last write, or of the restore. */
  readonly seenMs: number;
  readonly owner: Owner;
}

/** An append that can still be rolled back. */
interface Undo {
  readonly baseOffset: Offset;
  readonly producerId: ProducerId;
  readonly previous: TrackedProducer | undefined;
}

/** The offsets in [start, end). */
export interface OffsetRange {
  readonly start: Offset;
  readonly end: Offset;
}

const DEDUP_RANGE_PRODUCER: ProducerId = 2n ** 63n - 1n;

const APPEND: ProducerVerdict = { kind: "append" };

export class ProducerStates {
  readonly transactions: TransactionStates;
  /** Ordered by last activity, least recent first. */
  readonly #known = new Map<ProducerId, TrackedProducer>();
  /** In offset order. Bounded by the limits of the log's queue. */
  readonly #undo: Undo[] = [];
  readonly #budget: ProducerBudget;
  readonly #share: FairShare;
  /** The new producer that `check` accepted last, whose batch is appended next. */
  #admitted: { readonly producerId: ProducerId; readonly owner: Owner } | null = null;
  /** Covers every batch with a deduplication id, and possibly more. Null if the log has never had one. */
  dedupRange: OffsetRange | null = null;

  constructor(budget: ProducerBudget, producersMax: number = LIMITS.partitionProducersMax) {
    this.#budget = budget;
    this.transactions = new TransactionStates(budget.aborted);
    this.#share = new FairShare(producersMax, "producers of this partition");
  }

  get size(): number {
    return this.#known.size;
  }

  /** Checks the epoch and sequence of a batch that has a producer id, before it is assigned an offset. */
  check(batch: RecordBatch, nowMs: number, owner: Owner = null): ProducerVerdict {
    const { producerId, producerEpoch: epoch, baseSequence: firstSequence } = batch;
    if (producerId === DEDUP_RANGE_PRODUCER) return rejected("invalid_record", `Producer id ${producerId} is reserved`);
    const known = this.get(producerId, nowMs);
    if (known === null) return this.#admit(producerId, owner, nowMs);
    const producer = `Producer ${producerId} with epoch ${epoch}`;
    const last = known.batches.at(-1)!;
    if (epoch === known.epoch) {
      const lastSequence = sequenceAfter(firstSequence, batch.lastOffsetDelta);
      const original = known.batches.find((each) =>
        each.firstSequence === firstSequence && each.lastSequence === lastSequence
      );
      if (original !== undefined) return { kind: "duplicate", original };
      const expected = sequenceAfter(last.lastSequence, 1);
      if (firstSequence === expected) return APPEND;
      return rejected("out_of_order_sequence", `${producer} sent sequence ${firstSequence}, expected ${expected}`);
    }
    if (epoch < known.epoch) {
      return rejected("invalid_producer_epoch", `${producer} is fenced: the current epoch is ${known.epoch}`);
    }
    if (firstSequence === 0) return APPEND;
    return rejected(
      "out_of_order_sequence",
      `${producer} started a new epoch with sequence ${firstSequence}, expected 0`,
    );
  }

  /**
   * Records an appended batch, if it has a sequence number. `rollBackTo` can undo this until `settle` passes the batch.
   */
  append(batch: RecordBatch, nowMs: number): void {
    this.transactions.append(batch);
    if (!isSequenced(batch)) return this.#extendDedupRange(batch);
    const { producerId, baseOffset } = batch;
    this.#undo.push({ baseOffset, producerId, previous: this.#known.get(producerId) });
    this.#record(batch, nowMs);
  }

  /** Discards the rollback state below `offset`. */
  settle(offset: Offset): void {
    this.transactions.settle(offset);
    let count = 0;
    while (count < this.#undo.length && this.#undo[count]!.baseOffset < offset) count += 1;
    if (count > 0) this.#undo.splice(0, count);
  }

  /** Undoes the appends at or above `endOffset`, so that their sequence numbers are accepted again. */
  rollBackTo(endOffset: Offset): void {
    this.transactions.rollBackTo(endOffset);
    this.dedupRange = rangeBelow(this.dedupRange, endOffset);
    while (this.#undo.length > 0 && this.#undo.at(-1)!.baseOffset >= endOffset) {
      const { producerId, previous } = this.#undo.pop()!;
      this.#remove(producerId);
      if (previous !== undefined) this.#put(producerId, previous);
    }
  }

  /** Returns the producer state as of log end offset `offset`, which must not be below the settled offset. */
  statesAt(offset: Offset): ProducerState[] {
    const undone = new Map<ProducerId, TrackedProducer | undefined>();
    for (let at = this.#undo.length - 1; at >= 0 && this.#undo[at]!.baseOffset >= offset; at -= 1) {
      undone.set(this.#undo[at]!.producerId, this.#undo[at]!.previous);
    }
    const states: ProducerState[] = [];
    for (const [producerId, known] of this.#known) {
      const previous = undone.has(producerId) ? undone.get(producerId) : known;
      undone.delete(producerId);
      if (previous !== undefined) states.push(previous.state);
    }
    const dedupRange = rangeBelow(this.dedupRange, offset);
    if (dedupRange !== null) states.push(rangeAsProducer(dedupRange));
    return states;
  }

  /** Like `statesAt`, with the transactions. */
  snapshotAt(offset: Offset): ProducerSnapshot {
    return { states: this.statesAt(offset), transactions: this.transactions.snapshotAt(offset) };
  }

  /** Returns the current producer state, restricted to the batches below `offset`. */
  statesBelow(offset: Offset): ProducerState[] {
    return [...this.#known.values()].flatMap(({ state }) => {
      const batches = state.batches.filter(({ lastOffset }) => lastOffset < offset);
      return batches.length === 0 ? [] : [{ ...state, batches }];
    });
  }

  /** Returns all tracked batches in `[from, to)`, in offset order. */
  batchesWithin(from: Offset, to: Offset): KnownBatch[] {
    const found = [...this.#known.values()].flatMap(({ state: { producerId, epoch, batches } }) =>
      batches.filter(({ baseOffset, lastOffset }) => baseOffset >= from && lastOffset < to)
        .map((batch) => ({ ...batch, producerId, epoch }))
    );
    return found.sort((one, other) => one.baseOffset - other.baseOffset);
  }

  // -- Restoring ----------------------------------------------------------------------------------------------------

  /** Replaces all state with a snapshot's producers and restarts their expiration timers. */
  restore(states: readonly ProducerState[], nowMs: number, transactions = NO_TRANSACTIONS): void {
    this.clear();
    this.transactions.restore(transactions);
    for (const state of states) {
      if (state.producerId !== DEDUP_RANGE_PRODUCER) this.#putBounded(state, nowMs);
      else this.dedupRange = { start: state.batches[0]!.baseOffset, end: state.batches.at(-1)!.lastOffset + 1 };
    }
  }

  /** Records a batch above the snapshot during recovery. The batch was checked when it was appended. */
  replay(batch: RecordBatch, nowMs: number): void {
    this.transactions.replay(batch);
    if (isSequenced(batch)) this.#record(batch, nowMs);
    else this.#extendDedupRange(batch);
  }

  clear(): void {
    this.transactions.restore(NO_TRANSACTIONS);
    for (const producerId of this.#known.keys()) this.#remove(producerId);
    this.#undo.length = 0;
    this.dedupRange = null;
  }

  // -- Queries ------------------------------------------------------------------------------------------------------

  /** Returns null if the producer is unknown or has expired. */
  get(producerId: ProducerId, nowMs: number): ProducerState | null {
    const known = this.#known.get(producerId);
    return known === undefined || isExpired(known, nowMs) ? null : known.state;
  }

  /** Returns all producers that have not expired. */
  active(nowMs: number): ProducerState[] {
    return [...this.#known.values()].filter((known) => !isExpired(known, nowMs)).map(({ state }) => state);
  }

  /** Returns the last offset of each active producer. Compaction must retain at least the header of those batches. */
  lastOffsets(nowMs: number): Map<ProducerId, Offset> {
    return new Map(this.active(nowMs).map((state) => [state.producerId, state.batches.at(-1)!.lastOffset]));
  }

  /** Removes the expired producers. */
  expire(nowMs: number): void {
    for (const [producerId, known] of this.#known) {
      if (!isExpired(known, nowMs)) break;
      this.#remove(producerId);
    }
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #extendDedupRange(batch: RecordBatch): void {
    if (hasDedupId(batch)) {
      this.dedupRange = { start: this.dedupRange?.start ?? batch.baseOffset, end: batch.endOffset };
    }
  }

  #record(batch: RecordBatch, nowMs: number): void {
    const { producerId, producerEpoch: epoch, baseSequence: firstSequence, baseOffset, lastOffset } = batch;
    // An older version can copy the snapshot's entry into an empty batch.
    if (producerId === DEDUP_RANGE_PRODUCER) return;
    const known = this.#known.get(producerId);
    const kept = known !== undefined && known.state.epoch === epoch ? known.state.batches : [];
    const added: ProducerBatch = {
      firstSequence,
      lastSequence: sequenceAfter(firstSequence, batch.lastOffsetDelta),
      baseOffset,
      lastOffset,
      timestamp: batch.maxTimestamp,
    };
    const batches = [...kept.slice(-(LIMITS.producerBatchesMax - 1)), added];
    this.#putBounded({ producerId, epoch, batches }, nowMs);
  }

  /** A log can contain more producers than the limit allows. The least recently active ones are evicted. */
  #putBounded(state: ProducerState, nowMs: number): void {
    const { producerId } = state;
    const known = this.#known.get(producerId);
    if (known !== undefined) {
      this.#known.delete(producerId);
      this.#known.set(producerId, { state, seenMs: nowMs, owner: known.owner });
      return;
    }
    for (const oldest of this.#known.keys()) {
      if (this.#known.size < this.#share.capacity) break;
      this.#remove(oldest);
    }
    const owner = this.#admitted?.producerId === producerId ? this.#admitted.owner : null;
    this.#put(producerId, { state, seenMs: nowMs, owner });
  }

  /** Accepts a new producer if it fits. If necessary, evicts producers that have been idle for longer than any client retries. */
  #admit(producerId: ProducerId, owner: Owner, nowMs: number): ProducerVerdict {
    this.expire(nowMs);
    const fullShare = () => [this.#share, this.#budget].find((share) => share.available(owner) === 0);
    for (const [oldest, { seenMs }] of this.#known) {
      if (nowMs - seenMs < LIMITS.producerIdleMsMin || fullShare() === undefined) break;
      this.#remove(oldest);
    }
    const error = fullShare()?.error(owner, "Reuse producers, or retry later");
    if (error !== undefined) return rejected(error.code, `Producer limit reached. ${error.message}`);
    this.#admitted = { producerId, owner };
    return APPEND;
  }

  #put(producerId: ProducerId, known: TrackedProducer): void {
    this.#known.set(producerId, known);
    this.#share.add(known.owner);
    this.#budget.add(known.owner);
  }

  #remove(producerId: ProducerId): void {
    const known = this.#known.get(producerId);
    if (known === undefined) return;
    this.#known.delete(producerId);
    this.#share.release(known.owner);
    this.#budget.release(known.owner);
  }
}

/** Returns the sequence number `count` records after `sequence`, wrapping to 0 after 2^31 - 1. */
export function sequenceAfter(sequence: number, count: number): number {
  return (sequence + count) % (SEQUENCE_MAX + 1);
}

function rangeBelow(range: OffsetRange | null, offset: Offset): OffsetRange | null {
  if (range === null || range.start >= offset) return null;
  return range.end <= offset ? range : { start: range.start, end: offset };
}

function rangeAsProducer({ start, end }: OffsetRange): ProducerState {
  const batches = [...new Set([start, end - 1])].map((offset) => (
    { firstSequence: 0, lastSequence: 0, baseOffset: offset, lastOffset: offset, timestamp: -1 }
  ));
  return { producerId: DEDUP_RANGE_PRODUCER, epoch: 0, batches };
}

/** Control batches have a producer id and no sequence. */
function isSequenced(batch: RecordBatch): boolean {
  return batch.hasProducerId && batch.baseSequence >= 0;
}

function isExpired({ seenMs }: TrackedProducer, nowMs: number): boolean {
  return nowMs - seenMs >= LIMITS.producerIdExpirationMs;
}

function rejected(code: ErrorCode, detail: string): ProducerVerdict {
  return { kind: "rejected", code, detail };
}

/** Counts the producers that are tracked across all partitions of a broker. */
export class ProducerBudget extends FairShare {
  readonly aborted: AbortedBudget;

  constructor(aborted = new AbortedBudget()) {
    super(LIMITS.brokerProducersMax, "idempotent producers");
    this.aborted = aborted;
  }
}
