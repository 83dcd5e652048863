/**
 * `shutdown`: the time from SIGTERM to exit of one node with 9,900 partitions that each have one record, and the time until
 * it is ready again. Requires Python. The smoke run does not, and stops a node without topics.
 */
import { mkdir } from "node:fs/promises";
import { confluent, installConfluent } from "../peers/load_tools.ts";
import { startCluster, waitUntilAllReady } from "../peers/sentinel_cluster.ts";
import { comparisonOf } from "../rounds.ts";
import { median } from "../statistics.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "shutdown";
const PARTITIONS = 9_900;
const ROUNDS = 3;
/** The default timeout would end a slow shutdown early and hide its duration. */
const FLAGS = ["--shutdown-timeout-ms", "600000"];

type Durations = Readonly<Record<"stop" | "start", number>>;

export const shutdown: Workload = {
  name: WORKLOAD,
  summary: "shutdown and restart of one node with 9,900 partitions; minutes",
  comparesBuilds: true,
  async run(context) {
    const { isSmoke, isShort, baselinePath, directory } = context;
    const [ours, baselines]: [Durations[], Durations[]] = [[], []];
    for (let round = 0; round < (isSmoke || isShort ? 1 : ROUNDS); round++) {
      ours.push(await restart({ ...context, directory: `${directory}/${round}` }, null));
      if (baselinePath === null) continue;
      baselines.push(await restart({ ...context, directory: `${directory}/${round}-baseline` }, baselinePath));
    }
    return (["stop", "start"] as const).map((step) => {
      const named = { workload: WORKLOAD, figure: `${step}_ms`, unit: "ms" };
      const values = ours.map((round) => round[step]);
      if (baselinePath === null) return withoutBaseline(named, median(values));
      const comparison = comparisonOf(baselines.map((round) => round[step]), values);
      return withBaseline({ ...named, beside: "baseline build" }, comparison);
    });
  },
};

async function restart(context: BenchContext, binaryPath: string | null): Promise<Durations> {
  await mkdir(context.directory);
  const node = (await startCluster(context, 1, { binaryPath, flags: FLAGS }))[0]!;
  try {
    if (!context.isSmoke) {
      installConfluent();
      const topic = { topic: "bench", partitions: PARTITIONS };
      await confluent(node.port, { do: "create", ...topic, config: {} });
      await confluent(node.port, { do: "spread", ...topic, rate: PARTITIONS / 3, seconds: 3 });
    }
    const stoppingMs = performance.now();
    await node.stop();
    const stoppedMs = performance.now();
    if (node.exitCode !== 0) throw new Error(`The node exited with code ${node.exitCode}, expected 0`);
    node.start();
    await waitUntilAllReady(context, [node]);
    return { stop: stoppedMs - stoppingMs, start: performance.now() - stoppedMs };
  } finally {
    await node.stop("SIGKILL");
  }
}
