/**
 * A record of every batch that any leader appended, and of which batches are committed. The checkers compare replicas
 * with it.
 */
import type { Epoch, NodeId, Offset, ProducerId, ReplicaId } from "../../../src/base/ids.ts";
import type { VoterSet } from "../../../src/raft/raft_log.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { votersOf } from "../../../src/storage/voters_batch.ts";
import { Violation } from "../observation.ts";
import type { WatchedReplica } from "./watched_replica.ts";

/** A batch as its leader appended it. Following `before` yields that leader's entire log. */
export interface Entry {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly epoch: Epoch;
  readonly before: Entry | undefined;
  readonly crc: number;
  readonly records: readonly KeyValue[];
  /** Null for a control batch. */
  readonly producerId: ProducerId | null;
  readonly sequence: number;
  readonly voters: VoterSet | null;
}

export interface KeyValue {
  readonly key: string;
  /** Null for a tombstone. */
  readonly value: string | null;
}

export class Ledger {
  readonly isCompacted: boolean;
  /** Indexed by offset. An entry appears once for each offset that it covers. */
  readonly committed: Entry[] = [];
  /** The offset up to which the leader of each epoch committed. */
  readonly committedIn = new Map<Epoch, Offset>();
  /** Every replica that ever existed, in the state of its latest process. */
  readonly replicas = new Map<string, WatchedReplica>();
  /** The highest offset to which a trim was requested. */
  trimRequested: Offset = 0;
  /** Indexed by epoch, then by offset. */
  readonly #entries: Entry[][] = [];
  /** Nodes whose files were corrupted or rebuilt at some time. */
  readonly #lossyNodes = new Set<NodeId>();
  /** The logs that replicas on those nodes had in earlier processes, by replica name. */
  readonly #earlierLogs = new Map<string, PartitionLog[]>();

  constructor(isCompacted: boolean) {
    this.isCompacted = isCompacted;
  }

  at(epoch: Epoch, offset: Offset): Entry | undefined {
    return this.#entries[epoch]?.[offset];
  }

  /**
   * Returns the entry of the record before `offset`, looked up by its epoch in `log`. Trimmed records are known to be
   * committed.
   */
  before(log: PartitionLog, offset: Offset): Entry | undefined {
    if (offset <= log.startOffset) return this.committed[offset - 1];
    return offset > log.endOffset ? undefined : this.at(log.epochAt(offset - 1), offset - 1);
  }

  /** Builds the entry for a batch that a leader is about to append. */
  entryFor(log: PartitionLog, batch: RecordBatch, epoch: Epoch): Entry {
    return {
      baseOffset: log.endOffset,
      endOffset: log.endOffset + batch.recordCount,
      epoch,
      crc: batch.crc,
      before: this.before(log, log.endOffset),
      records: recordsIn(batch),
      producerId: batch.hasProducerId ? batch.producerId : null,
      sequence: batch.baseSequence,
      voters: batch.isControl ? votersOf(batch) : null,
    };
  }

  add(entry: Entry): void {
    const entries = this.#entries[entry.epoch] ??= [];
    for (let offset = entry.baseOffset; offset < entry.endOffset; offset += 1) entries[offset] = entry;
  }

  commit({ log, epoch }: WatchedReplica, offset: Offset): void {
    if (offset > this.committed.length) this.committedIn.set(epoch, offset);
    while (this.committed.length < offset) this.committed.push(this.before(log, this.committed.length + 1)!);
  }

  /** Records that this node may have lost durable records from now on. */
  mayHaveLost(node: NodeId): void {
    this.#lossyNodes.add(node);
  }

  isLossy(node: NodeId): boolean {
    return this.#lossyNodes.has(node);
  }

  restarted({ id, name, log }: WatchedReplica): void {
    if (this.isLossy(id.node)) this.#earlierLogs.set(name, [...this.#earlierLogs.get(name) ?? [], log]);
  }

  /** Returns whether the entry is durable on the replica. */
  isDurableOn(id: ReplicaId, entry: Entry): boolean {
    const log = this.replicas.get(nameOf(id))?.log;
    return log !== undefined && this.#isDurableIn(log, entry);
  }

  /** Like `isDurableOn`, but also true if the entry was durable before the replica's files were corrupted. */
  wasDurableOn(id: ReplicaId, entry: Entry): boolean {
    const earlier = this.#earlierLogs.get(nameOf(id)) ?? [];
    return this.isDurableOn(id, entry) || earlier.some((log) => this.#isDurableIn(log, entry));
  }

  #isDurableIn(log: PartitionLog, entry: Entry): boolean {
    return Math.max(log.durableOffset, log.startOffset) >= entry.endOffset &&
      this.before(log, entry.endOffset) === entry;
  }
}

/** Returns the log that ends with `last`, oldest entry first. */
export function entriesUpTo(last: Entry | undefined): Entry[] {
  const entries: Entry[] = [];
  for (let entry = last; entry !== undefined; entry = entry.before) entries.push(entry);
  return entries.reverse();
}

/**
 * Returns the newest voter set in the log that ends with `last`, as a string, or undefined if the voters never changed.
 */
export function votersUpTo(last: Entry | undefined): string | undefined {
  return entriesUpTo(last).findLast(({ voters }) => voters !== null)?.voters?.map(nameOf).join();
}

export function nameOf({ node, incarnation }: ReplicaId): string {
  return `${node}.${incarnation}`;
}

const decoder = new TextDecoder();

/** Decodes the records of a batch. A control batch has none. */
export function recordsIn(batch: RecordBatch): (KeyValue & { readonly offset: Offset })[] {
  const records = batch.isControl ? [] : readRecords(batch, { from: 0 });
  if (!Array.isArray(records)) {
    throw new Violation("I36", `cannot decode the batch at ${batch.baseOffset}: ${records.error}`);
  }
  return records.map(({ offset, key, value }) => ({
    offset,
    key: decoder.decode(key!),
    value: value === null ? null : decoder.decode(value),
  }));
}
