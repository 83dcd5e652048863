/**
 * Encodes a transaction's pending offsets as a record of `__consumer_offsets`, which therefore has no transactional
 * batches. The key is an int16 record type that Kafka's tools skip, followed by a JSON array of the group id and the
 * transactional id. The value is a JSON object.
 */
import { encodeUtf8 } from "../../bytes/utf8.ts";
import { isCount, parseJson, parseTxnRef, storedTxnRef } from "./lease/lease_records.ts";
import type { PendingOffset, PendingOffsetsRecord } from "./pending_offsets.ts";

/** The record type after `QUEUE_KEY`. */
export const PENDING_OFFSETS_KEY = 0x5302;

/** The returned key excludes the record type. */
export function encodePendingOffsetsRecord(
  { group, transactionalId, value }: PendingOffsetsRecord,
): { readonly key: Uint8Array; readonly value: Uint8Array | null } {
  return {
    key: encodeUtf8(JSON.stringify([group, transactionalId]))!,
    value: value && encodeUtf8(JSON.stringify({ ref: storedTxnRef(value.ref), offsets: value.offsets })),
  };
}

export function decodePendingOffsetsRecord(
  key: Uint8Array,
  value: Uint8Array | null,
): PendingOffsetsRecord | { readonly invalidReason: string } {
  const keyParts = parseJson(key);
  const [group, transactionalId] = Array.isArray(keyParts) ? keyParts as unknown[] : [];
  if (typeof group !== "string" || typeof transactionalId !== "string") {
    return { invalidReason: "The key of pending offsets has an invalid group or transactional id" };
  }
  const record = { type: "pending offsets", group, transactionalId } as const;
  if (value === null) return { ...record, value: null };
  const { ref: storedRef, offsets } = Object(parseJson(value)) as Record<string, unknown>;
  const ref = parseTxnRef(storedRef);
  const isValid = Array.isArray(offsets) && offsets.length > 0 && offsets.every(isPendingOffset);
  if (!isValid || ref?.transactionalId !== transactionalId) {
    return { invalidReason: "The pending offsets have an invalid field" };
  }
  return { ...record, value: { ref, offsets } };
}

function isPendingOffset(value: unknown): value is PendingOffset {
  const { topic, partition, order, committed } = Object(value) as Record<string, unknown>;
  const { offset, leaderEpoch, metadata, commitTimestampMs, expireTimestampMs, topicId } = Object(committed) as Record<
    string,
    unknown
  >;
  return typeof topic === "string" && isCount(partition) && isCount(order) && typeof metadata === "string" &&
    [offset, leaderEpoch, commitTimestampMs, expireTimestampMs].every(Number.isSafeInteger) &&
    (topicId === null || typeof topicId === "string");
}
