/**
 * Derives the ids of a request's records and chooses their partitions. Ids are stored per partition, so a retry must
 * reach the same partitions: the choice depends only on the request and the partition count.
 */
import { SentinelError } from "../../base/errors.ts";
import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Sha256 } from "../../platform/sha256.ts";
import { DEDUP_ID_BYTES, DEDUP_RECORDS_MAX } from "../../records/dedup_header.ts";
import type { RecordInput } from "../../records/record.ts";
import type { PartitionRecords } from "../produce/batching.ts";
import { fnv1aPartition, murmur2Partition, type PartitionerName } from "../produce/partitioner.ts";
import type { IdempotentOptions, ProducerRecord } from "../types.ts";
import type { DedupId, DedupKind } from "./types.ts";

/** Visible ASCII. */
const KEY_REGEXP = /^[\x21-\x7e]+$/;

/** Throws `invalid_parameter` for a malformed key. */
export function assertIdempotencyKey(key: string): void {
  if (key.length <= LIMITS.idempotencyKeyCharsMax && KEY_REGEXP.test(key)) return;
  const detail = `The idempotency key must be 1 to ${LIMITS.idempotencyKeyCharsMax} visible ASCII characters`;
  throw new SentinelError("invalid_parameter", detail);
}

/**
 * Hashes an id that `owner` chose. `partitionCount` is 0 if the owner chose the partition too. The count is hashed
 * because it determines which of a request's records a partition gets. The result is stored, so never change the input.
 */
export function dedupIdOf(sha256: Sha256, kind: DedupKind, owner: string, text: string, partitionCount = 0): DedupId {
  return kind + sha256(`${kind} ${partitionCount} ${owner.length} ${owner}${text}`).slice(0, 2 * DEDUP_ID_BYTES);
}

/** The records that one id covers: a record with a `dedupId`, or all others of a request with an idempotency key. */
export interface DedupGroup {
  readonly kind: DedupKind;
  readonly text: string;
  /** Positions in the request. */
  readonly indexes: readonly number[];
  /** Whether the broker chooses the partition of any of the records. */
  readonly isRouted: boolean;
}

/** A group's id and the partition of each of its records, for one partition count. */
export interface GroupRoute {
  readonly id: DedupId;
  readonly partitions: readonly PartitionId[];
}

export interface RoutedRecords extends PartitionRecords {
  readonly records: RecordInput[];
  readonly indexes: number[];
  readonly ids: (DedupId | null)[];
  isRouted: boolean;
}

export interface DedupRouterOptions {
  readonly sha256: Sha256;
  readonly partitioner: PartitionerName;
}

/** A produce request with an idempotency key, or with records that have a `dedupId`. */
export class DedupRequest {
  readonly groups: DedupGroup[] = [];
  readonly #options: DedupRouterOptions;
  readonly #owner: string;
  readonly #records: readonly ProducerRecord[];

  /** Throws `invalid_parameter` for an invalid key or acks `none`. */
  constructor(
    router: DedupRouterOptions,
    key: string | null,
    records: readonly ProducerRecord[],
    { acks, owner = "", isRetryKey = false }: IdempotentOptions,
  ) {
    if (key !== null) assertIdempotencyKey(key);
    if (acks === "none") {
      throw new SentinelError("invalid_parameter", "An idempotency key or dedupId requires acks to be leader or all");
    }
    this.#options = router;
    this.#owner = owner;
    this.#records = records;
    const indexes: number[] = [];
    let isRouted = false;
    for (let index = 0; index < records.length; index++) {
      const { dedupId, partition } = records[index]!;
      if (dedupId !== undefined) {
        this.groups.push({ kind: "d", text: dedupId, indexes: [index], isRouted: partition === undefined });
      } else if (key !== null) {
        indexes.push(index);
        isRouted ||= partition === undefined;
      }
    }
    if (indexes.length > DEDUP_RECORDS_MAX) {
      const detail = `An idempotency key covers at most ${DEDUP_RECORDS_MAX} records, got ${indexes.length}`;
      throw new SentinelError("too_large", detail, { details: { limit: DEDUP_RECORDS_MAX } });
    }
    if (indexes.length > 0) this.groups.push({ kind: isRetryKey ? "r" : "k", text: key!, indexes, isRouted });
  }

  /** Routes a group as if the topic had `partitionCount` partitions. */
  route({ kind, text, indexes, isRouted }: DedupGroup, partitionCount: number): GroupRoute {
    const id = dedupIdOf(this.#options.sha256, kind, this.#owner, text, isRouted ? partitionCount : 0);
    const byId = Number.parseInt(id.slice(-7), 16) % partitionCount;
    return { id, partitions: indexes.map((index) => this.#partitionOf(index, partitionCount) ?? byId) };
  }

  /**
   * Sorts the records by partition, given the route of each group. `nextPartition` picks the partition for records
   * that have no id, key or partition.
   */
  byPartition(
    topic: string,
    routes: readonly GroupRoute[],
    partitionCount: number,
    nextPartition: () => PartitionId,
  ): RoutedRecords[] {
    const groupOf = new Array<number | undefined>(this.#records.length);
    const partitions = new Array<PartitionId | undefined>(this.#records.length);
    for (let group = 0; group < routes.length; group++) {
      const { indexes } = this.groups[group]!;
      for (let at = 0; at < indexes.length; at++) {
        groupOf[indexes[at]!] = group;
        partitions[indexes[at]!] = routes[group]!.partitions[at];
      }
    }
    const byPartition = new Map<PartitionId, RoutedRecords>();
    let sticky: PartitionId | undefined;
    for (let index = 0; index < this.#records.length; index++) {
      const group = groupOf[index];
      const partition = partitions[index] ?? this.#partitionOf(index, partitionCount) ?? (sticky ??= nextPartition());
      let routed = byPartition.get(partition);
      if (routed === undefined) {
        byPartition.set(partition, routed = { topic, partition, records: [], indexes: [], ids: [], isRouted: false });
      }
      routed.records.push(this.#records[index]!.record);
      routed.indexes.push(index);
      routed.ids.push(group === undefined ? null : routes[group]!.id);
      routed.isRouted ||= group !== undefined && this.groups[group]!.isRouted;
    }
    return [...byPartition.values()].sort((left, right) => left.partition - right.partition);
  }

  /** Returns null if neither the record nor its key determines the partition. The round-robin partitioner ignores keys. */
  #partitionOf(index: number, partitionCount: number): PartitionId | null {
    const { record: { key }, partition } = this.#records[index]!;
    const { partitioner } = this.#options;
    if (partition !== undefined) return partition;
    if (key === null || partitioner === "round-robin") return null;
    return partitioner === "fnv1a" ? fnv1aPartition(key, partitionCount) : murmur2Partition(key, partitionCount);
  }
}
