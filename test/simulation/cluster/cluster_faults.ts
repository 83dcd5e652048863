/** Faults that are specific to full clusters, in addition to `HOST_FAULTS`. */
import { partitionName } from "../../../src/base/ids.ts";
import { corruptHost, CORRUPTION } from "../hosts/corruption.ts";
import { blockLinks, type Faults, holdFault, linksOf } from "../hosts/host_faults.ts";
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

export const FULL_QUEUE = "full peer queue";
export const WRONG_CLOCK = "wrong clock";
const DAY_MS = 86_400_000;

/** Faults after which a node is up but cannot work. */
export const GRAY_FAULTS: Faults<ClusterWorld> = {
  "stalled disk": async ({ world, host, random }) => {
    host.latency.stall(random.pick(["all", "changes"] as const));
    await holdFault(world, random.between(1, random.pick([3_000, 20_000])));
    host.latency.resume();
  },
  // Runs with this fault have a small `peerUnsentBytesMax`.
  [FULL_QUEUE]: (injection) =>
    blockLinks(
      injection,
      linksOf(injection).filter(() => injection.random.chance(2, 3)).map(([outbound]) => outbound!),
      "congest",
    ),
  "one-way firewall": (injection) => {
    const direction = injection.random.below(2);
    return blockLinks(injection, linksOf(injection).map((both) => both[direction]!), "firewall");
  },
  // The error is far larger than the topics' retention. It is limited to one host, because a majority defines the time.
  [WRONG_CLOCK]: ({ world, host, random }) => {
    const victim = world.clockVictim ??= host;
    victim.moveClock(random.pick([-400, -10, 0, 10, 400]) * DAY_MS - victim.wallOffsetMs);
  },
};

export const CLUSTER_FAULTS: Faults<ClusterWorld> = {
  "lost connections": ({ world, host, random }) =>
    world.networks.resetBetween(host.name, random.pick(world.hosts).name),
  // Reassigns a partition to any number of random nodes, even during another reassignment or the deletion of its topic.
  "move": ({ world, host: { broker, process }, random }) => {
    const nodes = world.hosts.flatMap(({ nodeId }) => random.chance(2, 3) ? nodeId ?? [] : []);
    // A node cannot leave while a partition has more replicas than nodes would remain.
    if (world.changesMembers) nodes.splice(0, nodes.length - 3);
    // A corrupt replica must stay a minority of every partition.
    if (world.hasFault(CORRUPTION) && nodes.length < 3) return;
    if (broker === null || world.topics.length === 0 || nodes.length === 0) return;
    const { topic, partition } = random.pick(random.pick(world.topics).partitions);
    const name = partitionName(topic, partition);
    world.reassigned.set(name, Math.min(nodes.length, world.reassigned.get(name) ?? Infinity));
    const move = () =>
      broker.placement.reassign(topic, [[partition, nodes]])
        .then(() => world.probes.sometimes("a reassignment started"), (thrown) => void failureOf(thrown));
    process!.events.sleep(() => void world.guard(move));
  },
};
