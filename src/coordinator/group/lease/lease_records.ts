/**
 * Encodes leases as records of `__consumer_offsets`. The key is an int16 record type that Kafka does not use (its tools
 * skip such records), followed by a JSON array: group, topic, partition and, for a single lease, its generation. The
 * value is a JSON object, with offsets run-length encoded as `[first, count]` pairs.
 */
import type { Offset } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { TxnRef } from "../../../base/transaction.ts";
import { decodeUtf8 } from "../../../bytes/utf8.ts";
import type { LeaseRecord, StoredLease, StoredLeasedPartition } from "./types.ts";

/** The record type of lease keys: ASCII "S" and a zero byte. Kafka numbers its types upwards from 0. */
export const LEASE_KEY = 0x5300;

const ENCODER = new TextEncoder();

/** The returned key excludes the record type. */
export function encodeLeaseRecord(
  record: LeaseRecord,
): { readonly key: Uint8Array; readonly value: Uint8Array | null } {
  const { group, topic, partition, value } = record;
  const keyParts = record.type === "lease" ? [group, topic, partition, record.generation] : [group, topic, partition];
  const key = ENCODER.encode(JSON.stringify(keyParts));
  if (value === null) return { key, value: null };
  const stored = record.type === "lease" ? encodeLease(record.value!) : value;
  return { key, value: ENCODER.encode(JSON.stringify(stored)) };
}

function encodeLease({ offsets, pin, ...fields }: StoredLease): object {
  return { offsets: encodeRuns(offsets), ...fields, pin: pin && { ...pin, ref: storedTxnRef(pin.ref) } };
}

export function decodeLeaseRecord(
  key: Uint8Array,
  value: Uint8Array | null,
): LeaseRecord | { readonly invalidReason: string } {
  const keyParts = parseJson(key);
  if (!Array.isArray(keyParts)) return { invalidReason: "The lease key is not a JSON array" };
  const [group, topic, partition, generation] = keyParts as unknown[];
  if (typeof group !== "string" || typeof topic !== "string" || !isCount(partition)) {
    return { invalidReason: "The lease key has an invalid group, topic or partition" };
  }
  const content = value === null ? null : parseJson(value);
  if (value !== null && (typeof content !== "object" || content === null)) {
    return { invalidReason: "The lease value is not a JSON object" };
  }
  const fields = content as Record<string, unknown> | null;
  if (keyParts.length === 3) {
    const stored = fields === null ? null : leasedPartitionOf(fields);
    if (stored === undefined) return { invalidReason: "The state of a leased partition has an invalid field" };
    return { type: "leased partition", group, topic, partition, value: stored };
  }
  if (!isCount(generation)) return { invalidReason: "The lease key has an invalid generation" };
  const stored = fields === null ? null : leaseOf(fields);
  if (stored === undefined) return { invalidReason: `Lease ${generation} has an invalid field` };
  return { type: "lease", group, topic, partition, generation, value: stored };
}

function leasedPartitionOf(fields: Record<string, unknown>): StoredLeasedPartition | undefined {
  const { mode, generation, next, finished = [], expired, redrive } = fields;
  if (!Array.isArray(finished) || finished.some((name) => typeof name !== "string")) return undefined;
  if (mode !== "ordered" && mode !== "share" && mode !== "key") return undefined;
  if (!isCount(generation) || !isCount(next) || (expired !== undefined && !isCount(expired))) return undefined;
  const state: StoredLeasedPartition = {
    mode,
    generation,
    next,
    finished,
    ...(expired === undefined ? {} : { expired }),
  };
  if (redrive === undefined) return state;
  const { source, end } = (redrive ?? {}) as Record<string, unknown>;
  return typeof source === "string" && isCount(end) ? { ...state, redrive: { source, end } } : undefined;
}

function leaseOf(fields: Record<string, unknown>): StoredLease | undefined {
  const { attempt, attemptsMax, secret, isLive, untilMs, lengthMs, keyHash, reason } = fields;
  const offsets = decodeRuns(fields["offsets"]);
  if (offsets === null || !isCount(attempt) || !isCount(untilMs) || !isCount(lengthMs)) return undefined;
  if (attemptsMax !== null && !isCount(attemptsMax)) return undefined;
  if (typeof secret !== "string" || typeof isLive !== "boolean") return undefined;
  if (keyHash !== undefined && !isCount(keyHash)) return undefined;
  if (reason !== undefined && typeof reason !== "string") return undefined;
  const optional = { ...(keyHash === undefined ? {} : { keyHash }), ...(reason === undefined ? {} : { reason }) };
  const lease = { offsets, attempt, attemptsMax, secret, isLive, untilMs, lengthMs, ...optional };
  if (fields["pin"] === undefined) return lease;
  const { ref: storedRef, origin } = Object(fields["pin"]) as Record<string, unknown>;
  const ref = parseTxnRef(storedRef);
  return ref !== null && isCount(origin) ? { ...lease, pin: { ref, origin } } : undefined;
}

/** Encodes `[7, 8, 9, 12]` as `[[7, 3], [12, 1]]`. */
function encodeRuns(offsets: readonly Offset[]): [Offset, number][] {
  const runs: [Offset, number][] = [];
  for (const offset of offsets) {
    const last = runs.at(-1);
    if (last !== undefined && last[0] + last[1] === offset) last[1] += 1;
    else runs.push([offset, 1]);
  }
  return runs;
}

/** Returns null unless the runs are ascending and contain 1 to `leaseRecordsMax` offsets. */
function decodeRuns(runs: unknown): Offset[] | null {
  if (!Array.isArray(runs)) return null;
  const offsets: Offset[] = [];
  for (const run of runs as unknown[]) {
    if (!Array.isArray(run)) return null;
    const [first, count] = run as unknown[];
    if (!isCount(first) || !isCount(count) || first <= (offsets.at(-1) ?? -1)) return null;
    if (offsets.length + count > LIMITS.leaseRecordsMax) return null;
    for (let at = 0; at < count; at++) offsets.push(first + at);
  }
  return offsets.length === 0 ? null : offsets;
}

/** JSON has no bigint, so the producer id is stored as a string. */
export function storedTxnRef(ref: TxnRef): object {
  return { ...ref, producerId: String(ref.producerId) };
}

export function parseTxnRef(stored: unknown): TxnRef | null {
  const { transactionalId, producerId, epoch, number } = Object(stored) as Record<string, unknown>;
  if (typeof transactionalId !== "string" || !isCount(epoch) || !isCount(number)) return null;
  if (typeof producerId !== "string" || !/^\d{1,19}$/.test(producerId)) return null;
  return { transactionalId, producerId: BigInt(producerId), epoch, number };
}

export function parseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decodeUtf8(bytes) ?? "");
  } catch {
    return undefined;
  }
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
