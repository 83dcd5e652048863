/** The swarm configuration of a cluster run, drawn from the seed before anything else. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { StorageEngine } from "../../../src/cluster/partition_store.ts";
import { CORRUPTION, drawCorruption } from "../hosts/corruption.ts";
import { drawHosts, type HostsConfiguration } from "../hosts/hosts_run.ts";
import { CLUSTER_FAULTS } from "./cluster_faults.ts";

export interface ClusterConfiguration extends HostsConfiguration {
  readonly nodes: number;
  /** Virtual time during which clients and faults are active, before all faults are healed. */
  readonly durationMs: number;
  readonly clients: number;
  readonly topics: number;
  readonly partitionsMax: number;
  readonly thinkMs: number;
  readonly segmentBytes: number;
  readonly engine: StorageEngine;
  /** One in this many responses to clients is lost because the connection drops. */
  readonly lostResponseOneIn: number;
  /** Whether faults start before the cluster has formed. */
  readonly hasEarlyFaults: boolean;
  /** One in this many admin steps deletes a topic. With 0, no topic is deleted or created after setup. */
  readonly deleteOneIn: number;
  /** The number of memberless consumer groups that commit offsets. */
  readonly groups: number;
  /** The number of members that join and leave one additional consumer group. */
  readonly groupMembers: number;
  /** Whether users are granted access that is later revoked. */
  readonly hasUsers?: boolean;
}

/** The settings that each named scenario overrides. `cluster` overrides none. */
export const CLUSTER_SCENARIOS: Readonly<Record<string, Partial<ClusterConfiguration>>> = {
  cluster: {},
  "cluster-five": { nodes: 5 },
  "cluster-moves": { faults: ["move", "move", "crash after disk effect", "isolation"], faultEveryMs: 300 },
  "cluster-corruption": {
    faults: [CORRUPTION, CORRUPTION, CORRUPTION, "kill", "stop", "isolation", "cluster power loss"],
    faultEveryMs: 500,
  },
  "cluster-access": { hasUsers: true, deleteOneIn: 0 },
  "cluster-calm": { faults: [] },
  "cluster-power": {
    faults: ["power", "cluster power loss", "cluster power loss"],
    faultEveryMs: 1_500,
    hasEarlyFaults: false,
    thinkMs: 40,
    // Syncs are slow, so there is almost always unsynced data.
    diskTiming: { cachedUs: 50, syncUs: 100_000, stallOneIn: 1_000, stallUs: 0 },
  },
};

export function drawCluster(random: SimulatedRandom, scenario: string): ClusterConfiguration {
  const thinkMs = random.pick([40, 100, 250]);
  const drawn: ClusterConfiguration = {
    nodes: 3,
    // Busier runs are shorter, so that all runs cost about the same.
    durationMs: 8_000 + 50 * thinkMs,
    clients: random.between(1, 3),
    topics: random.between(1, 2),
    partitionsMax: random.between(1, 3),
    thinkMs,
    segmentBytes: random.pick([4_000, 20_000, 1_000_000]),
    engine: random.pick(["log", "log", "lsm"]),
    lostResponseOneIn: random.pick([20, 1_000]),
    ...drawHosts(random, Object.keys(CLUSTER_FAULTS)),
    hasEarlyFaults: random.chance(1, 4),
    deleteOneIn: random.pick([0, 2, 4]),
    groups: random.pick([0, 1]),
    groupMembers: random.pick([0, 2]),
  };
  // No corruption with tiered storage, because its last phase restores a new cluster from empty disks.
  const corruption = scenario === "bucket" ? [] : drawCorruption(random);
  return { ...drawn, faults: [...drawn.faults, ...corruption], ...CLUSTER_SCENARIOS[scenario] };
}
