/**
 * `shutdown`: the time from SIGTERM to exit of one node with 9,900 partitions that each have one record, and the time until
 * it is ready again. The records are written just before the signal, so the shutdown must sync their segments.
 * A short run has 900 partitions.
 */
import { mkdir } from "node:fs/promises";
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, produceRequest } from "../kafka_frames.ts";
import { createBatch } from "../payloads.ts";
import { startCluster, waitUntilAllReady } from "../peers/sentinel_cluster.ts";
import { comparisonOf } from "../rounds.ts";
import { median } from "../statistics.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "shutdown";
/** Several topics, because creating 9,900 partitions in one request can exceed its timeout. */
const FULL = { topics: 33, partitions: 300 };
const SHORT = { topics: 3, partitions: 300 };
const SMOKE = { topics: 1, partitions: 2 };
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
    const { topics, partitions } = sizeOf(context);
    const durations = (["stop", "start"] as const).map((step) => {
      const named = { workload: WORKLOAD, figure: `${step}_ms`, unit: "ms" };
      const values = ours.map((round) => round[step]);
      if (baselinePath === null) return withoutBaseline(named, median(values));
      const comparison = comparisonOf(baselines.map((round) => round[step]), values);
      return withBaseline({ ...named, beside: "baseline build" }, comparison);
    });
    return [withoutBaseline({ workload: WORKLOAD, figure: "partitions", unit: "" }, topics * partitions), ...durations];
  },
};

function sizeOf({ isSmoke, isShort }: BenchContext): typeof FULL {
  return isSmoke ? SMOKE : isShort ? SHORT : FULL;
}

async function restart(context: BenchContext, binaryPath: string | null): Promise<Durations> {
  await mkdir(context.directory);
  const node = (await startCluster(context, 1, { binaryPath, flags: FLAGS }))[0]!;
  try {
    await fill(context, node.port);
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

/** Creates the partitions, then writes one record of 1 KB to each. */
async function fill(context: BenchContext, port: number): Promise<void> {
  const { topics, partitions } = sizeOf(context);
  const names = Array.from({ length: topics }, (_, at) => `bench-${at}`);
  const batch = createBatch(1, 1_000).bytes;
  const connection = await KafkaConnection.open(context.platform.network, port);
  try {
    for (const name of names) {
      assertSuccess("createTopics", await connection.send(createTopicRequest(name, partitions, {})));
    }
    for (const name of names) {
      const sent = Array.from({ length: partitions }, (_, at) => connection.send(produceRequest(name, at, batch)));
      for (const response of await Promise.all(sent)) assertSuccess("produce", response);
    }
  } finally {
    connection.close();
  }
}
