import { Violation } from "../../observation.ts";
import { type Ledger, nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I12: the log up to the match offset in a follower's AppendReply is durable on the follower, and identical to the log
 * of that epoch's leader.
 */
export function validAppendReplies(ledger: Ledger): ReplicaChecker {
  return {
    sent({ name, log, epoch }, { to, message }) {
      if (message.kind !== "AppendReply" || message.matchOffset === 0 || message.epoch !== epoch) return;
      const { matchOffset } = message;
      const entry = ledger.before(log, matchOffset);
      if (entry === undefined || matchOffset > Math.max(log.durableOffset, log.startOffset)) {
        throw new Violation(
          "I12",
          `${name} acknowledged ${matchOffset}, but is only durable up to ${log.durableOffset}`,
        );
      }
      const leader = ledger.replicas.get(nameOf(to))!;
      if (!leader.isElectedLeader || leader.epoch !== epoch || leader.log.failure !== null) return;
      if (ledger.before(leader.log, matchOffset) === entry) return;
      throw new Violation("I12", `${name} acknowledged ${matchOffset}, where its leader has a different record`);
    },
  };
}
