import type { Epoch, NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { isIn, isMajority } from "../raft/quorum.ts";
import type { RaftGroup } from "../raft/raft_group.ts";
import type { VoterSet } from "../raft/raft_log.ts";

/**
 * Makes a leader with a stalled disk give up its leadership. It cannot persist a vote, so it does that only if the
 * healthy voters are a majority without it. Otherwise it stays leader and serves what it can.
 */
export class StalledLeader {
  /** Since when the other voters have been able to take over in `epoch`. */
  #handover: { readonly epoch: Epoch; readonly sinceMs: number; lastMs: number } | null = null;

  /** Call it on each tick while this replica is the leader and its disk is stalled. */
  tick(group: RaftGroup, voters: VoterSet, isDiskStalled: (node: NodeId) => boolean, nowMs: number): void {
    const contactMsMax = LIMITS.raftElectionMs + LIMITS.raftIdleHeartbeatMs;
    const healthy = group.followers.filter(({ replica, hasReplied, lastReplyMs, isFull }) =>
      isIn(voters, replica) && hasReplied && nowMs - lastReplyMs < contactMsMax && !isFull &&
      !isDiskStalled(replica.node)
    );
    if (!isMajority(healthy.length, voters.length)) return void (this.#handover = null);
    if (this.#handover?.epoch !== group.epoch || nowMs - this.#handover.lastMs > contactMsMax) {
      this.#handover = { epoch: group.epoch, sinceMs: nowMs, lastMs: nowMs };
    }
    this.#handover.lastMs = nowMs;
    const waitedMs = nowMs - this.#handover.sinceMs - LIMITS.stalledLeaderGraceMs;
    // A transfer cannot complete if the successor needs records that this node cannot read.
    if (waitedMs >= LIMITS.raftElectionMs) return group.resign(nowMs);
    if (waitedMs < 0 || !group.acceptsAppends) return;
    const successor = healthy.reduce((best, other) => other.matchOffset > best.matchOffset ? other : best);
    group.transferTo(successor.replica, nowMs);
  }
}
