/**
 * The offsets that open transactions have committed to a group (KIP-447). They take effect when the transaction commits.
 *
 * A transactional id has one record, because its next transaction cannot reach the group before the previous one is
 * complete. As in Kafka, the later write wins, not the later commit: whatever sets a partition's committed offset also
 * removes the partition from the older pending records.
 *
 * Every change applies immediately and cannot be undone, so its records must be written with `appendOrReload`.
 */
import { partitionName } from "../../base/ids.ts";
import { isSameTxn, type TxnOutcome, type TxnRef } from "../../base/transaction.ts";
import { addedWeight } from "./group_offsets.ts";
import type { OffsetToCommit, TopicPartition } from "./types.ts";

export interface PendingOffset extends OffsetToCommit {
  /** Higher for offsets that were written to the group later. */
  readonly order: number;
}

export interface PendingTransaction {
  readonly ref: TxnRef;
  /** One per partition, and never empty. */
  readonly offsets: readonly PendingOffset[];
}

/** A Sentinel-specific record of `__consumer_offsets`. A null value is a tombstone. */
export interface PendingOffsetsRecord {
  readonly type: "pending offsets";
  readonly group: string;
  readonly transactionalId: string;
  readonly value: PendingTransaction | null;
}

/** The records of a change. Its partitions stay unstable until `onDurable` is called. */
export interface PendingChange {
  readonly records: readonly PendingOffsetsRecord[];
  onDurable(): void;
}

export class PendingOffsets {
  readonly #groupId: string;
  readonly #transactions = new Map<string, PendingTransaction>();
  /** By partition name: the number of offsets that are pending, or whose removal is not yet durable. */
  readonly #unstable = new Map<string, number>();
  #nextOrder = 0;
  #weight = 0;
  #bytes = 0;

  constructor(groupId: string) {
    this.#groupId = groupId;
  }

  get isEmpty(): boolean {
    return this.#unstable.size === 0;
  }

  /** What the offsets count against `committedOffsetsMax`. */
  get weight(): number {
    return this.#weight;
  }

  /** An upper bound on the size of all records. */
  get bytes(): number {
    return this.#bytes;
  }

  get transactions(): Iterable<PendingTransaction> {
    return this.#transactions.values();
  }

  has(ref: TxnRef): boolean {
    const pending = this.#transactions.get(ref.transactionalId);
    return pending !== undefined && isSameTxn(pending.ref, ref);
  }

  /** Whether no transaction can still change the partition's committed offset. */
  isStable(partition: TopicPartition): boolean {
    return !this.#unstable.has(nameOf(partition));
  }

  /** Adds offsets to a verified transaction. Replaces a record that the transaction coordinator has forgotten. */
  add(ref: TxnRef, offsets: readonly OffsetToCommit[]): PendingChange {
    const order = this.#nextOrder++;
    const earlier = this.has(ref) ? this.#transactions.get(ref.transactionalId)!.offsets : [];
    const all = [...earlier, ...offsets.map((offset) => ({ ...offset, order }))];
    const latest = [...new Map(all.map((offset) => [nameOf(offset), offset])).values()];
    return this.#change([{ ref, offsets: latest }]);
  }

  /**
   * Ends a transaction, and returns the offsets to commit in the same batch. The change has a record even if the
   * transaction has no offsets here, so that its append proves that this node is still the coordinator.
   */
  complete(ref: TxnRef, outcome: TxnOutcome): PendingChange & { readonly committed: readonly OffsetToCommit[] } {
    const pending = this.#transactions.get(ref.transactionalId) ?? { ref, offsets: [] };
    if (!isSameTxn(pending.ref, ref)) return { ...this.#change([pending]), committed: [] };
    const committed = outcome === "commit" ? pending.offsets : [];
    const orders = new Map(committed.map((offset) => [nameOf(offset), offset.order]));
    const superseded = this.#without((offset) => offset.order < (orders.get(nameOf(offset)) ?? -1));
    return { ...this.#change([...superseded, { ref, offsets: [] }]), committed };
  }

  /** Removes the selected offsets from every transaction. */
  remove(isSelected: (offset: OffsetToCommit) => boolean): PendingChange {
    return this.#change(this.#without(isSelected));
  }

  /** Like `remove`, for partitions whose offsets are being committed or deleted outside a transaction. */
  supersede(partitions: readonly TopicPartition[]): PendingChange {
    const names = new Set(this.isEmpty ? [] : partitions.map(nameOf));
    return this.remove((offset) => names.has(nameOf(offset)));
  }

  restore({ transactionalId, value }: PendingOffsetsRecord): void {
    this.#countUnstable(this.#set(transactionalId, value), -1);
    for (const { order } of value?.offsets ?? []) this.#nextOrder = Math.max(this.#nextOrder, order + 1);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  /** Returns the transactions that have a selected offset, with their other offsets. */
  #without(isSelected: (offset: PendingOffset) => boolean): PendingTransaction[] {
    return [...this.#transactions.values()].flatMap(({ ref, offsets }) =>
      offsets.some(isSelected) ? [{ ref, offsets: offsets.filter((offset) => !isSelected(offset)) }] : []
    );
  }

  /** A transaction without offsets is deleted. */
  #change(transactions: readonly PendingTransaction[]): PendingChange {
    const records = transactions.map((each): PendingOffsetsRecord => ({
      type: "pending offsets",
      group: this.#groupId,
      transactionalId: each.ref.transactionalId,
      value: each.offsets.length === 0 ? null : each,
    }));
    const replaced = records.flatMap(({ transactionalId, value }) => this.#set(transactionalId, value));
    return { records, onDurable: () => this.#countUnstable(replaced, -1) };
  }

  /** Returns the previous offsets, which still count as unstable. */
  #set(transactionalId: string, value: PendingTransaction | null): readonly PendingOffset[] {
    const before = this.#transactions.get(transactionalId) ?? null;
    if (value === null) this.#transactions.delete(transactionalId);
    else this.#transactions.set(transactionalId, value);
    this.#charge(before, -1);
    this.#charge(value, 1);
    this.#countUnstable(value?.offsets ?? [], 1);
    return before?.offsets ?? [];
  }

  #charge(pending: PendingTransaction | null, sign: 1 | -1): void {
    if (pending === null) return;
    this.#weight += sign * pendingWeight(pending.offsets);
    this.#bytes += sign * recordBytesMax(this.#groupId + pending.ref.transactionalId, pending.offsets);
  }

  #countUnstable(offsets: readonly PendingOffset[], sign: 1 | -1): void {
    for (const name of offsets.map(nameOf)) {
      const count = (this.#unstable.get(name) ?? 0) + sign;
      if (count === 0) this.#unstable.delete(name);
      else this.#unstable.set(name, count);
    }
  }
}

/** What pending offsets count against `committedOffsetsMax`. */
export function pendingWeight(offsets: readonly OffsetToCommit[]): number {
  let weight = 0;
  for (const each of offsets) weight += addedWeight(undefined, { ...each, metadata: each.committed.metadata });
  return weight;
}

/**
 * An upper bound on the size of one record per partition, each with `key` in its key. JSON needs up to six bytes per
 * character.
 */
export function recordBytesMax(key: string, partitions: readonly (TopicPartition & Partial<OffsetToCommit>)[]): number {
  let bytes = 0;
  for (const { topic, committed } of partitions) {
    bytes += 384 + topic.length + 6 * (key.length + (committed?.metadata.length ?? 0));
  }
  return bytes;
}

function nameOf({ topic, partition }: TopicPartition): string {
  return partitionName(topic, partition);
}
