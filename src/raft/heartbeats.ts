import type { Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";

/**
 * Schedules a group's heartbeats. All groups on a node send them at the same times, so that their messages share a
 * frame.
 *
 * A group is idle when its log has not grown for a while. It then sends heartbeats less often, and its replicas extend
 * their timeouts by the same amount. Each replica detects idleness independently. A disagreement costs only a pre-vote,
 * because safety never depends on timing.
 */
export class Heartbeats {
  #endOffset: Offset = -1;
  #grewMs = 0;
  #isIdle = false;
  #lastMs = 0;

  /** The time added to the election timeout. */
  get graceMs(): number {
    return this.#isIdle ? LIMITS.raftIdleHeartbeatMs - LIMITS.raftHeartbeatMs : 0;
  }

  /** Called with the log end offset for each heartbeat sent and each append accepted. */
  recordEndOffset(endOffset: Offset, nowMs: number): void {
    if (endOffset !== this.#endOffset) [this.#endOffset, this.#grewMs] = [endOffset, nowMs];
    this.#isIdle = nowMs - this.#grewMs >= LIMITS.raftIdleAfterMs;
  }

  /** Records that the leader is sending a heartbeat now. */
  recordSent(nowMs: number): void {
    this.#lastMs = nowMs;
  }

  /**
   * `settledOffset` is the log end offset if every replica has reached it and replied to the last heartbeat, otherwise
   * null.
   */
  dueMs(settledOffset: Offset | null): number {
    const isIdle = this.#isIdle && settledOffset === this.#endOffset;
    const intervalMs = isIdle ? LIMITS.raftIdleHeartbeatMs : LIMITS.raftHeartbeatMs;
    return (Math.floor(this.#lastMs / intervalMs) + 1) * intervalMs;
  }
}
