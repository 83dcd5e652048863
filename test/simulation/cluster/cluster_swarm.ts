/** The configuration that a seed draws first for a run of a whole cluster. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { StorageEngine } from "../../../src/cluster/partition_store.ts";
import { CORRUPTION, drawCorruption } from "../hosts/corruption.ts";
import { drawHosts, type HostsConfiguration } from "../hosts/hosts_run.ts";
import { CLUSTER_FAULTS } from "./cluster_faults.ts";

export interface ClusterConfiguration extends HostsConfiguration {
  readonly nodes: number;
  /** Virtual time of clients and faults, before everything heals. */
  readonly durationMs: number;
  readonly clients: number;
  readonly topics: number;
  readonly partitionsMax: number;
  readonly thinkMs: number;
  readonly segmentBytes: number;
  readonly engine: StorageEngine;
  /** One of so many answers to clients is lost with its connection. */
  readonly lostAnswerOneIn: number;
  /** Faults begin before the nodes have found each other. */
  readonly hasEarlyFaults: boolean;
  /** One of so many steps of the administrator deletes a topic; 0: none does, and no topic is made later. */
  readonly deleteOneIn: number;
  /** Groups whose positions are committed. */
  readonly groups: number;
  /** Of one more group, which they join and leave. */
  readonly groupMembers: number;
  /** Users get rights and lose them. */
  readonly hasUsers?: boolean;
}

/** What a named scenario fixes. `cluster` fixes nothing. */
export const CLUSTER_SCENARIOS: Readonly<Record<string, Partial<ClusterConfiguration>>> = {
  cluster: {},
  "cluster-five": { nodes: 5 },
  "cluster-moves": { faults: ["move", "move", "crash at an effect", "cut off"], faultEveryMs: 300 },
  "cluster-corruption": {
    faults: [CORRUPTION, CORRUPTION, CORRUPTION, "kill", "stop", "cut off", "power of all"],
    faultEveryMs: 500,
  },
  "cluster-access": { hasUsers: true, deleteOneIn: 0 },
  "cluster-calm": { faults: [] },
  "cluster-power": {
    ...{ faults: ["power", "power of all", "power of all"], faultEveryMs: 1_500, hasEarlyFaults: false, thinkMs: 40 },
    // Most of the time something is not synced yet.
    diskTiming: { cachedUs: 50, syncUs: 100_000, stallOneIn: 1_000, stallUs: 0 },
  },
};

export function drawCluster(random: SimulatedRandom, scenario: string): ClusterConfiguration {
  const thinkMs = random.pick([40, 100, 250]);
  const drawn: ClusterConfiguration = {
    nodes: 3,
    // Busy runs are short ones: all cost about the same.
    durationMs: 8_000 + 50 * thinkMs,
    clients: random.between(1, 3),
    topics: random.between(1, 2),
    partitionsMax: random.between(1, 3),
    thinkMs,
    segmentBytes: random.pick([4_000, 20_000, 1_000_000]),
    engine: random.pick(["log", "log", "lsm"]),
    lostAnswerOneIn: random.pick([20, 1_000]),
    ...drawHosts(random, Object.keys(CLUSTER_FAULTS)),
    hasEarlyFaults: random.chance(1, 4),
    deleteOneIn: random.pick([0, 2, 4]),
    groups: random.pick([0, 1]),
    groupMembers: random.pick([0, 2]),
  };
  // With tiered storage, the last phase restores a new cluster from nothing.
  const corruption = scenario === "bucket" ? [] : drawCorruption(random);
  return { ...drawn, faults: [...drawn.faults, ...corruption], ...CLUSTER_SCENARIOS[scenario] };
}
