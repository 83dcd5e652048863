/** The simulated worlds and their scenarios. */
import { RESUME_PROBES, ResumeWorld } from "./tiered_storage/resume_world.ts";
import { TIERED_STORAGE_PROBES, TieredStorageWorld } from "./tiered_storage/tiered_storage_world.ts";
import { CLUSTER_PROBES } from "./cluster/cluster_probes.ts";
import { CLUSTER_SCENARIOS } from "./cluster/cluster_swarm.ts";
import { ClusterWorld } from "./cluster/cluster_world.ts";
import { WeeksWorld } from "./cluster/weeks_world.ts";
import { PROBES } from "./probes.ts";
import { REPLICAS_SCENARIOS } from "./replicas/replicas_swarm.ts";
import { REPLICAS_PROBES, ReplicasWorld } from "./replicas/replicas_world.ts";
import type { Script } from "./script.ts";
import type { SimulatedRun } from "./simulated_run.ts";
import { SCENARIOS } from "./swarm.ts";
import { TRANSACTION_PROBES, TransactionsWorld } from "./transactions/transactions_world.ts";
import { World } from "./world.ts";

interface WorldKind {
  readonly about: string;
  readonly Run: new (script: Script) => SimulatedRun;
  /** The first scenario overrides nothing, so every probe must fire in a batch of its runs. */
  readonly scenarios: readonly string[];
  readonly probes: readonly string[];
}

export const WORLDS: readonly WorldKind[] = [
  { about: "a single broker", Run: World, scenarios: Object.keys(SCENARIOS), probes: PROBES },
  {
    about: "the replicas of one partition",
    Run: ReplicasWorld,
    scenarios: Object.keys(REPLICAS_SCENARIOS),
    probes: REPLICAS_PROBES,
  },
  { about: "a full cluster", Run: ClusterWorld, scenarios: Object.keys(CLUSTER_SCENARIOS), probes: CLUSTER_PROBES },
  { about: "a cluster that runs for weeks", Run: WeeksWorld, scenarios: ["cluster-weeks"], probes: [] },
  {
    about: "a cluster with tiered storage",
    Run: TieredStorageWorld,
    scenarios: ["bucket"],
    probes: TIERED_STORAGE_PROBES,
  },
  { about: "single brokers that share a bucket", Run: ResumeWorld, scenarios: ["resume"], probes: RESUME_PROBES },
  {
    about: "transactions on a single broker and in a cluster",
    Run: TransactionsWorld,
    scenarios: ["transactions", "cluster-transactions"],
    probes: TRANSACTION_PROBES,
  },
];

/** Returns the world that runs a scenario. Throws a plain `Error` that lists the valid scenarios if it is unknown. */
export function worldOf(scenario: string): WorldKind {
  const world = WORLDS.find(({ scenarios }) => scenarios.includes(scenario));
  if (world !== undefined) return world;
  throw new Error(
    `--scenario must be one of ${WORLDS.flatMap(({ scenarios }) => scenarios).join(", ")}, got ${scenario}`,
  );
}
