/**
 * Monotonic watermarks (I24, I26): the high watermark and the log start offset never decrease, and only a trim or
 * retention advances the log start offset.
 */
import type { PartitionModel } from "../model.ts";
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

export const watermarks: Checker = (observation) => {
  const { partition } = observation;
  switch (observation.kind) {
    case "acknowledged": {
      const end = observation.first + observation.records.length;
      if (observation.isDurable) partition.durableEnd = Math.max(partition.durableEnd, end);
      return;
    }
    case "read": {
      const { before, highWatermark, logStart } = observation;
      if (highWatermark < Math.min(before.highWatermark, partition.highWatermark)) {
        throw new Violation(
          "I24",
          `${partition.name}: the high watermark decreased from ${before.highWatermark} to ${highWatermark}`,
        );
      }
      moveLogStart(partition, logStart, before.logStart, highWatermark);
      partition.highWatermark = Math.max(partition.highWatermark, highWatermark);
      if (partition.topic.isAlwaysFsync) partition.durableEnd = Math.max(partition.durableEnd, highWatermark);
      return;
    }
    case "out-of-range": {
      const { requested, earliest, tail, before } = observation;
      if (requested >= earliest && requested <= tail) {
        throw new Violation(
          "I25",
          `${partition.name}: offset ${requested} was out of range, but the log spans ${earliest} to ${tail}`,
        );
      }
      if (requested > tail && requested <= before.durableEnd) {
        throw new Violation(
          "I18",
          `${partition.name} ends at ${tail}, but offsets below ${before.durableEnd} were durable`,
        );
      }
      moveLogStart(partition, earliest, 0, tail);
      return;
    }
    case "final":
      if (observation.end < partition.durableEnd && !partition.isCorrupt) {
        throw new Violation(
          "I18",
          `${partition.name} ends at ${observation.end}, but offsets below ${partition.durableEnd} were durable`,
        );
      }
      return;
  }
};

function moveLogStart(partition: PartitionModel, logStart: number, before: number, highWatermark: number): void {
  if (logStart < before) {
    throw new Violation("I26", `${partition.name}: the log start offset decreased from ${before} to ${logStart}`);
  }
  if (logStart > highWatermark) {
    throw new Violation(
      "I26",
      `${partition.name}: the log starts at ${logStart}, above the high watermark ${highWatermark}`,
    );
  }
  if (logStart > partition.trimRequestedMax && !partition.topic.hasRetention) {
    throw new Violation(
      "I26",
      `${partition.name}: the log starts at ${logStart}, but trims only reached ${partition.trimRequestedMax}`,
    );
  }
  partition.logStart = Math.max(partition.logStart, logStart);
}
