/** The swarm configuration of a cluster run, drawn from the seed before anything else. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { StorageEngine } from "../../../src/cluster/partition_store.ts";
import { CORRUPTION, drawCorruption } from "../hosts/corruption.ts";
import { drawHosts, type HostsConfiguration } from "../hosts/hosts_run.ts";
import { drawJournalBytes } from "../swarm.ts";
import { LATE_REQUESTS, LATE_RPCS } from "../transactions/transaction_faults.ts";
import { CLUSTER_FAULTS, FULL_QUEUE, GRAY_FAULTS, WRONG_CLOCK } from "./cluster_faults.ts";
import { EMPTY_DISK, MEMBERSHIP_CHANGES, UPGRADE } from "./operator.ts";

export interface ClusterConfiguration extends HostsConfiguration {
  readonly nodes: number;
  /** Whether the only node runs without `--cluster`. */
  readonly isStandalone?: boolean;
  /** Virtual time during which clients and faults are active, before all faults are healed. */
  readonly durationMs: number;
  readonly clients: number;
  readonly topics: number;
  readonly partitionsMax: number;
  readonly thinkMs: number;
  readonly segmentBytes: number;
  readonly engine: StorageEngine;
  readonly journalBytes: number;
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
  /** Whether principals repeat requests with ids on a topic that gains partitions. See `dedup_callers.ts`. */
  readonly hasDedupCallers?: boolean;
  /** Whether a client schedules and cancels records. See `scheduling_client.ts`. */
  readonly hasDelayedRecords?: boolean;
  /** Whether clients use Durable Streams. See `stream_sessions.ts`. */
  readonly hasStreams?: boolean;
  /** Whether workers and a push endpoint process jobs. See `queue/queue_scenario.ts`. */
  readonly hasQueues?: boolean;
  /** Whether classic and KIP-848 members share groups. See `consumers/consumer_scenario.ts`. */
  readonly hasConsumers?: boolean;
  /** What the operator does while faults are active. See `operator.ts`. */
  readonly operations: readonly string[];
  /** Whether the run ends with a failure that never heals. See `permanent_failure.ts`. */
  readonly hasPermanentFailure: boolean;
}

const CONSUMERS: Partial<ClusterConfiguration> = {
  hasConsumers: true,
  clients: 0,
  topics: 0,
  groups: 0,
  groupMembers: 0,
  deleteOneIn: 0,
  durationMs: 12_000,
};

