/** Applies a worker's acknowledgment, nack, release or extension to one partition. */
import type { Offset } from "../../../base/ids.ts";
import type { Now } from "../types.ts";
import type { Lease } from "./lease_table.ts";
import type { LeasedPartition } from "./leased_partition.ts";
import type { DeliveryCounts } from "./leases_api.ts";
import { backoffMs, QUEUE_DEFAULTS, type QueueSettings } from "./queue_settings.ts";
import type { ChangeOutcome, LeaseAck, LeaseChange } from "./types.ts";

const DONE: ChangeOutcome = { error: null };
const DUPLICATE: ChangeOutcome = { error: null, isDuplicate: true };
const FENCED: ChangeOutcome = { error: "lease_fenced" };

export interface ChangeContext {
  readonly settings: QueueSettings | null;
  readonly deliveries: DeliveryCounts;
  readonly now: Now;
}

/** Whether the change selects no records, and therefore succeeds whatever its lease. */
export function isNoOp(change: LeaseChange): boolean {
  if (change.kind === "extend" || (change.kind === "ack" && change.upTo !== undefined)) return false;
  return change.offsets?.length === 0;
}

/** A change is applied entirely or not at all. */
export function applyChange(
  leased: LeasedPartition | undefined,
  change: LeaseChange,
  { settings, deliveries, now }: ChangeContext,
): ChangeOutcome {
  if (isNoOp(change)) return DONE;
  const { claim } = change;
  if (leased === undefined || claim === null) return FENCED;
  const lease = leased.claimed(claim, now);
  if (change.kind === "extend") {
    if (lease === null) return FENCED;
    const ms = change.ms ?? settings?.visibilityTimeoutMs ?? lease.lengthMs;
    return leased.extend(lease, ms, now) ? { error: null, expiresMs: now.wallMs + ms } : FENCED;
  }
  const listed = change.offsets === undefined ? null : new Set(change.offsets);
  const foreign = new Set(listed);
  if (listed !== null) { for (const offset of lease?.offsets ?? []) foreign.delete(offset); }
  if (change.kind === "ack") {
    for (const offset of foreign) if (!leased.isOffsetFinished(offset)) return FENCED;
    if (lease === null) {
      return (listed !== null && change.upTo === undefined) || leased.isLeaseFinished(claim) ? DUPLICATE : FENCED;
    }
    const upTo = change.upTo ?? (listed === null ? Infinity : -1);
    const before = leased.unfinished;
    leased.acknowledge(lease, (offset) => offset <= upTo || listed?.has(offset) === true);
    deliveries.acked += before - leased.unfinished;
    return foreign.size > 0 ? DUPLICATE : DONE;
  }
  if (lease === null || foreign.size > 0) return FENCED;
  const isSelected = (offset: Offset): boolean => listed?.has(offset) ?? true;
  deliveries[change.kind === "nack" ? "nacked" : "released"] += listed?.size ?? lease.offsets.length;
  if (change.kind === "release") {
    leased.giveBack(lease, isSelected, { kind: "release", delayMs: 0 }, now);
    return DONE;
  }
  // The secret is random, so it provides the jitter and the state machine stays deterministic.
  const jitter = Number.parseInt(lease.secret.slice(-4), 16) / 0x1_0000 || 0;
  const delayMs = change.delayMs ?? backoffMs((settings ?? QUEUE_DEFAULTS).backoff, lease.attempt, jitter);
  leased.giveBack(lease, isSelected, { kind: change.isDead ? "dead" : "nack", delayMs, reason: change.reason }, now);
  return DONE;
}

/**
 * Returns the offsets that a transaction acknowledges, or null unless the lease still holds every offset that `ack` names.
 * Unlike a plain acknowledgment, a repeated one must fail, because its output would be written twice.
 */
export function offsetsToPin({ offsets: held }: Lease, { offsets, upTo }: LeaseAck): readonly Offset[] | null {
  if (offsets === undefined && upTo === undefined) return held;
  const named = new Set(offsets);
  if (upTo !== undefined) named.add(upTo);
  if (held.filter((offset) => named.has(offset)).length < named.size) return null;
  return held.filter((offset) => offset <= (upTo ?? -1) || named.has(offset));
}
