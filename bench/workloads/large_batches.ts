/**
 * `large-batches`: pre-encoded Produce requests to one partition, five in flight, on three nodes and on one. Compare it
 * with `--baseline` after a change that favors small writes. The sizes lie around `LIMITS.journalEntryBytesMax`.
 *
 * Requires `cc`. The smoke run does not, and only checks the setup.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import type { Measurement } from "../measurement.ts";
import { createBatch } from "../payloads.ts";
import { outputOf } from "../peers/load_tools.ts";
import { type Cluster, loadPlan, sentinelCluster } from "../peers/small_write_clusters.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { ROOT } from "../runtime.ts";
import { median } from "../statistics.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "large-batches";
const IN_FLIGHT = 5;
const RECORD_BYTES = 1_000;
const SETUPS = [
  { name: "100kb", nodes: 3, records: 100 },
  { name: "500kb", nodes: 3, records: 500 },
  { name: "one_node_16kb", nodes: 1, records: 16 },
  { name: "one_node_100kb", nodes: 1, records: 100 },
] as const;

export const largeBatches: Workload = {
  name: WORKLOAD,
  summary: "batches of 16 KB to 500 KB to one partition with fsync, for comparing two builds; writes gigabytes",
  comparesBuilds: true,
  async run(context) {
    const { directory, isSmoke } = context;
    if (isSmoke) {
      await using _cluster = await start(context, SETUPS[2], null);
      return [];
    }
    await outputOf("cc", ["-O2", "-o", `${directory}/load`, `${ROOT}bench/peers/random_requests.c`]);
    const measurements: Measurement[] = [];
    for (const setup of SETUPS) {
      context.progress(setup.name);
      measurements.push(await measure(context, setup));
      for (const build of ["ours", "baseline"]) await rm(`${directory}/${build}`, { recursive: true, force: true });
    }
    return measurements;
  },
};

async function measure(context: BenchContext, setup: typeof SETUPS[number]): Promise<Measurement> {
  const { directory, baselinePath, isShort } = context;
  const [rounds, roundMs] = isShort ? [3, 1_000] : [5, 2_000];
  await using ours = await start(context, setup, null);
  await using baseline = baselinePath === null ? null : await start(context, setup, baselinePath);
  const load = (cluster: Cluster) => async () => {
    // A round with failed requests, which a leader change causes, is repeated up to four times.
    for (let attempt = 1;; attempt++) {
      await writeFile(`${directory}/plan`, await loadPlan(cluster, 1));
      const args = ["kafka", `${directory}/plan`, String(IN_FLIGHT), String(roundMs)];
      const [batches, failed] = (await outputOf(`${directory}/load`, args)).split(" ").map(Number);
      if (failed === 0) return batches! * setup.records * RECORD_BYTES / roundMs / 1_000;
      if (attempt === 5) throw new Error(`${failed} Produce requests failed`);
    }
  };
  const [values, baselines] = await measureInterleaved(rounds, (baseline ? [ours, baseline] : [ours]).map(load));
  const named = { workload: WORKLOAD, figure: `${setup.name}_mb_per_s`, unit: "MB/s" };
  if (baselines === undefined) return withoutBaseline(named, median(values!));
  return withBaseline({ ...named, beside: "baseline build" }, comparisonOf(baselines, values!));
}

/** Starts a build and creates a topic with one partition. */
async function start(context: BenchContext, setup: typeof SETUPS[number], binaryPath: string | null): Promise<Cluster> {
  const directory = `${context.directory}/${binaryPath === null ? "ours" : "baseline"}`;
  await mkdir(directory);
  const batch = createBatch(setup.records, RECORD_BYTES).bytes;
  const cluster = await sentinelCluster({ ...context, directory }, setup.nodes, binaryPath, batch);
  try {
    await cluster.create(1);
  } catch (thrown) {
    await cluster[Symbol.asyncDispose]();
    throw thrown;
  }
  return cluster;
}
