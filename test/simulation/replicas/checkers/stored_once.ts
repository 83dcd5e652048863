import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I21, I22: a producer's batch is in a log once, behind the one that it made before, whoever leads. */
export function storedOnce(): ReplicaChecker {
  return {
    proposes({ name }, { producerId, sequence, before }) {
      if (producerId === null) return;
      let last = before;
      while (last !== undefined && last.producerId !== producerId) last = last.before;
      const due = last === undefined ? 0 : last.sequence + last.records.length;
      if (sequence === due) return;
      throw new Violation("I21", `${name} appends sequence ${sequence} of producer ${producerId}, where ${due} is due`);
    },
  };
}
