/** What goes wrong in a whole cluster, beside `HOST_FAULTS`. */
import type { Faults } from "../hosts/host_faults.ts";
import type { ClusterWorld } from "./cluster_world.ts";

export const CLUSTER_FAULTS: Faults<ClusterWorld> = {
  "lost connections": ({ world, host, random }) =>
    world.networks.resetBetween(host.name, random.pick(world.hosts).name),
};
