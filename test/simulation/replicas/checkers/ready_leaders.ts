import { Violation } from "../../observation.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I16, I24: a leader serves only when it knows what earlier ones have shown. So high watermark and log start never fall
 * for a client that does not go back to an older epoch.
 */
export function readyLeaders(): ReplicaChecker {
  let shown = { epoch: 0, startOffset: 0, highWatermark: 0 };
  return {
    stepped({ name, isClosed }, served) {
      if (isClosed || !served.isLeader || served.epoch < shown.epoch) return;
      const { epoch, startOffset, highWatermark } = served;
      if (startOffset < shown.startOffset || highWatermark < shown.highWatermark) {
        const before = `${shown.startOffset} to ${shown.highWatermark}`;
        throw new Violation("I16", `${name} serves ${startOffset} to ${highWatermark}, after ${before} was served`);
      }
      shown = { epoch, startOffset, highWatermark };
    },
  };
}
