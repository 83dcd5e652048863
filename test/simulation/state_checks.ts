/**
 * Checks the broker's internal state after every event: watermarks (I24, I26), durability (I18) and memory limits
 * (I47).
 */
import { checkMemoryLimits } from "./checkers/memory_limits.ts";
import type { World } from "./world.ts";

export function checkState(world: World): void {
  const { running } = world.node;
  if (running === null) return;
  world.probes.sometimes("compaction removed records", running.broker.counters.compactionRemovedRecords > 0);
  world.probes.sometimes("a key index was rebuilt", running.broker.counters.keyIndexRebuilds > 0);
  for (const connection of running.listener.connections) {
    const { requestsInFlight } = connection;
    checkMemoryLimits(connection, world.configuration);
    world.probes.sometimes(
      "a connection reached its in-flight request limit",
      requestsInFlight > 1 && requestsInFlight === world.configuration.connectionRequestsInFlightMax,
    );
  }
  for (const slot of world.model.slots) {
    if (slot.topic === null || slot.isExclusive) continue;
    const states = running.broker.ownPartitions(slot.name);
    for (const partition of slot.topic.partitions) {
      const state = states[partition.partition];
      if (state === undefined || state.offline !== undefined) continue;
      const { start, end, highWatermark } = state;
      if (!(start <= highWatermark && highWatermark <= end)) {
        world.violate("I24", `${partition.name}: log start ${start}, high watermark ${highWatermark}, end ${end}`);
      }
      if (highWatermark < partition.durableEnd && !partition.isCorrupt) {
        world.violate(
          "I18",
          `${partition.name}: high watermark ${highWatermark} is below the durable end ${partition.durableEnd}`,
        );
      }
      if (start > partition.logStart && start > partition.trimRequestedMax && !partition.topic.hasRetention) {
        world.violate(
          "I26",
          `${partition.name}: the log starts at ${start}, but trims only reached ${partition.trimRequestedMax}`,
        );
      }
      if (partition.topic.hasRetention && start > Math.max(partition.trimRequestedMax, partition.logStart)) {
        world.probes.sometimes("retention advanced the log start offset");
      }
    }
  }
}
