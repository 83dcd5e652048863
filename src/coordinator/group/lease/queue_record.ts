/**
 * Encodes a queue's settings and owner as a record of `__consumer_offsets`. The key is an int16 record type followed by
 * the group id in UTF-8, and the value is a JSON object. Kafka's tools and older nodes skip this record type.
 */
import { decodeUtf8 } from "../../../bytes/utf8.ts";
import { isIdentity } from "../../../security/identity.ts";
import { isCount, parseJson } from "./lease_records.ts";
import { isPushSettings } from "./push_settings.ts";
import { MODE_OF_ORDERING, type QueueSettings, type StoredQueue } from "./queue_settings.ts";
import type { QueueRecord } from "./types.ts";

/** The record type after `LEASE_KEY`. */
export const QUEUE_KEY = 0x5301;

const ENCODER = new TextEncoder();

/** The returned key excludes the record type. */
export function encodeQueueRecord(
  { group, value }: QueueRecord,
): { readonly key: Uint8Array; readonly value: Uint8Array | null } {
  return { key: ENCODER.encode(group), value: value === null ? null : ENCODER.encode(JSON.stringify(value)) };
}

export function decodeQueueRecord(
  key: Uint8Array,
  value: Uint8Array | null,
): QueueRecord | { readonly invalidReason: string } {
  const group = decodeUtf8(key);
  if (group === null) return { invalidReason: "The key of the queue settings is not UTF-8" };
  if (value === null) return { type: "queue", group, value: null };
  const content = parseJson(value);
  if (!isStoredQueue(content)) return { invalidReason: "The queue settings have an invalid field" };
  return { type: "queue", group, value: content };
}

export function isStoredQueue(value: unknown): value is StoredQueue {
  const { settings, owner, chargedTo = "", isPaused, isOrdered } = fieldsOf(value);
  if (typeof isPaused !== "boolean" || typeof isOrdered !== "boolean" || typeof chargedTo !== "string") return false;
  return (owner === null || isIdentity(owner)) && (settings === null || isSettings(settings));
}

function isSettings(value: unknown): value is QueueSettings {
  const { topics, ordering, visibilityTimeoutMs, maxAttempts, backoff, start, retainUnfinished, push } = fieldsOf(
    value,
  );
  const { initialMs, maxMs } = fieldsOf(backoff);
  return Array.isArray(topics) && topics.every((topic) => typeof topic === "string") &&
    typeof ordering === "string" && Object.hasOwn(MODE_OF_ORDERING, ordering) &&
    isCount(visibilityTimeoutMs) && (maxAttempts === null || isCount(maxAttempts)) &&
    isCount(initialMs) && isCount(maxMs) &&
    (start === "earliest" || start === "latest") && typeof retainUnfinished === "boolean" &&
    (push === undefined || isPushSettings(push));
}

function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? value as Record<string, unknown> : {};
}
