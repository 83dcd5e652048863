import type { PartitionId } from "../../base/ids.ts";
import { fnv1a } from "../../bytes/fnv1a.ts";
import { murmur2, toPositive } from "../../bytes/murmur2.ts";

/**
 * The partitioner for records that specify no partition. `murmur2` hashes the key like the Java client, `fnv1a` hashes
 * it with FNV-1a, and `round-robin` rotates per record and ignores keys. With the first two, records without a key
 * rotate per request.
 */
export type PartitionerName = "murmur2" | "fnv1a" | "round-robin";

/**
 * The Java client's partitioner for keyed records: the positive murmur2 hash of the key, modulo the partition count.
 */
export function murmur2Partition(key: Uint8Array, partitionCount: number): PartitionId {
  return toPositive(murmur2(key)) % partitionCount;
}

/** The 32-bit FNV-1a hash of the key, modulo the partition count. An empty key goes to partition 0. */
export function fnv1aPartition(key: Uint8Array, partitionCount: number): PartitionId {
  return key.length === 0 ? 0 : fnv1a(key) % partitionCount;
}

/** The counter is incremented before use, so the first pick among several partitions is 1. */
export class RoundRobin {
  #count = 0;

  next(partitionCount: number): PartitionId {
    this.#count = (this.#count + 1) >>> 0;
    return this.#count % partitionCount;
  }
}

/**
 * Applies the configured partitioner. The broker has one instance, so the round-robin position persists across
 * requests.
 */
export class Partitioner {
  readonly #name: PartitionerName;
  readonly #roundRobin = new RoundRobin();

  constructor(name: PartitionerName) {
    this.#name = name;
  }

  /** Returns the partition for a request or batch whose records have no key. */
  next(partitionCount: number): PartitionId {
    return this.#roundRobin.next(partitionCount);
  }

  /** Returns the partition of one record, or null if it should go with the other keyless records of its request. */
  partitionOf(key: Uint8Array | null, partitionCount: number): PartitionId | null {
    if (this.#name === "round-robin") return this.#roundRobin.next(partitionCount);
    if (key === null) return null;
    return this.#name === "fnv1a" ? fnv1aPartition(key, partitionCount) : murmur2Partition(key, partitionCount);
  }
}
