import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I21, I22: each batch of a producer is appended exactly once and in sequence order, across leader changes. */
export function storedOnce(): ReplicaChecker {
  return {
    proposes({ name }, { producerId, sequence, before }) {
      if (producerId === null) return;
      let last = before;
      while (last !== undefined && last.producerId !== producerId) last = last.before;
      const expected = last === undefined ? 0 : last.sequence + last.records.length;
      if (sequence === expected) return;
      throw new Violation(
        "I21",
        `${name} appends sequence ${sequence} of producer ${producerId}, expected ${expected}`,
      );
    },
  };
}
