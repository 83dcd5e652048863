import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { encodeBase64 } from "../../bytes/base64.ts";
import { ByteWriter } from "../../bytes/byte_writer.ts";
import { type ProducerState, SEQUENCE_MAX } from "../../storage/producer_states.ts";
import type { PartitionRecords } from "../../partitions/produce/batching.ts";
import type { AckDurability, ProduceOutcome, ProducerRecord } from "../../partitions/types.ts";
import type { Intent, Piece, RouteStep, SequencedRun } from "./idempotency_records.ts";
import { sha256 } from "@noble/hashes/sha2.js";

/** The records of a request with an idempotency key: which partition each goes to, and where those that are stored lie. */

const SEQUENCE_COUNT = SEQUENCE_MAX + 1;

/** The partitions of the records in the order of the request. */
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
  landed: readonly Piece[],
): PartitionRecords[] {
  const rest: PartitionRecords[] = [];
  for (const [partition, indexes] of indexesByPartition(route)) {
    const left = indexes.slice(countOf(landed, partition));
    if (left.length > 0) {
      rest.push({
        topic,
        partition,
        indexes: left,
        records: left.map((index) => records[index]!.record),
      });
    }
  }
  return rest.sort((left, right) => left.partition - right.partition);
}

/**
 * How much of an attempt's run a partition has, by what it knows of the producer. The epoch is the request's own, so what
 * is there is the run's beginning. What a partition remembers no longer lies before the oldest batch that it does.
 */
export function storedRanges(
  producer: ProducerState | null,
  { epoch }: Intent,
  [partition, first, count]: SequencedRun,
): Piece[] {
  if (producer === null || producer.epoch !== epoch) return [];
  const pieces: [PartitionId, Offset, number][] = [];
  for (const { firstSequence, lastSequence, baseOffset } of producer.batches) {
    const begin = distance(first, firstSequence);
    const end = distance(first, lastSequence) + 1;
    // It is of an earlier attempt, or, with older intents, of an earlier request.
    if (begin >= count || end > count) continue;
    const before = pieces.at(-1);
    if (before === undefined) pieces.push([partition, baseOffset - begin, end]);
    else if (before[1] + before[2] === baseOffset) before[2] += end - begin;
    else pieces.push([partition, baseOffset, end - begin]);
  }
  return pieces;
}

/** How many sequences lie from one to the other. */
function distance(from: number, to: number): number {
  return (to - from + SEQUENCE_COUNT) % SEQUENCE_COUNT;
}

/** The stored records as outcomes: one for each piece. */
export function outcomesOf(
  route: readonly RouteStep[],
  pieces: readonly Piece[],
  ack: { readonly durability: AckDurability; readonly logStartOf: (partition: number) => number },
): ProduceOutcome[] {
  const left = indexesByPartition(route);
  return pieces.map(([partition, first, count]) => {
    const indexes = left.get(partition)?.splice(0, count) ?? [];
    assert(
      indexes.length === count,
      () => `${count} records of partition ${partition} where ${indexes.length} are due`,
    );
    const { durability } = ack;
    const logStart = ack.logStartOf(partition);
    return { ok: true, ack: { partition, first, count, logAppendTimeMs: -1, logStart, durability }, indexes };
  });
}

function countOf(pieces: readonly Piece[], partition: number): number {
  return pieces.reduce((sum, piece) => sum + (piece[0] === partition ? piece[2] : 0), 0);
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

/** What an idempotency key is bound to, and what tells one request from another. */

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

/** Keys belong to one incarnation of a topic; a topic id has no space. */
export function scopedKey(topicId: string, key: string): string {
  return `${topicId} ${key}`;
}

export function topicIdOf(scopedKey: string): string {
  return scopedKey.slice(0, scopedKey.indexOf(" "));
}

/** SHA-256 over all that a produce request says, so that no other request has it. */
export function requestHash(records: readonly ProducerRecord[], expectedOffset: Offset | undefined): string {
  const hash = sha256.create();
  const front = new ByteWriter();
  front.int64(expectedOffset ?? -1);
  const bytes = (value: Uint8Array | null): void => {
    front.int32(value === null ? -1 : value.length);
    hash.update(front.written);
    front.at = 0;
    if (value !== null) hash.update(value);
  };
  const encoder = new TextEncoder();
  for (const { record, partition } of records) {
    front.int32(partition ?? -1);
    front.int64(record.timestamp ?? -1);
    front.int32(record.headers.length);
    bytes(record.key);
    bytes(record.value);
    for (const { key, value } of record.headers) {
      bytes(encoder.encode(key));
      bytes(value);
    }
  }
  hash.update(front.written);
  return encodeBase64(hash.digest());
}
