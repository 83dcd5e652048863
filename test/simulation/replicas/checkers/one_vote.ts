import { Violation } from "../../observation.ts";
import { nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I7: a replica votes for at most one candidate per epoch, and persists its vote before sending it. */
export function oneVote(): ReplicaChecker {
  const votes = new Map<string, string>();
  return {
    promised(from, to, message, durable) {
      const isVote = message.kind === "RequestVote" || message.kind === "SuspectVote" ||
        (message.kind === "VoteReply" && message.isGranted);
      if (!isVote) return;
      const voter = `${nameOf(from)} in epoch ${message.epoch}`;
      const chosen = nameOf(message.kind === "RequestVote" ? from : to);
      if ((votes.get(voter) ?? chosen) !== chosen) throw new Violation("I7", `${voter} votes twice`);
      votes.set(voter, chosen);
      if (durable?.epoch === message.epoch && (durable.votedFor === null || nameOf(durable.votedFor) !== chosen)) {
        throw new Violation("I7", `${voter} votes for ${chosen} without persisting the vote`);
      }
    },
  };
}
