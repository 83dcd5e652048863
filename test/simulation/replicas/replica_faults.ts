/** What happens to a partition's replicas, beside `HOST_FAULTS`. */
import { LIMITS } from "../../../src/base/limits.ts";
import { corruptHost, CORRUPTION } from "../hosts/corruption.ts";
import { type Faults, linksOf, type Strike } from "../hosts/host_faults.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

/** Drawn apart from the others, see `drawCorruption`. */
export const REPLICA_CORRUPTION: Faults<ReplicasWorld> = {
  [CORRUPTION]: async (strike) => {
    const { world, host } = strike;
    const victims = new Set([...world.victims, host]);
    if (victims.size > world.corruptionsMax) return;
    world.victims.add(host);
    world.ledger.mayHaveLost(host.node);
    await corruptHost(strike, () => host.isCorrupt = true);
  },
};

export const REPLICA_FAULTS: Faults<ReplicasWorld> = {
  "hand-over": ({ world, host }) => void world.leaders[0]?.replica.handOverTo(host.node),
  // A firewall that refuses connections looks like a process that has ended.
  "false alarm": ({ world, host }) => world.network.tellStopped(host),
  // It goes on taking records while one or two others lead: the logs part.
  "leader taken for dead": async ({ world, host: next, random }) => {
    const host = world.hosts.find(({ isLeading }) => isLeading) ?? next;
    const links = linksOf({ world, host }).flat();
    world.network.tellStopped(host);
    for (const link of links) world.networks.block(...link);
    await world.sleep(random.between(50, 400));
    for (const { replica } of world.leaders) replica.handOverTo(random.pick(world.members));
    await world.sleep(random.between(50, 800));
    for (const link of links) world.networks.unblock(...link);
  },
  "lost replica": ({ world, host }) => {
    // The others must have all that it had, and be a majority.
    if (world.members.length < 3 || !world.isHealthy || [...world.victims].some((victim) => victim !== host)) return;
    world.probes.sometimes("a replica was made again");
    world.lostMs = world.nowMs;
    host.loseDisk();
  },
  "move": (strike) => reassign(strike, Math.max(strike.world.members.length, 3)),
  "more or fewer replicas": (strike) => reassign(strike, strike.random.between(1, 5)),
};

/** At any time, also while the voters are on their way to other nodes. Replicas that are not wanted run on. */
function reassign({ world, random }: Strike<ReplicasWorld>, count: number): void {
  // Two voters do not survive the loss of a disk, and that holds for one whose last answer is still on its way.
  if (count < 3 && world.nowMs - world.lostMs < LIMITS.raftHeartbeatMs) return;
  // Corrupt replicas stay a minority.
  if (world.victims.size > 0 && count <= 2 * world.victims.size) return;
  const nodes = Array.from({ length: world.configuration.hostsMax }, (_, at) => at + 1);
  while (nodes.length > count) nodes.splice(random.below(nodes.length), 1);
  world.assign(nodes);
}
