/** The swarm configuration of a replicas run, drawn from the seed before anything else. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { LogSettings } from "../../../src/storage/partition_log.ts";
import { COMPACTION } from "../../storage/compaction/compaction_fixture.ts";
import { journaledSegments, type LogEngine, lsmEngine } from "../../storage/log_engines.ts";
import { SETTINGS } from "../../storage/log_fixture.ts";
import { CORRUPTION, drawCorruption } from "../hosts/corruption.ts";
import { drawHosts, type HostsConfiguration } from "../hosts/hosts_run.ts";
import { drawJournalBytes } from "../swarm.ts";
import { REPLICA_FAULTS } from "./replica_faults.ts";

export interface ReplicasConfiguration extends HostsConfiguration {
  /** The initial number of replicas. `hostsMax` is the number of hosts available for reassignments. */
  readonly replicas: number;
  readonly hostsMax: number;
  /** Virtual time during which clients and faults are active, before all faults are healed. */
  readonly durationMs: number;
  readonly producers: number;
  readonly thinkMs: number;
  readonly trims: boolean;
  readonly engine: LogEngine;
  readonly log: LogSettings;
  readonly cacheBytes: number;
  /** One in this many frames is lost, and another one is delivered a second time later. */
  readonly lossOneIn: number;
}

/** The settings that each named scenario overrides. `replicas` overrides none. */
export const REPLICAS_SCENARIOS: Readonly<Record<string, Partial<ReplicasConfiguration>>> = {
  "replicas": {},
  "replicas-one": { replicas: 1, hostsMax: 1 },
  "replicas-three": { replicas: 3, hostsMax: 3 },
  "replicas-corruption": {
    replicas: 3,
    hostsMax: 3,
    faultEveryMs: 300,
    faults: [
      CORRUPTION,
      CORRUPTION,
      CORRUPTION,
      "kill",
      "stop",
      "isolation",
      "cluster power loss",
      "leader presumed dead",
    ],
  },
  "replicas-growth": {
    replicas: 1,
    hostsMax: 3,
    faultEveryMs: 150,
    faults: ["move", CORRUPTION, CORRUPTION, "one-way partition", "isolation"],
  },
  "replicas-shrink": {
    replicas: 3,
    hostsMax: 3,
    faultEveryMs: 300,
    faults: ["lost replica", "lost replica", "move", "resize"],
  },
  "replicas-leaders": {
    replicas: 3,
    hostsMax: 3,
    faultEveryMs: 300,
    thinkMs: 40,
    faults: [
      "leadership transfer",
      "leader presumed dead",
      "leader presumed dead",
      "one-way partition",
      "crash after disk effect",
    ],
  },
};

export function drawReplicas(random: SimulatedRandom, scenario: string): ReplicasConfiguration {
  const isCompacted = random.chance(1, 4);
  const thinkMs = random.pick([60, 120, 200]);
  const hosts = drawHosts(random, Object.keys(REPLICA_FAULTS));
  return {
    ...hosts,
    faults: [...hosts.faults, ...drawCorruption(random)],
    faultEveryMs: random.pick([150, 400, 1_000]),
    replicas: random.pick([1, 2, 3, 3, 3, 3, 3, 5]),
    hostsMax: 5,
    durationMs: 4_000 + 50 * thinkMs,
    producers: random.between(1, 3),
    thinkMs,
    trims: random.chance(1, 2),
    engine: random.chance(1, 3) ? lsmEngine("written") : journaledSegments(drawJournalBytes(random)),
    log: {
      ...SETTINGS,
      segmentBytes: random.pick(isCompacted ? [500, 1_000] : [500, 1_500, 1_000_000]),
      ...(isCompacted ? { compaction: { ...COMPACTION, deleteRetentionMs: 0 } } : {}),
    },
    cacheBytes: random.pick([0, 1_000_000]),
    lossOneIn: random.pick([10, 50, 1_000]),
    ...REPLICAS_SCENARIOS[scenario],
  };
}
