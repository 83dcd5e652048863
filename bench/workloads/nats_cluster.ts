/**
 * `nats-cluster`: single-record writes to Sentinel, compared with NATS JetStream on three nodes and on one. Each request
 * carries one record of 1,000 bytes to the leader of a random partition (a stream, in NATS) that has a replica on every
 * node. NATS is measured with its defaults and with `sync_interval: always`. One C program generates the load for all.
 * With 300 partitions on three nodes, it also counts device flushes and measures librdkafka's latency at a fixed rate.
 *
 * The systems run one at a time and restart in every pass, because background work such as checkpoints would slow
 * down another system and count as its flushes.
 *
 * Requires Linux, `cc`, Python and `nats-server` (`go install github.com/nats-io/nats-server/v2@v2.15.3`). The smoke run
 * needs none of them and only checks the setup of the Sentinel side.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { deviceFlushes } from "../device_flushes.ts";
import type { Measurement, Target } from "../measurement.ts";
import { confluent, installConfluent, outputOf } from "../peers/load_tools.ts";
import { natsVersion } from "../peers/nats.ts";
import { type Cluster, jetStreamCluster, loadPlan, sentinelCluster } from "../peers/small_write_clusters.ts";
import { comparisonOf } from "../rounds.ts";
import { ROOT } from "../runtime.ts";
import { median } from "../statistics.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "nats-cluster";
const IN_FLIGHT = 64;
const PACED_RECORDS_PER_S = 2_000;
/** `warmUpMs` applies to Sentinel's first load, while the JIT compiles. Other loads warm up for a quarter of it. */
const FULL = { passes: 3, rounds: 1, roundMs: 10_000, warmUpMs: 12_000, pacedSeconds: 12 };
const SHORT = { passes: 1, rounds: 2, roundMs: 2_000, warmUpMs: 6_000, pacedSeconds: 6 };

interface Setup {
  readonly nodes: number;
  readonly prefix: string;
  readonly partitionCounts: readonly number[];
}

const SETUPS: readonly Setup[] = [
  { nodes: 3, prefix: "", partitionCounts: [1, 30, 300] },
  { nodes: 1, prefix: "one_node_", partitionCounts: [300] },
];

const TARGETS: Readonly<Record<string, Target>> = {
  fsync_1p_records_per_s: { of: "ratio", atLeast: 0.9 },
  fsync_30p_records_per_s: { of: "ratio", atLeast: 1.1 },
  fsync_300p_records_per_s: { of: "ratio", atLeast: 1.3 },
  fsync_one_node_300p_records_per_s: { of: "ratio", atLeast: 1.5 },
  fsync_300p_flushes_per_record: { of: "value", atMost: 0.4 },
};

interface System {
  readonly name: string;
  /** The prefix of the figures that compare Sentinel with this system. */
  readonly prefix: string;
  start(context: BenchContext, nodes: number): Promise<Cluster>;
}

/** The result of each round, by figure. */
type Samples = Map<string, { readonly unit: string; readonly values: number[] }>;

export const natsCluster: Workload = {
  name: WORKLOAD,
  summary:
    "one 1 KB record per request on one and three nodes, compared with NATS JetStream; minutes, needs nats-server",
  comparesBuilds: true,
  async run(context) {
    if (!context.isSmoke) return await compare(context);
    await using sentinel = await sentinelCluster(context, 3, null);
    await sentinel.create(1);
    await loadPlan(sentinel, 1);
    return [];
  },
};

