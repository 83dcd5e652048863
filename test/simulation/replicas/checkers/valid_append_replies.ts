import { Violation } from "../../observation.ts";
import { type Ledger, nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I12: what a follower answers is durable there, and equal to the log of that epoch's leader. */
export function trueAnswers(ledger: Ledger): ReplicaChecker {
  return {
    sent({ name, log, epoch }, { to, message }) {
      if (message.kind !== "AppendReply" || message.matchOffset === 0 || message.epoch !== epoch) return;
      const { matchOffset } = message;
      const entry = ledger.before(log, matchOffset);
      if (entry === undefined || matchOffset > Math.max(log.durableOffset, log.startOffset)) {
        throw new Violation("I12", `${name} answers ${matchOffset}, and is durable up to ${log.durableOffset}`);
      }
      const leader = ledger.replicas.get(nameOf(to))!;
      if (!leader.leads || leader.epoch !== epoch || leader.log.failure !== null) return;
      if (ledger.before(leader.log, matchOffset) === entry) return;
      throw new Violation("I12", `${name} answers ${matchOffset}, where its leader has another record`);
    },
  };
}
