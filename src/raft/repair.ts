import type { Epoch, Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";

/**
 * The repair of a *suspect* replica: one that may have lost records that it had acknowledged, because recovery truncated
 * its log or because the log was rebuilt empty after corruption.
 *
 * Raft's election rule assumes that a voter still has everything it acknowledged, so a suspect's vote does not count
 * toward a majority. It replicates as usual, and is repaired once it has durably copied a leader's log up to `target`.
 * See "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan et al., FAST 2018).
 */
export class Repair {
  /** Ties a `RepairReply` to this repair. A delayed reply to an earlier one would name a target that is too low. */
  readonly id: number;
  /** The replica's epoch when the loss was noticed. It acknowledged nothing in a later epoch before the loss. */
  readonly epoch: Epoch;
  /** An offset in the current leader's log that covers everything the replica may have lost, or null if unknown. */
  target: Offset | null = null;
  #requests = 0;
  #requestedMs = -Infinity;

  constructor(id: number, epoch: Epoch) {
    this.id = id;
    this.epoch = epoch;
  }

  /** Whether to send a `RepairRequest` now. At most one is sent per heartbeat interval. */
  shouldRequest(nowMs: number): boolean {
    if (nowMs - this.#requestedMs < LIMITS.raftHeartbeatMs) return false;
    this.#requestedMs = nowMs;
    this.#requests += 1;
    return true;
  }

  /** The leader keeps sending heartbeats but does not reply: it runs a version without `RepairRequest`. */
  get isIgnored(): boolean {
    return this.#requests > LIMITS.raftRepairRequestsMax;
  }
}
