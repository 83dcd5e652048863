/** Faults that are specific to the replicas world, in addition to `HOST_FAULTS`. */
import { corruptHost, CORRUPTION } from "../hosts/corruption.ts";
import { type Faults, type Injection, linksOf } from "../hosts/host_faults.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

/** Enabled separately from the other faults, see `drawCorruption`. */
export const REPLICA_CORRUPTION: Faults<ReplicasWorld> = {
  [CORRUPTION]: async (injection) => {
    const { world, host } = injection;
    const victims = new Set([...world.victims, host]);
    if (victims.size > world.corruptionsMax) return;
    world.victims.add(host);
    world.ledger.mayHaveLost(host.node);
    await corruptHost(injection, () => host.isCorrupt = true);
  },
};

export const REPLICA_FAULTS: Faults<ReplicasWorld> = {
  "leadership transfer": ({ world, host }) => void world.leaders[0]?.replica.transferLeadershipTo(host.node),
  // A firewall that refuses connections is indistinguishable from a process that has exited.
  "false failure report": ({ world, host }) => world.network.notifyStopped(host),
  // The isolated leader keeps accepting records while one or two others become leader, so the logs diverge.
  "leader presumed dead": async ({ world, host: next, random }) => {
    const host = world.hosts.find(({ isLeading }) => isLeading) ?? next;
    const links = linksOf({ world, host }).flat();
    world.network.notifyStopped(host);
    for (const link of links) world.networks.block(...link);
    await world.sleep(random.between(50, 400));
    for (const { replica } of world.leaders) replica.transferLeadershipTo(random.pick(world.members));
    await world.sleep(random.between(50, 800));
    for (const link of links) world.networks.unblock(...link);
  },
  "lost replica": (injection) => {
    const { world, host, random } = injection;
    // The other replicas must have all of its records and form a majority.
    if (world.members.length < 3 || !world.isHealthy || [...world.victims].some((victim) => victim !== host)) return;
    world.probes.sometimes("a replica was recreated");
    host.loseDisk();
    // The leader must not shrink to a voter set that needs the lost replica, although its last reply is still in flight.
    if (world.hasFault("resize") && random.chance(1, 2)) reassign(injection, random.between(1, 2));
  },
  "move": (injection) => reassign(injection, Math.max(injection.world.members.length, 3)),
  "resize": (injection) => reassign(injection, injection.random.between(1, 5)),
};

/** Reassigns the partition, even during another reassignment. Replicas that are no longer assigned keep running. */
function reassign({ world, random }: Injection<ReplicasWorld>, count: number): void {
  // Corrupt replicas must stay a minority.
  if (world.victims.size > 0 && count <= 2 * world.victims.size) return;
  const nodes = Array.from({ length: world.configuration.hostsMax }, (_, at) => at + 1);
  while (nodes.length > count) nodes.splice(random.below(nodes.length), 1);
  world.assign(nodes);
}
