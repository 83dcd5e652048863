/** All that leaders have ever appended, and what of it is committed: what the checkers hold each replica against. */
import type { Epoch, NodeId, Offset, ProducerId, ReplicaId } from "../../../src/base/ids.ts";
import type { VoterSet } from "../../../src/raft/raft_log.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { votersOf } from "../../../src/storage/voters_batch.ts";
import { Violation } from "../observation.ts";
import type { WatchedReplica } from "./watched_replica.ts";

/** A batch as its leader appended it. With those before it, it is that leader's whole log. */
export interface Entry {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly epoch: Epoch;
  readonly before: Entry | undefined;
  readonly crc: number;
  readonly records: readonly KeyValue[];
  /** Null: a control batch. */
  readonly producerId: ProducerId | null;
  readonly sequence: number;
  readonly voters: VoterSet | null;
}

export interface KeyValue {
  readonly key: string;
  /** Null: a tombstone. */
  readonly value: string | null;
}

export class Ledger {
  readonly isCompacted: boolean;
  /** By offset: an entry stands at each of its offsets. */
  readonly committed: Entry[] = [];
  /** How far the log was committed by the leader of each epoch. */
  readonly committedIn = new Map<Epoch, Offset>();
  /** Each replica that there ever was, as its newest process has or had it. */
  readonly replicas = new Map<string, WatchedReplica>();
  /** Up to where a trim was asked for. */
  trimAsked: Offset = 0;
  /** By epoch and offset. */
  readonly #entries: Entry[][] = [];
  /** Nodes whose files were corrupted or rebuilt at some time. */
  readonly #lossyNodes = new Set<NodeId>();
  /** The logs that their replicas had in earlier processes, by replica name. */
  readonly #earlierLogs = new Map<string, PartitionLog[]>();

  constructor(isCompacted: boolean) {
    this.isCompacted = isCompacted;
  }

  at(epoch: Epoch, offset: Offset): Entry | undefined {
    return this.#entries[epoch]?.[offset];
  }

  /** The entry of the record before `offset`, by the epoch that this log has for it. What it has trimmed was committed. */
  before(log: PartitionLog, offset: Offset): Entry | undefined {
    if (offset <= log.startOffset) return this.committed[offset - 1];
    return offset > log.endOffset ? undefined : this.at(log.epochAt(offset - 1), offset - 1);
  }

  /** Of a batch that a leader is about to append. */
  entryFor(log: PartitionLog, batch: RecordBatch, epoch: Epoch): Entry {
    return {
      ...{ baseOffset: log.endOffset, endOffset: log.endOffset + batch.recordCount, epoch, crc: batch.crc },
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

  /** From now on this node may have lost records that were durable. */
  mayHaveLost(node: NodeId): void {
    this.#lossyNodes.add(node);
  }

  isLossy(node: NodeId): boolean {
    return this.#lossyNodes.has(node);
  }

  restarted({ id, name, log }: WatchedReplica): void {
    if (this.isLossy(id.node)) this.#earlierLogs.set(name, [...this.#earlierLogs.get(name) ?? [], log]);
  }

  /** Whether a replica has this entry durably. */
  isDurableOn(id: ReplicaId, entry: Entry): boolean {
    const log = this.replicas.get(nameOf(id))?.log;
    return log !== undefined && this.#isDurableIn(log, entry);
  }

  /** The same, or it had the entry durably before its files were corrupted. */
  wasDurableOn(id: ReplicaId, entry: Entry): boolean {
    const earlier = this.#earlierLogs.get(nameOf(id)) ?? [];
    return this.isDurableOn(id, entry) || earlier.some((log) => this.#isDurableIn(log, entry));
  }

  #isDurableIn(log: PartitionLog, entry: Entry): boolean {
    return Math.max(log.durableOffset, log.startOffset) >= entry.endOffset &&
      this.before(log, entry.endOffset) === entry;
  }
}

/** The log that ends with this entry, oldest first. */
export function entriesUpTo(last: Entry | undefined): Entry[] {
  const entries: Entry[] = [];
  for (let entry = last; entry !== undefined; entry = entry.before) entries.push(entry);
  return entries.reverse();
}

/** The newest voters in the log that ends with this entry, as text; undefined: they have never changed. */
export function votersUpTo(last: Entry | undefined): string | undefined {
  return entriesUpTo(last).findLast(({ voters }) => voters !== null)?.voters?.map(nameOf).join();
}

export function nameOf({ node, incarnation }: ReplicaId): string {
  return `${node}.${incarnation}`;
}

const decoder = new TextDecoder();

/** None of a control batch. */
export function recordsIn(batch: RecordBatch): (KeyValue & { readonly offset: Offset })[] {
  const records = batch.isControl ? [] : readRecords(batch, { from: 0 });
  if (!Array.isArray(records)) throw new Violation("I36", `the batch at ${batch.baseOffset}: ${records.error}`);
  return records.map(({ offset, key, value }) => ({
    offset,
    key: decoder.decode(key!),
    value: value === null ? null : decoder.decode(value),
  }));
}
