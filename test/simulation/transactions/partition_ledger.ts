/** The committed history of one partition. Unlike a log, it is never trimmed or compacted. */
import type { Epoch, Offset, ProducerId } from "../../../src/base/ids.ts";
import type { TxnOutcome } from "../../../src/base/transaction.ts";
import { Violation } from "../observation.ts";

export interface TextRecord {
  readonly offset: Offset;
  readonly key: string | null;
  readonly value: string | null;
}

/** A data batch or a transaction marker. */
export interface LedgerBatch {
  readonly offset: Offset;
  readonly records: readonly TextRecord[];
  /** Null unless the batch is transactional. */
  readonly producer: { readonly producerId: ProducerId; readonly epoch: number } | null;
  readonly marker: TxnOutcome | null;
}

/** A batch with the outcome of its producer's next marker. A non-transactional batch counts as committed. */
export interface LedgerEntry extends LedgerBatch {
  outcome: TxnOutcome | "open";
}

/** The offsets from `from` to `next` as a committed read returned them. */
export interface CommittedRead {
  readonly from: Offset;
  readonly next: Offset;
  readonly records: readonly TextRecord[];
}

export interface ReplicaOffsets {
  readonly isLeader: boolean;
  readonly epoch: Epoch;
  readonly startOffset: Offset;
  readonly lastStableOffset: Offset;
  readonly highWatermark: Offset;
}

export class PartitionLedger {
  readonly name: string;
  entries: LedgerEntry[] = [];
  /** The highest high watermark of any replica. */
  endOffset: Offset = 0;
  /** The highest log start offset of any replica. */
  startOffset: Offset = 0;
  /** The batches of each open transaction. */
  readonly open = new Map<ProducerId, LedgerEntry[]>();
  readonly #isCompacted: boolean;
  #newestLeader = { epoch: -1, lastStableOffset: 0 };

  constructor(name: string, isCompacted = false) {
    this.name = name;
    this.#isCompacted = isCompacted;
  }

  get lastStableOffset(): Offset {
    return Math.min(this.endOffset, ...[...this.open.values()].map(([first]) => first!.offset));
  }

  get committed(): TextRecord[] {
    return this.entries.flatMap(({ outcome, records }) => outcome === "commit" ? records : []);
  }

  /** Adds the next batch, and returns the batches whose outcome it decides. */
  add(batch: LedgerBatch): readonly LedgerEntry[] {
    const { producer, marker } = batch;
    const entry: LedgerEntry = { ...batch, outcome: producer === null ? "commit" : marker ?? "open" };
    this.entries.push(entry);
    this.endOffset = batch.offset + Math.max(1, batch.records.length);
    if (producer === null) return [entry];
    const earlier = this.open.get(producer.producerId) ?? [];
    if (marker === null) {
      this.open.set(producer.producerId, [...earlier, entry]);
      return [];
    }
    this.open.delete(producer.producerId);
    for (const each of earlier) each.outcome = marker;
    return earlier;
  }

  /** Forgets a tail that was never synced, which only `durability=os` allows. */
  truncate(endOffset: Offset): void {
    const kept = this.entries.filter(({ offset }) => offset < endOffset);
    this.entries = [];
    this.open.clear();
    for (const batch of kept) this.add(batch);
    this.endOffset = endOffset;
    this.#newestLeader.lastStableOffset = 0;
  }

  /** Checks the offsets of a replica against the history (I72, I73). */
  checkReplica({ isLeader, epoch, startOffset, lastStableOffset, highWatermark }: ReplicaOffsets): void {
    const expected = this.lastStableOffset;
    this.startOffset = Math.max(this.startOffset, startOffset);
    if (startOffset > expected) {
      throw new Violation("I73", `${this.name} starts at ${startOffset}, above its last stable offset ${expected}`);
    }
    if (isLeader && epoch >= this.#newestLeader.epoch) {
      const before = this.#newestLeader.lastStableOffset;
      if (lastStableOffset < before) {
        const detail = `fell from ${before} to ${lastStableOffset}, with a high watermark of ${highWatermark}`;
        throw new Violation("I73", `${this.name}: the last stable offset ${detail}`);
      }
      this.#newestLeader = { epoch, lastStableOffset };
    }
    // A replica that is catching up may lack aborted batches, which the leader has compacted.
    if (highWatermark === this.endOffset ? lastStableOffset !== expected : lastStableOffset > expected) {
      const detail = `a replica's last stable offset is ${lastStableOffset}, but should be ${expected}`;
      throw new Violation("I72", `${this.name}: ${detail}`);
    }
  }

  /** A committed read returns only committed records below the last stable offset (I24, I33), and all of them (I32). */
  checkRead({ from, next, records }: CommittedRead): void {
    const returned = new Map(records.map((record) => [record.offset, record.value]));
    for (const { outcome, records: stored } of this.entries) {
      for (const { offset, key, value } of stored) {
        if (offset < from || offset >= next) continue;
        if (returned.get(offset) === value) {
          if (outcome !== "commit") throw new Violation("I33", `${this.name}: "${value}" was read, but is ${outcome}`);
          returned.delete(offset);
        } else if (outcome === "commit" && !this.#isSuperseded(offset, key)) {
          throw new Violation("I32", `${this.name}: a read from ${from} to ${next} lacks "${value}" at ${offset}`);
        }
      }
    }
    for (const [offset, value] of returned) throw new Violation("I33", `${this.name} has no "${value}" at ${offset}`);
    if (next > Math.max(from, this.lastStableOffset)) {
      throw new Violation("I24", `${this.name} was read to ${next}, but is stable only to ${this.lastStableOffset}`);
    }
  }

  /** The acknowledged records are in the log, at the offsets that the client was given (I76). */
  checkAcknowledged(first: Offset, values: readonly string[]): void {
    const stored = this.entries.flatMap(({ records }) => records.filter(({ offset }) => offset >= first));
    const at = values.findIndex((value, at) => stored[at]?.offset !== first + at || stored[at].value !== value);
    if (at >= 0) throw new Violation("I76", `${this.name} does not have "${values[at]}" at offset ${first + at}`);
  }

  #isSuperseded(offset: Offset, key: string | null): boolean {
    return this.#isCompacted && this.committed.some((later) => later.offset > offset && later.key === key);
  }
}