async function compare(context: BenchContext): Promise<Measurement[]> {
  const { directory, baselinePath, isShort } = context;
  const nats = `NATS ${await natsVersion()}`;
  installConfluent();
  await outputOf("cc", ["-O2", "-o", `${directory}/load`, `${ROOT}bench/peers/random_requests.c`]);
  const systems: System[] = [
    { name: "Sentinel", prefix: "", start: (each, nodes) => sentinelCluster(each, nodes, null) },
    {
      name: `${nats}, sync_interval: always`,
      prefix: "fsync_",
      start: (each, nodes) => jetStreamCluster(each.directory, nodes, true),
    },
    {
      name: `${nats}, defaults`,
      prefix: "default_",
      start: (each, nodes) => jetStreamCluster(each.directory, nodes, false),
    },
  ];
  if (baselinePath !== null) {
    systems.push({
      name: "baseline build",
      prefix: "baseline_",
      start: (each, nodes) => sentinelCluster(each, nodes, baselinePath),
    });
  }
  const samples = systems.map((): Samples => new Map());
  for (let pass = 0; pass < (isShort ? SHORT : FULL).passes; pass++) {
    // Once per pass, because removing thousands of files takes long and slows down the disk.
    await rm(`${directory}/data`, { recursive: true, force: true });
    for (const setup of SETUPS) {
      for (const [at, system] of systems.entries()) {
        // A short run needs the baseline only for the flushes and the latency.
        const isReduced = isShort && system.prefix === "baseline_";
        if (isReduced && setup.nodes === 1) continue;
        const data = `${directory}/data/${setup.nodes}-${at}`;
        await mkdir(data, { recursive: true });
        context.progress(`pass ${pass + 1}, ${setup.nodes} nodes, ${system.name}`);
        {
          await using cluster = await system.start({ ...context, directory: data }, setup.nodes);
          await measure(context, cluster, isReduced ? { ...setup, partitionCounts: [300] } : setup, samples[at]!);
        }
        // Write back dirty pages now, so that the next system's fsyncs do not wait for them.
        await outputOf("sync", []);
      }
    }
  }
  return report(systems, samples);
}

function report(systems: readonly System[], samples: readonly Samples[]): Measurement[] {
  return [...samples[0]!].flatMap(([name, { unit, values }]) => {
    const compared = systems.flatMap(({ name: beside, prefix }, at) => {
      const theirs = samples[at]!.get(name);
      // NATS's defaults cause no flushes, so there is no ratio to them.
      if (at === 0 || theirs === undefined || theirs.values.includes(0)) return [];
      const [figure, target] = [prefix + name, TARGETS[prefix + name]];
      const named = { workload: WORKLOAD, figure, unit, beside, ...(target && { target }) };
      return [withBaseline(named, comparisonOf(theirs.values, values))];
    });
    return compared.length > 0
      ? compared
      : [withoutBaseline({ workload: WORKLOAD, figure: name, unit }, median(values))];
  });
}

async function measure(
  { directory, isShort }: BenchContext,
  cluster: Cluster,
  { nodes, prefix, partitionCounts }: Setup,
  samples: Samples,
): Promise<void> {
  const { rounds, roundMs, warmUpMs, pacedSeconds } = isShort ? SHORT : FULL;
  const isSentinel = cluster.protocol === "kafka";
  for (const partitions of partitionCounts) {
    const add = (name: string, unit: string, value: number) => {
      const figure = `${prefix}${partitions}p_${name}`;
      samples.set(figure, { unit, values: [...samples.get(figure)?.values ?? [], value] });
    };
    const isDetailed = nodes === 3 && partitions === 300;
    await cluster.create(partitions);
    await writeFile(`${directory}/plan`, await loadPlan(cluster, partitions));
    await load(
      directory,
      cluster,
      partitions,
      isSentinel && partitions === partitionCounts[0] ? warmUpMs : warmUpMs / 4,
    );
    for (let round = 0; round < rounds; round++) {
      const { records, flushes } = await load(directory, cluster, partitions, roundMs);
      add("records_per_s", "1/s", records / roundMs * 1_000);
      if (isDetailed) add("flushes_per_record", "", flushes / records);
    }
    if (!isDetailed || !isSentinel) continue;
    const paced = { topic: `bench-${partitions}`, partitions, rate: PACED_RECORDS_PER_S, seconds: pacedSeconds };
    const latency = await confluent(cluster.ports[0]!, { do: "spread", ...paced });
    for (const percentile of ["p50", "p99"]) add(`librdkafka_${percentile}_ms`, "ms", latency[percentile]!);
  }
}

/** Runs the plan. A round with failed requests, which a leader change causes, is repeated up to four times. */
async function load(directory: string, cluster: Cluster, partitions: number, durationMs: number) {
  const args = [cluster.protocol, `${directory}/plan`, String(IN_FLIGHT), String(durationMs)];
  for (let attempt = 1;; attempt++) {
    const flushesBefore = await deviceFlushes(directory);
    const [records, failed] = (await outputOf(`${directory}/load`, args)).split(" ").map(Number);
    if (failed === 0) return { records: records!, flushes: await deviceFlushes(directory) - flushesBefore };
    if (attempt === 5) throw new Error(`${failed} ${cluster.protocol} requests failed`);
    await writeFile(`${directory}/plan`, await loadPlan(cluster, partitions));
  }
}
