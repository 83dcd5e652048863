import { Violation } from "../../observation.ts";
import { nameOf } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I7: a replica votes once in an epoch, and its vote is durable before anybody hears of it. */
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
        throw new Violation("I7", `${voter} votes for ${chosen}, and has not stored that`);
      }
    },
  };
}
