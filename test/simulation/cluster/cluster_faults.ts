/** Faults that are specific to full clusters, in addition to `HOST_FAULTS`. */
import { corruptHost, CORRUPTION } from "../hosts/corruption.ts";
import type { Faults } from "../hosts/host_faults.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

/**
 * Enabled separately from the other faults, see `drawCorruption`. Corruption can stay undetected for a long time, so it
 * is limited to one host.
 */
export const CLUSTER_CORRUPTION: Faults<ClusterWorld> = {
  [CORRUPTION]: async (strike) => {
    const { world } = strike;
    // Until the cluster has formed, a node's data is not replicated.
    if (world.topics.length === 0 || strike.host.broker === null) return;
    await corruptHost({ ...strike, host: world.victim ??= strike.host }, () => {});
  },
};

export const CLUSTER_FAULTS: Faults<ClusterWorld> = {
  "lost connections": ({ world, host, random }) =>
    world.networks.resetBetween(host.name, random.pick(world.hosts).name),
  // Reassigns a partition to any number of random nodes, even during another reassignment or the deletion of its topic.
  "move": ({ world, host: { broker, process }, random }) => {
    const nodes = world.hosts.map((_, at) => at + 1).filter(() => random.chance(2, 3));
    // A corrupt replica must stay a minority of every partition.
    if (world.hasFault(CORRUPTION) && nodes.length < 3) return;
    if (broker === null || world.topics.length === 0 || nodes.length === 0) return;
    const { topic, partition } = random.pick(random.pick(world.topics).partitions);
    const move = () =>
      broker.placement.reassign(topic, [[partition, nodes]])
        .then(() => world.probes.sometimes("a reassignment started"), (thrown) => void failureOf(thrown));
    process!.events.sleep(() => void world.guard(move));
  },
};
