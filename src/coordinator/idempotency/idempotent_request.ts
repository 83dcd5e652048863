import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { encodeBase64 } from "../../bytes/base64.ts";
import { ByteWriter } from "../../bytes/byte_writer.ts";
import { type ProducerState, SEQUENCE_MAX } from "../../storage/producer_states.ts";
import type { PartitionRecords } from "../../partitions/produce/batching.ts";
import type { AckDurability, ProduceOutcome, ProducerRecord } from "../../partitions/types.ts";
import type { Intent, RouteStep, SequenceRange, StoredRange } from "./idempotency_records.ts";
import { sha256 } from "@noble/hashes/sha2.js";

/**
 * Helpers for a request with an idempotency key: the partition of each record, and the offsets of those already stored.
 */

const SEQUENCE_COUNT = SEQUENCE_MAX + 1;

/** Run-length encodes the partitions of the records, in request order. */
export function routeOf(runs: readonly PartitionRecords[]): RouteStep[] {
  const partitions: number[] = [];
  for (const { partition, indexes } of runs) for (const index of indexes) partitions[index] = partition;
  const route: [number, number][] = [];
  for (const partition of partitions) {
    const last = route.at(-1);
    if (last !== undefined && last[0] === partition) last[1] += 1;
    else route.push([partition, 1]);
  }
  return route;
}

/** The records of a request that are not stored yet, by partition. */
export function remainingRecords(
  topic: string,
  records: readonly ProducerRecord[],
  route: readonly RouteStep[],
  landed: readonly StoredRange[],
): PartitionRecords[] {
  const remaining: PartitionRecords[] = [];
  for (const [partition, indexes] of indexesByPartition(route)) {
    const unstored = indexes.slice(countOf(landed, partition));
    if (unstored.length > 0) {
      remaining.push({
        topic,
        partition,
        indexes: unstored,
        records: unstored.map((index) => records[index]!.record),
      });
    }
  }
  return remaining.sort((left, right) => left.partition - right.partition);
}

/**
 * Derives from a partition's producer state which records of an attempt it has stored. The epoch is exclusive to the
 * request, so they form a prefix of the sequence range. Records whose batches are no longer in the producer state are
 * taken to directly precede the oldest retained batch.
 */
export function storedRanges(
  producer: ProducerState | null,
  { epoch }: Intent,
  [partition, first, count]: SequenceRange,
): StoredRange[] {
  if (producer === null || producer.epoch !== epoch) return [];
  const ranges: [PartitionId, Offset, number][] = [];
  for (const { firstSequence, lastSequence, baseOffset } of producer.batches) {
    const begin = distance(first, firstSequence);
    const end = distance(first, lastSequence) + 1;
    // The batch belongs to an earlier attempt or, for older intents, to an earlier request.
    if (begin >= count || end > count) continue;
    const before = ranges.at(-1);
    if (before === undefined) ranges.push([partition, baseOffset - begin, end]);
    else if (before[1] + before[2] === baseOffset) before[2] += end - begin;
    else ranges.push([partition, baseOffset, end - begin]);
  }
  return ranges;
}

/** The distance between two sequence numbers, allowing for wraparound. */
function distance(from: number, to: number): number {
  return (to - from + SEQUENCE_COUNT) % SEQUENCE_COUNT;
}

/** Returns one produce outcome per stored range. */
export function outcomesOf(
  route: readonly RouteStep[],
  ranges: readonly StoredRange[],
  ack: { readonly durability: AckDurability; readonly logStartOf: (partition: number) => number },
): ProduceOutcome[] {
  const unassigned = indexesByPartition(route);
  return ranges.map(([partition, first, count]) => {
    const indexes = unassigned.get(partition)?.splice(0, count) ?? [];
    assert(
      indexes.length === count,
      () => `Stored range of partition ${partition} has ${count} records, but only ${indexes.length} are routed there`,
    );
    const { durability } = ack;
    const logStart = ack.logStartOf(partition);
    return { ok: true, ack: { partition, first, count, logAppendTimeMs: -1, logStart, durability }, indexes };
  });
}

function countOf(ranges: readonly StoredRange[], partition: number): number {
  return ranges.reduce((sum, range) => sum + (range[0] === partition ? range[2] : 0), 0);
}

function indexesByPartition(route: readonly RouteStep[]): Map<number, number[]> {
  const found = new Map<number, number[]>();
  let index = 0;
  for (const [partition, count] of route) {
    const indexes = found.get(partition) ?? [];
    for (let left = count; left > 0; left--) indexes.push(index++);
    found.set(partition, indexes);
  }
  return found;
}

/** Idempotency key validation, key scoping and request hashing. */

/** Visible ASCII. */
const KEY_REGEXP = /^[\x21-\x7e]+$/;

/** Fails with `invalid_parameter` unless the key is 1 to 255 visible ASCII characters. */
export function assertIdempotencyKey(key: string): void {
  if (key.length <= LIMITS.idempotencyKeyCharsMax && KEY_REGEXP.test(key)) return;
  throw new SentinelError(
    "invalid_parameter",
    `The idempotency key must be 1 to ${LIMITS.idempotencyKeyCharsMax} visible ASCII characters`,
  );
}

/** Scopes a key to a topic id, so a recreated topic starts without keys. Topic ids contain no spaces. */
export function scopedKey(topicId: string, key: string): string {
  return `${topicId} ${key}`;
}

export function topicIdOf(scopedKey: string): string {
  return scopedKey.slice(0, scopedKey.indexOf(" "));
}

/** A SHA-256 hash of the records and the expected offset, used to detect the reuse of a key for a different request. */
export function requestHash(records: readonly ProducerRecord[], expectedOffset: Offset | undefined): string {
  const hash = sha256.create();
  const prefix = new ByteWriter();
  prefix.int64(expectedOffset ?? -1);
  const bytes = (value: Uint8Array | null): void => {
    prefix.int32(value === null ? -1 : value.length);
    hash.update(prefix.written);
    prefix.at = 0;
    if (value !== null) hash.update(value);
  };
  const encoder = new TextEncoder();
  for (const { record, partition } of records) {
    prefix.int32(partition ?? -1);
    prefix.int64(record.timestamp ?? -1);
    prefix.int32(record.headers.length);
    bytes(record.key);
    bytes(record.value);
    for (const { key, value } of record.headers) {
      bytes(encoder.encode(key));
      bytes(value);
    }
  }
  hash.update(prefix.written);
  return encodeBase64(hash.digest());
}
