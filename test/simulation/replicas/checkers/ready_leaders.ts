import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I16, I24: a leader serves clients only once it knows everything that earlier leaders exposed. The high watermark and
 * the log start offset therefore never decrease for a client that does not return to an older epoch.
 */
export function readyLeaders(): ReplicaChecker {
  let exposed = { epoch: 0, startOffset: 0, highWatermark: 0 };
  return {
    stepped({ name, isClosed }, served) {
      if (isClosed || !served.isLeader || served.epoch < exposed.epoch) return;
      const { epoch, startOffset, highWatermark } = served;
      if (startOffset < exposed.startOffset || highWatermark < exposed.highWatermark) {
        const before = `${exposed.startOffset} to ${exposed.highWatermark}`;
        throw new Violation("I16", `${name} serves ${startOffset} to ${highWatermark}, after ${before} was served`);
      }
      exposed = { epoch, startOffset, highWatermark };
    },
  };
}
