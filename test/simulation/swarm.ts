/**
 * The swarm configuration, drawn from the seed before anything else: sizes, latencies, actors and enabled faults.
 * Omitting random features finds more bugs than enabling all of them in every run.
 */
import type { NetworkTiming } from "../../adapters/simulation/network.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import type { DiskTiming } from "../../adapters/simulation/disk_latency.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import type { Durability } from "../../src/cluster/commit_policy.ts";

export const FAULT_NAMES = [
  "kill",
  "power",
  "stop",
  "crash in recovery",
  "failed sync",
  "failed write",
  "failed read",
  "disk full",
  "no descriptors",
  "slow disk",
  "blocked link",
  "lost connections",
  "clock jump",
  "bit rot",
  "stale sector",
  "corrupt index",
] as const;

export type FaultName = typeof FAULT_NAMES[number];

export interface SwarmConfiguration {
  /** Virtual time during which clients and faults are active, before all faults are healed. */
  readonly durationMs: number;
  readonly clients: number;
  readonly topicSlots: number;
  readonly partitionsMax: number;
  readonly thinkMs: number;
  readonly recordBytesMean: number;
  readonly recordsPerBatchMean: number;
  /** The maximum number of in-flight produce requests per client. */
  readonly pipelineMax: number;
  readonly segmentBytes: number;
  readonly indexIntervalBytes: number;
  readonly durability: Durability;
  readonly flushIntervalMs: number;
  readonly usesRetention: boolean;
  readonly retentionCheckMs: number;
  readonly usesCompaction: boolean;
  readonly compactionCheckMs: number;
  /** The scrubber's read rate. It starts a new pass as soon as one completes. */
  readonly scrubBytesPerSecond: number;
  /** The storage engine of the topics that clients create. With `both`, it is chosen at random per topic. */
  readonly engines: StorageEngine | "both";
  readonly lsmMemtableBytes: number;
  readonly journalBytes: number;
  readonly pieceBytesMax: number;
  /** The per-connection limits at which the broker stops reading. */
  readonly connectionRequestsInFlightMax: number;
  readonly connectionBytesMax: number;
  readonly diskTiming: DiskTiming;
  readonly networkTiming: NetworkTiming;
  readonly faults: readonly FaultName[];
  readonly faultEveryMs: number;
  /** The number of consumer group members. With 0, there is no group. */
  readonly groupMembers: number;
  /** The number of workers that acquire records by lease. */
  readonly leaseWorkers: number;
  /** The relative probability of each client action. */
  readonly weights: Readonly<Record<ClientAction, number>>;
}

export type ClientAction =
  | "produce"
  | "read"
  | "tail"
  | "trim"
  | "if-match"
  | "sequenced"
  | "keyed"
  /** A key lookup if the topic is compacted, otherwise a read. */
  | "lookup"
  | "create"
  | "delete"
  | "alter";

/** The settings that each named scenario overrides. `mixed` overrides none. */
export const SCENARIOS: Readonly<Record<string, Partial<SwarmConfiguration>>> = {
  mixed: {},
  calm: { faults: [] },
  power: { faults: ["power", "crash in recovery"], durability: "fsync" },
  disk: { faults: ["failed sync", "failed write", "failed read", "disk full", "no descriptors", "kill"] },
  rot: { faults: ["bit rot", "stale sector", "corrupt index", "stop"], segmentBytes: 2_000, engines: "log" },
  // Nothing reads the old segments, so only the scrubber can find their corruption.
  "cold-rot": {
    ...{ faults: ["bit rot"], faultEveryMs: 200, durationMs: 8_000, segmentBytes: 400_000, engines: "log" },
    ...{ usesRetention: false, usesCompaction: false, groupMembers: 0, leaseWorkers: 0 },
    ...{ clients: 1, topicSlots: 1, partitionsMax: 1, thinkMs: 20, recordBytesMean: 3_000, recordsPerBatchMean: 3 },
    weights: {
      ...{ produce: 10, create: 1, read: 0, tail: 0, trim: 0, "if-match": 0 },
      ...{ delete: 0, alter: 0, sequenced: 0, keyed: 0, lookup: 0 },
    },
  },
  network: { faults: ["blocked link", "lost connections", "kill"] },
};

/** Mostly so small that the journal wraps around, fills up, and is bypassed by all but small writes. */
export function drawJournalBytes(random: SimulatedRandom): number {
  return random.stream("journal").pick([0, 16_384, 32_768, 32_768, 131_072, 131_072, 524_288]);
}

export function drawConfiguration(random: SimulatedRandom, scenario: string): SwarmConfiguration {
  const weight = (): number => random.pick([0, 1, 2, 5]);
  const drawn: SwarmConfiguration = {
    durationMs: random.pick([5_000, 10_000, 20_000, 40_000]),
    clients: random.between(1, 4),
    topicSlots: random.between(1, 3),
    partitionsMax: random.between(1, 3),
    thinkMs: random.pick([5, 20, 100, 400]),
    recordBytesMean: random.pick([8, 60, 400, 3_000]),
    recordsPerBatchMean: random.pick([1, 3, 20]),
    pipelineMax: random.pick([1, 2, 6]),
    segmentBytes: random.pick([400, 1_500, 6_000, 60_000, 1_000_000]),
    indexIntervalBytes: random.pick([0, 100, 1_000, 4_096]),
    durability: random.pick(["fsync", "fsync", "fsync", "interval", "os"]),
    flushIntervalMs: random.pick([5, 100, 1_000]),
    usesRetention: random.chance(1, 3),
    retentionCheckMs: random.pick([500, 3_000]),
    usesCompaction: random.stream("compaction").chance(1, 2),
    compactionCheckMs: random.stream("compaction").pick([200, 2_000]),
    scrubBytesPerSecond: random.stream("scrub").pick([20_000, 1_000_000, 100_000_000]),
    engines: random.stream("engines").pick(["log", "both", "both", "lsm"]),
    lsmMemtableBytes: random.stream("engines").pick([4_096, 20_000, 200_000]),
    journalBytes: drawJournalBytes(random),
    pieceBytesMax: random.pick([Infinity, Infinity, 5_000, 300]),
    connectionRequestsInFlightMax: random.pick([1, 3, 64]),
    connectionBytesMax: random.pick([500, 10_000, 16_777_216]),
    diskTiming: {
      cachedUs: random.pick([5, 50]),
      syncUs: random.pick([200, 2_000, 15_000]),
      stallOneIn: random.pick([100, 1_000]),
      stallUs: random.pick([0, 0, 100_000, 2_000_000]),
    },
    networkTiming: {
      delayUsMin: random.pick([20, 200, 5_000]),
      slowOneIn: random.pick([20, 500]),
      slowUs: random.pick([0, 20_000, 300_000]),
      segmentBytesMax: random.pick([1, 50, 4_096, 65_536]),
    },
    faults: FAULT_NAMES.filter(() => random.chance(1, 2)),
    faultEveryMs: random.pick([300, 1_500, 5_000]),
    weights: {
      produce: 1 + weight() * 4,
      read: 1 + weight() * 2,
      tail: weight() * 2,
      trim: weight(),
      "if-match": weight(),
      create: 1,
      delete: random.pick([0, 0, 1]),
      alter: random.pick([0, 0, 1]),
      sequenced: weight(),
      keyed: weight(),
      lookup: random.stream("lookup").pick([0, 1, 5, 20]),
    },
    groupMembers: random.pick([0, 0, 1, 2, 3]),
    leaseWorkers: random.stream("leases").pick([0, 0, 2, 4]),
  };
  return { ...drawn, ...SCENARIOS[scenario] };
}
