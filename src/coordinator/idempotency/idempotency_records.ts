/**
 * Records of `__idempotency_keys`. The record key is the topic id, a space and the idempotency key. The value is one
 * of the following JSON objects (`answer` is the result), or a tombstone if the idempotency key was released.
 *
 *   { "type": "intent", "hash", "producerId": "7", "epoch": 0, "route": [[partition, count], …],
 *     "runs": [[partition, firstSequence, count], …], "landed": [[partition, first, count], …] }
 *   { "type": "answer", "hash", "route", "pieces": [[partition, first, count], …], "durability" }
 *
 * An intent is durable before the first record of its request is appended. After a crash, the producer state
 * of each partition shows how much of its sequence range (`runs`) was stored.
 */
import type { Offset, PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { decodeUtf8 } from "../../bytes/utf8.ts";
import type { RecordInput, StoredRecord } from "../../records/record.ts";
import { PRODUCER_EPOCH_MAX, SEQUENCE_MAX } from "../../storage/producer_states.ts";
import type { AckDurability } from "../../partitions/types.ts";

/** The next `count` records of the request, in request order, go to `partition`. */
export type RouteStep = readonly [partition: PartitionId, count: number];
/** A range of consecutive offsets at which records of the request are stored. */
export type StoredRange = readonly [partition: PartitionId, first: Offset, count: number];
/** The sequence numbers of the records that an attempt appends to one partition. */
export type SequenceRange = readonly [partition: PartitionId, firstSequence: number, count: number];

export interface Intent {
  readonly type: "intent";
  readonly hash: string;
  readonly producerId: ProducerId;
  /** The producer epoch, used by this request only. */
  readonly epoch: number;
  readonly route: readonly RouteStep[];
  readonly runs: readonly SequenceRange[];
  /** The ranges stored by earlier attempts. */
  readonly landed: readonly StoredRange[];
}

export interface StoredResult {
  readonly type: "answer";
  readonly hash: string;
  readonly route: readonly RouteStep[];
  readonly pieces: readonly StoredRange[];
  readonly durability: AckDurability;
}

export type IdempotencyValue = Intent | StoredResult;

export interface IdempotencyRecord {
  readonly scopedKey: string;
  readonly timestamp: TimestampMs;
  /** Null if the idempotency key was released. */
  readonly value: IdempotencyValue | null;
}

const DURABILITIES: readonly string[] = ["memory", "os", "interval", "fsync", "quorum-fsync"];

export function encodeIdempotencyRecord({ scopedKey, timestamp, value }: IdempotencyRecord): RecordInput {
  const encoder = new TextEncoder();
  const json = value === null
    ? null
    : JSON.stringify(value.type === "intent" ? { ...value, producerId: String(value.producerId) } : value);
  return {
    key: encoder.encode(scopedKey),
    value: json === null ? null : encoder.encode(json),
    headers: [],
    timestamp,
  };
}

/** Returns null if the record is invalid. */
export function decodeIdempotencyRecord({ key, value, timestamp }: StoredRecord): IdempotencyRecord | null {
  const scopedKey = key === null ? null : decodeUtf8(key);
  if (scopedKey === null) return null;
  if (value === null) return { scopedKey, timestamp, value: null };
  const decoded = decodeValue(decodeUtf8(value) ?? "");
  return decoded === null ? null : { scopedKey, timestamp, value: decoded };
}

function decodeValue(json: string): IdempotencyValue | null {
  let parsed: Record<string, unknown> | null;
  try {
    parsed = JSON.parse(json) as Record<string, unknown> | null;
  } catch {
    return null;
  }
  if (typeof parsed !== "object" || parsed === null) return null;
  const { type, hash, producerId, durability } = parsed;
  const route = parseTuples(parsed["route"], 2) as RouteStep[] | null;
  if (typeof hash !== "string" || route === null) return null;
  if (type === "answer") {
    const pieces = parseTuples(parsed["pieces"], 3) as StoredRange[] | null;
    if (pieces === null || typeof durability !== "string" || !DURABILITIES.includes(durability)) return null;
    return { type, hash, route, pieces, durability: durability as AckDurability };
  }
  const runs = parseTuples(parsed["runs"], 3) as SequenceRange[] | null;
  const landed = parseTuples(parsed["landed"], 3) as StoredRange[] | null;
  if (type !== "intent" || runs === null || landed === null || runs.some(([, first]) => first > SEQUENCE_MAX)) {
    return null;
  }
  if (typeof producerId !== "string" || !/^\d{1,16}$/.test(producerId)) return null;
  // Older intents have no epoch field and used epoch 0.
  const epoch = parsed["epoch"] ?? 0;
  if (typeof epoch !== "number" || !Number.isInteger(epoch) || epoch < 0 || epoch > PRODUCER_EPOCH_MAX) return null;
  return { type, hash, producerId: BigInt(producerId), epoch, route, runs, landed };
}

/** Returns `value` if it is an array of tuples of `width` non-negative integers, or else null. */
function parseTuples(value: unknown, width: number): number[][] | null {
  const isTuple = (tuple: unknown): boolean =>
    Array.isArray(tuple) && tuple.length === width &&
    tuple.every((cell) => typeof cell === "number" && Number.isSafeInteger(cell) && cell >= 0);
  return Array.isArray(value) && value.every(isTuple) ? value as number[][] : null;
}
