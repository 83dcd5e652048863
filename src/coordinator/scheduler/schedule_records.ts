/**
 * The records of `__scheduled`. Values are CBOR arrays.
 *
 * | Record     | Key                   | Value                                                                        |
 * | ---------- | --------------------- | ---------------------------------------------------------------------------- |
 * | scheduled  | 0, 16 random bytes    | topic id, due time, owner, account, dedup id, partition, key, value, headers |
 * | finished   | that of its record    | null. The only header holds the topic id and the offset of that record       |
 * | publishing | 1, the topic id       | the offsets that may have been published, or null if there are none          |
 */
import type { Owner } from "../../base/fair_share.ts";
import type { Offset, PartitionId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { decodeUtf8, encodeUtf8 } from "../../bytes/utf8.ts";
import { type CborValue, decodeCbor, isCborError } from "../../cbor/decode_cbor.ts";
import { encodeCbor } from "../../cbor/encode_cbor.ts";
import type { InternalFormat, InvalidRecord } from "../../cluster/internal_batch.ts";
import type { Random } from "../../platform/random.ts";
import type { RecordInput, StoredRecord } from "../../records/record.ts";

const [SCHEDULED, PUBLISHING] = [0, 1];
const KEY_BYTES = 17;

/** A record that waits for its due time. */
export interface ScheduledRecord {
  readonly kind: "scheduled";
  /** Unique. Compaction removes the record by this key, and its publication is deduplicated by it. */
  readonly key: Uint8Array;
  readonly topicId: string;
  readonly dueMs: TimestampMs;
  /** The principal that may cancel the record. See `ownerOf`. */
  readonly owner: string;
  /** Whose limits the record counts against. */
  readonly account: Owner;
  /** The hashed `dedupId`, if the record is due after the deduplication window has ended. */
  readonly dedupId: string | null;
  readonly partition: PartitionId | null;
  readonly record: RecordInput;
}

export type ScheduleRecord =
  | ScheduledRecord
  /** The record at `offset` was published, canceled, or dropped with its topic. */
  | { readonly kind: "finished"; readonly key: Uint8Array; readonly topicId: string; readonly offset: Offset }
  | { readonly kind: "publishing"; readonly topicId: string; readonly offsets: readonly Offset[] };

export const SCHEDULE_FORMAT: InternalFormat<ScheduleRecord> = { encode, decode };

export function newScheduleKey(random: Random): Uint8Array {
  const key = new Uint8Array(KEY_BYTES);
  random.fill(key);
  key[0] = SCHEDULED;
  return key;
}

function encode(stored: ScheduleRecord): RecordInput {
  const { topicId } = stored;
  switch (stored.kind) {
    case "scheduled": {
      const { key, dueMs, owner, account, dedupId, partition, record } = stored;
      const headers = record.headers.map((header) => [header.key, header.value]);
      const fields = [topicId, dueMs, owner, account, dedupId, partition, record.key, record.value, headers];
      return { key, value: encodeCbor(fields), headers: [] };
    }
    case "finished":
      return { key: stored.key, value: null, headers: [{ key: "", value: encodeCbor([topicId, stored.offset]) }] };
    case "publishing": {
      const key = concatBytes([Uint8Array.of(PUBLISHING), encodeUtf8(topicId)!]);
      return { key, value: stored.offsets.length === 0 ? null : encodeCbor([...stored.offsets]), headers: [] };
    }
  }
}

function decode({ key, value, headers }: StoredRecord): ScheduleRecord | InvalidRecord | null {
  if (key?.[0] === PUBLISHING) {
    const [topicId, offsets] = [decodeUtf8(key, 1), value === null ? [] : arrayOf(value)];
    return topicId !== null && offsets?.every(isInteger)
      ? { kind: "publishing", topicId, offsets }
      : invalid("publishing");
  }
  if (key?.[0] !== SCHEDULED) return null;
  if (value !== null) return decodeScheduled(key, arrayOf(value) ?? []);
  const [topicId, offset] = arrayOf(headers[0]?.value ?? null) ?? [];
  return isText(topicId) && isInteger(offset) ? { kind: "finished", key, topicId, offset } : invalid("finished");
}

function decodeScheduled(key: Uint8Array, fields: readonly CborValue[]): ScheduledRecord | InvalidRecord {
  const [topicId, dueMs, owner, account, dedupId, partition, recordKey, value, pairs] = fields;
  const isValid = isText(topicId) && isInteger(dueMs) && isText(owner) && (account === null || isText(account)) &&
    (dedupId === null || isText(dedupId)) && (partition === null || isInteger(partition)) && isBytesOrNull(recordKey) &&
    isBytesOrNull(value) && Array.isArray(pairs) && pairs.every(isHeader);
  if (!isValid) return invalid("scheduled");
  const record = { key: recordKey, value, headers: pairs.map(([name, bytes]) => ({ key: name, value: bytes })) };
  return { kind: "scheduled", key, topicId, dueMs, owner, account, dedupId, partition, record };
}

function arrayOf(bytes: Uint8Array | null): CborValue[] | null {
  const read = bytes && decodeCbor(bytes, { depthMax: LIMITS.bodyDepthMax, itemsMax: LIMITS.callItemsMax });
  return read !== null && !isCborError(read) && Array.isArray(read.value) ? read.value : null;
}

function isText(value: unknown): value is string {
  return typeof value === "string";
}

function isInteger(value: unknown): value is number {
  return Number.isSafeInteger(value);
}

function isBytesOrNull(value: unknown): value is Uint8Array | null {
  return value === null || ArrayBuffer.isView(value);
}

function isHeader(value: CborValue): value is [string, Uint8Array | null] {
  return Array.isArray(value) && isText(value[0]) && isBytesOrNull(value[1]);
}

function invalid(kind: ScheduleRecord["kind"]): InvalidRecord {
  return { invalidReason: `Malformed ${kind} record` };
}
