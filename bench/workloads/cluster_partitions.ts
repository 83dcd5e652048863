/**
 * `cluster-partitions`: measures the CPU time and memory of three idle nodes that host 1,000 partitions with three
 * replicas each, and the startup time when all nodes restart together.
 */
import { setTimeout as pause } from "node:timers/promises";
import { KafkaConnection } from "../kafka_connection.ts";
import { createTopicRequest, errorCodeOf } from "../kafka_frames.ts";
import { type ClusterProcess, startCluster, waitUntilAllReady } from "../peers/sentinel_cluster.ts";
import { cpuTimeMs, residentBytes } from "../server_process.ts";
import { type BenchContext, withoutBaseline, type Workload } from "../workload.ts";

const NAME = "cluster-partitions";
const NODES = 3;
/** The time allowed for the initial elections and replication traffic to finish. */
const SETTLE_MS = 5_000;

export const clusterPartitions: Workload = {
  name: NAME,
  summary: "CPU time, memory and startup time of three nodes with 1,000 idle replicated partitions",
  async run(context) {
    const partitions = context.isSmoke ? 10 : 1_000;
    const idleMs = context.isSmoke ? 100 : 20_000;
    const { clock } = context.platform;
    const nodes = await startCluster(context, NODES);
    try {
      const createMs = await createTopic(context, nodes, partitions);
      if (!context.isSmoke) await pause(SETTLE_MS);
      context.progress("idle");
      const before = await eachOf(nodes, cpuTimeMs);
      await pause(idleMs);
      const spentMs = (await eachOf(nodes, cpuTimeMs)).map((ms, at) => ms - before[at]!);
      const memoryBytes = await eachOf(nodes, residentBytes);
      context.progress("start");
      await Promise.all(nodes.map((node) => node.stop()));
      const startedMs = clock.monotonicMs();
      for (const node of nodes) node.start();
      await waitUntilAllReady(context, nodes);
      const startMs = clock.monotonicMs() - startedMs;
      const startProcessorMs = await eachOf(nodes, cpuTimeMs);
      const named = { workload: NAME };
      return [
        withoutBaseline({ ...named, figure: "create_s", unit: "s" }, createMs / 1_000),
        withoutBaseline(
          { ...named, figure: "idle_cpu_percent", unit: "%", target: { of: "value", atMost: 5 } },
          Math.max(...spentMs) / idleMs * 100,
        ),
        withoutBaseline(
          { ...named, figure: "idle_mb", unit: "MB", target: { of: "value", atMost: 250 } },
          Math.max(...memoryBytes) / 1e6,
        ),
        withoutBaseline(
          { ...named, figure: "start_s", unit: "s", target: { of: "value", atMost: 5 } },
          startMs / 1_000,
        ),
        withoutBaseline({ ...named, figure: "start_cpu_s", unit: "s" }, Math.max(...startProcessorMs) / 1_000),
      ];
    } finally {
      await Promise.all(nodes.map((node) => node.stop()));
    }
  },
};

function eachOf(nodes: readonly ClusterProcess[], measure: (processId: number) => Promise<number>): Promise<number[]> {
  return Promise.all(nodes.map(({ processId }) => measure(processId)));
}

/** Creates the topic and returns the milliseconds until all partitions had leaders. */
async function createTopic(
  { platform: { network, clock } }: BenchContext,
  nodes: readonly ClusterProcess[],
  partitions: number,
): Promise<number> {
  const connection = await KafkaConnection.open(network, nodes[0]!.port);
  try {
    const startedMs = clock.monotonicMs();
    const error = errorCodeOf("createTopics", await connection.send(createTopicRequest("idle", partitions, {}, NODES)));
    if (error !== 0) throw new Error(`CreateTopics failed with error code ${error}`);
    return clock.monotonicMs() - startedMs;
  } finally {
    connection.close();
  }
}
