import type { Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";

/**
 * When a group's heartbeats are due. All groups of a node beat at the same moments, so that their messages share a frame.
 *
 * A group is quiet when its log has not grown for a while. Then it beats less often, and its replicas wait so much longer
 * for each other. Each replica sees that by itself. If they disagree, it costs a pre-vote: safety never rests on time.
 */
export class Heartbeats {
  #endOffset: Offset = -1;
  #grewMs = 0;
  #isQuiet = false;
  #lastMs = 0;

  /** What is added to an election timeout. */
  get graceMs(): number {
    return this.#isQuiet ? LIMITS.raftIdleHeartbeatMs - LIMITS.raftHeartbeatMs : 0;
  }

  /** Where the log ends, with each heartbeat that is sent and each append that is taken. */
  recordEndOffset(endOffset: Offset, nowMs: number): void {
    if (endOffset !== this.#endOffset) [this.#endOffset, this.#grewMs] = [endOffset, nowMs];
    this.#isQuiet = nowMs - this.#grewMs >= LIMITS.raftIdleAfterMs;
  }

  /** The leader sends one now. */
  begin(nowMs: number): void {
    this.#lastMs = nowMs;
  }

  /** `settledOffset`: the log's end, if every replica has it and has answered the last heartbeat. */
  dueMs(settledOffset: Offset | null): number {
    const isQuiet = this.#isQuiet && settledOffset === this.#endOffset;
    const everyMs = isQuiet ? LIMITS.raftIdleHeartbeatMs : LIMITS.raftHeartbeatMs;
    return (Math.floor(this.#lastMs / everyMs) + 1) * everyMs;
  }
}