/** The settings that each named scenario overrides. `cluster` overrides none. */
export const CLUSTER_SCENARIOS: Readonly<Record<string, Partial<ClusterConfiguration>>> = {
  cluster: {},
  "cluster-five": { nodes: 5 },
  "cluster-moves": { faults: ["move", "move", "crash after disk effect", "isolation"], faultEveryMs: 300 },
  "cluster-corruption": {
    faults: [CORRUPTION, CORRUPTION, CORRUPTION, "kill", "stop", "isolation", "cluster power loss"],
    faultEveryMs: 500,
  },
  "cluster-members": { operations: MEMBERSHIP_CHANGES, durationMs: 20_000, thinkMs: 250 },
  "cluster-replacements": { operations: [EMPTY_DISK], durationMs: 20_000, thinkMs: 250 },
  "cluster-observers": { operations: MEMBERSHIP_CHANGES, thinkMs: 250, hasPermanentFailure: true },
  "cluster-upgrade": { operations: [UPGRADE, ...MEMBERSHIP_CHANGES], thinkMs: 250 },
  "cluster-gray": {
    faults: [...Object.keys(GRAY_FAULTS), FULL_QUEUE, "one-way partition", "bridge", "kill"],
    hasPermanentFailure: true,
  },
  "cluster-clocks": {
    faults: [WRONG_CLOCK, WRONG_CLOCK, "clock jump", "kill", "isolation", "cluster power loss"],
    faultEveryMs: 700,
    segmentBytes: 4_000,
  },
  "cluster-access": { hasUsers: true, deleteOneIn: 0 },
  "cluster-delayed": {
    hasDelayedRecords: true,
    clients: 0,
    topics: 1,
    groups: 0,
    groupMembers: 0,
    deleteOneIn: 0,
    thinkMs: 100,
    durationMs: 10_000,
  },
  "cluster-streams": {
    hasStreams: true,
    clients: 0,
    topics: 1,
    groups: 0,
    groupMembers: 0,
    deleteOneIn: 0,
    thinkMs: 100,
    durationMs: 12_000,
  },
  "cluster-dedup": {
    hasDedupCallers: true,
    clients: 0,
    topics: 1,
    groups: 0,
    groupMembers: 0,
    deleteOneIn: 0,
    thinkMs: 100,
    durationMs: 10_000,
  },
  "cluster-queue": {
    hasQueues: true,
    clients: 0,
    topics: 1,
    groups: 0,
    groupMembers: 0,
    deleteOneIn: 0,
    thinkMs: 100,
    durationMs: 15_000,
    hasPermanentFailure: false,
  },
  "cluster-consumers": CONSUMERS,
  "single-consumers": { ...CONSUMERS, nodes: 1 },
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

/** See `weeks_world.ts`, which has its own workload. */
const WEEKS: Partial<ClusterConfiguration> = {
  faults: [],
  topics: 1,
  groups: 0,
  groupMembers: 0,
  diskTiming: { cachedUs: 5, syncUs: 200, stallOneIn: 1, stallUs: 0 },
};

/** The initial numbers of nodes, for the scenarios that do not always start with three. */
const NODE_COUNTS: Readonly<Record<string, readonly number[]>> = {
  "cluster-observers": [4, 6, 7],
  "cluster-upgrade": [3, 3, 4, 6],
  "cluster-gray": [3, 3, 4, 5],
};

/** Adds gray failures, membership changes and permanent failures to some runs of the default scenario. */
function withOperations(drawn: ClusterConfiguration, random: SimulatedRandom): ClusterConfiguration {
  const hasOperator = random.chance(1, 4);
  return {
    ...drawn,
    faults: [...drawn.faults, ...Object.keys(GRAY_FAULTS).filter(() => random.chance(1, 3))],
    operations: [UPGRADE, ...MEMBERSHIP_CHANGES].filter(() => random.chance(1, 2) && hasOperator),
    hasPermanentFailure: random.chance(1, 3),
  };
}

/** The host faults that need no other host. */
const LOCAL_FAULTS = [
  "kill",
  "stop",
  "power",
  "crash after disk effect",
  "pause",
  "failed sync",
  "disk full",
  "clock jump",
];

/** See `transactions_world.ts`, which has its own workload. */
function withTransactions(
  drawn: ClusterConfiguration,
  random: SimulatedRandom,
  isStandalone: boolean,
): ClusterConfiguration {
  const some = (faults: readonly string[]) => faults.filter(() => random.chance(2, 3));
  const own = some([LATE_RPCS, LATE_REQUESTS, "crash at a transition", "corrupt snapshot"]);
  const shared = { ...drawn, thinkMs: 150, durationMs: 4_000, faultEveryMs: random.pick([300, 700]) };
  if (isStandalone) {
    return {
      ...shared,
      nodes: 1,
      isStandalone,
      faults: [...own, ...drawn.faults.filter((fault) => LOCAL_FAULTS.includes(fault))],
    };
  }
  const gray = Object.keys(GRAY_FAULTS).filter(() => random.chance(1, 4));
  const elections = some(["isolation at a transition", "leadership transfers"]);
  const faults = [...own, ...elections, ...elections, ...drawn.faults, ...gray, ...drawCorruption(random)];
  // Other scenarios cover small TCP segments, which would double the cost of a run.
  const networkTiming = { ...drawn.networkTiming, segmentBytesMax: 65_536 };
  return { ...shared, thinkMs: 350, durationMs: 6_000, networkTiming, faults };
}

export function drawCluster(random: SimulatedRandom, scenario: string): ClusterConfiguration {
  const thinkMs = random.pick([40, 100, 250]);
  const drawn: ClusterConfiguration = {
    nodes: random.stream("nodes").pick(NODE_COUNTS[scenario] ?? [3]),
    // Busier runs are shorter, so that all runs cost about the same.
    durationMs: 8_000 + 50 * thinkMs,
    clients: random.between(1, 3),
    topics: random.between(1, 2),
    partitionsMax: random.between(1, 3),
    thinkMs,
    segmentBytes: random.pick([4_000, 20_000, 1_000_000]),
    engine: random.pick(["log", "log", "lsm"]),
    journalBytes: drawJournalBytes(random),
    lostResponseOneIn: random.pick([20, 1_000]),
    ...drawHosts(random, Object.keys(CLUSTER_FAULTS)),
    hasEarlyFaults: random.chance(1, 4),
    deleteOneIn: random.pick([0, 2, 4]),
    groups: random.pick([0, 1]),
    groupMembers: random.pick([0, 2]),
    operations: [],
    hasPermanentFailure: false,
  };
  if (scenario === "cluster-weeks") return { ...drawn, ...WEEKS };
  if (scenario.endsWith("transactions")) return withTransactions(drawn, random, scenario === "transactions");
  // No corruption with tiered storage, because its last phase restores a new cluster from empty disks.
  const corruption = scenario === "bucket" ? [] : drawCorruption(random);
  const faulty = { ...drawn, faults: [...drawn.faults, ...corruption] };
  const hasOperations = scenario === "cluster" || scenario === "cluster-queue";
  const configuration = {
    ...hasOperations ? withOperations(faulty, random.stream("operations")) : faulty,
    ...CLUSTER_SCENARIOS[scenario],
  };
  // A corrupt replica and a lost disk together can be a majority.
  const faults = configuration.faults.filter((fault) => fault !== CORRUPTION || configuration.operations.length === 0);
  return { ...configuration, faults };
}
