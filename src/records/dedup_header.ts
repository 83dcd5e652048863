/**
 * Stores a deduplication id in the header of the batch that it protects, so that the id and the records become durable
 * in one write. The id takes the place of the producer fields:
 *
 *   43  producerId i64      bits 63–62: `10`; bit 61: the id has the retry window; then 61 bits of hash
 *   51  producerEpoch i16   bit 15: 0; then 15 bits of hash
 *   53  baseSequence i32    bit 31: 0; 15 bits of hash; bit 15: the id's last batch; bits 14–0: the position
 *
 * The producer id is negative, which Kafka's clients and tools, and every version of Sentinel, read as "no producer".
 * Consumers therefore see no difference, and the batch adds no producer state. Clients may not send these producer ids.
 *
 * `baseTimestamp` is the time of the append. Record timestamps are deltas from it, and may be negative.
 */
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { RecordBatch } from "./record_batch.ts";

export const DEDUP_ID_BYTES = 12;
const ID_AT = 43;
const POSITION_AT = ID_AT + DEDUP_ID_BYTES;
const TAG_MASK = 0xc0;
const TAG = 0x80;
const RETRY_BIT = 0x20;
const LAST_BIT = 0x8000;

/** The number of records in one partition that one id can cover. */
export const DEDUP_RECORDS_MAX = LAST_BIT;

/** The part of an id's records that one batch holds. */
export interface DedupHeader {
  /** The result of `encodeDedupId`. */
  readonly id: Uint8Array;
  /** The number of the id's records in this partition that precede the batch. */
  readonly position: number;
  /** Whether the batch holds the last of them. */
  readonly isLast: boolean;
}

/** Converts the first 24 digits of a hexadecimal hash to the stored form of an id. */
export function encodeDedupId(hash: string, hasRetryWindow: boolean): Uint8Array {
  const id = new Uint8Array(DEDUP_ID_BYTES);
  for (let at = 0; at < DEDUP_ID_BYTES; at++) id[at] = hexDigit(hash, 2 * at) << 4 | hexDigit(hash, 2 * at + 1);
  id[0] = TAG | (hasRetryWindow ? RETRY_BIT : 0) | (id[0]! & (RETRY_BIT - 1));
  id[8]! &= 0x7f;
  id[10]! &= 0x7f;
  return id;
}

function hexDigit(text: string, at: number): number {
  const code = text.charCodeAt(at);
  return code <= 0x39 ? code - 0x30 : code - 0x57;
}

export function hasRetryWindow(id: Uint8Array): boolean {
  return (id[0]! & RETRY_BIT) !== 0;
}

/** How long an id suppresses duplicates, given the topic's `dedup.window.ms`. */
export function dedupWindowOf(id: Uint8Array, topicWindowMs: number): number {
  return hasRetryWindow(id) ? LIMITS.dedupRetryWindowMs : topicWindowMs;
}

/** Overwrites the producer fields of an encoded batch. The caller must compute the checksum afterwards. */
export function writeDedupHeader(bytes: Uint8Array, { id, position, isLast }: DedupHeader): void {
  bytes.set(id, ID_AT);
  const field = position | (isLast ? LAST_BIT : 0);
  bytes[POSITION_AT] = field >> 8;
  bytes[POSITION_AT + 1] = field;
}

/** Whether the batch's producer id is in the range that is reserved for deduplication ids. */
export function hasDedupId(batch: RecordBatch): boolean {
  return (batch.bytes[ID_AT]! & TAG_MASK) === TAG;
}

/**
 * Returns null if the batch has no id, or if compaction has overwritten the time of its append, which it does only after
 * the id has expired. `id` is a view of the batch.
 */
export function readDedupHeader(batch: RecordBatch): DedupHeader | null {
  if (!hasDedupId(batch) || batch.deleteHorizonMs !== null || batch.baseTimestamp < 0) return null;
  const field = batch.baseSequence & 0xffff;
  return { id: batch.bytes.subarray(ID_AT, POSITION_AT), position: field & ~LAST_BIT, isLast: field >= LAST_BIT };
}

/** Whether the batch has an id that still suppresses duplicates at `nowMs`. */
export function hasLiveDedupId(batch: RecordBatch, topicWindowMs: number, nowMs: TimestampMs): boolean {
  const header = readDedupHeader(batch);
  return header !== null && nowMs < batch.baseTimestamp + dedupWindowOf(header.id, topicWindowMs);
}
