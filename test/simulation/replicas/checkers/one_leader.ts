import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I1, election safety: an epoch has one leader at most. */
export function oneLeader(): ReplicaChecker {
  const leaders: string[] = [];
  return {
    stepped({ leads, epoch, name }) {
      if (!leads || (leaders[epoch] ??= name) === name) return;
      throw new Violation("I1", `${leaders[epoch]} and ${name} lead epoch ${epoch}`);
    },
  };
}
