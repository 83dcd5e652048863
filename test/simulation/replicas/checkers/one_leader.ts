import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** Election safety (I1): each epoch has at most one leader. */
export function oneLeader(): ReplicaChecker {
  const leaders: string[] = [];
  return {
    stepped({ isElectedLeader, epoch, name }) {
      if (!isElectedLeader || (leaders[epoch] ??= name) === name) return;
      throw new Violation("I1", `${leaders[epoch]} and ${name} both lead epoch ${epoch}`);
    },
  };
}
