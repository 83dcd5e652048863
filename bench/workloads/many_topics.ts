/**
 * `many-topics`: measures the cost of 10,000 partitions in 5,000 topics on one broker, for each engine. Each partition
 * holds one record.
 */
import { execSync } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { inParallel } from "../../src/base/async.ts";
import type { Measurement } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, produceRequest } from "../kafka_frames.ts";
import { createBatch } from "../payloads.ts";
import { cpuTimeMs, residentBytes, type ServerProcess, startServerProcess } from "../server_process.ts";
import { type BenchContext, withoutBaseline, type Workload } from "../workload.ts";

const NAME = "many-topics";
const PARTITIONS = [0, 1];
const CONNECTIONS = 8;
const SPARE_FILES = 200;

export const manyTopics: Workload = {
  name: NAME,
  summary: "10,000 partitions in 5,000 topics: startup, idle CPU time, memory, /metrics and shutdown",
  run: async (context) => [...await measure(context, "log"), ...(context.isSmoke ? [] : await measure(context, "lsm"))],
};

/** Returns 5,000, or fewer if the open file limit is too low. A partition stored in segments keeps two files open. */
function topicsFor(engine: string): number {
  const filesMax = engine === "log" ? Number(execSync("ulimit -Hn", { encoding: "utf8" })) || Infinity : Infinity;
  return Math.min(5_000, Math.floor((filesMax - SPARE_FILES) / 2 / PARTITIONS.length));
}

async function measure(context: BenchContext, engine: string): Promise<Measurement[]> {
  const { clock } = context.platform;
  const [topics, idleMs] = context.isSmoke ? [5, 20] : [topicsFor(engine), 10_000];
  const measurements: Measurement[] = [];
  const record = (figure: string, unit: string, value: number) =>
    measurements.push(withoutBaseline({ workload: NAME, figure: `${engine}_${figure}`, unit }, value));
  const timed = async <Result>(step: string, work: () => Promise<Result>): Promise<Result> => {
    context.progress(`${engine} ${step}`);
    const startedMs = clock.monotonicMs();
    const result = await work();
    record(`${step}_ms`, "ms", clock.monotonicMs() - startedMs);
    return result;
  };
  record("partitions", "", topics * PARTITIONS.length);
  const start = () => startServerProcess("broker", { dataPath: `${context.directory}/${engine}` });
  let broker = await start();
  try {
    await timed("fill", () => fill(context, broker, topics, engine));
    record("fill_cpu_ms", "ms", await cpuTimeMs(broker.processId));
    await timed("stop_written", () => broker.stop());
    broker = await timed("start", start);
    record("start_cpu_ms", "ms", await cpuTimeMs(broker.processId));
    await pause(idleMs / 2);
    const beforeMs = await cpuTimeMs(broker.processId);
    await pause(idleMs);
    record("idle_cpu_percent", "%", (await cpuTimeMs(broker.processId) - beforeMs) / idleMs * 100);
    record("idle_mb", "MB", await residentBytes(broker.processId) / 1e6);
    const metrics = async (query: string) =>
      await (await fetch(`http://127.0.0.1:${broker.addresses.httpPort}/metrics${query}`)).text();
    const filledPartitions = (await metrics("")).match(/^sentinel_partition_high_watermark.* 1$/gm)?.length;
    if (filledPartitions !== topics * PARTITIONS.length) {
      throw new Error(
        `Only ${filledPartitions ?? 0} of ${topics * PARTITIONS.length} partitions have a high watermark of 1`,
      );
    }
    await timed("metrics", () => metrics(""));
    await timed("node_metrics", () => metrics("?collect=node"));
    await timed("stop_idle", () => broker.stop());
    return measurements;
  } finally {
    await broker.kill();
  }
}

async function fill({ platform }: BenchContext, broker: ServerProcess, topics: number, engine: string): Promise<void> {
  const batch = createBatch(1, 100).bytes;
  await inParallel(CONNECTIONS, async (first) => {
    const connection = await KafkaConnection.open(platform.network, broker.addresses.binaryPort!);
    try {
      for (let at = first; at < topics; at += CONNECTIONS) {
        const name = `topic-${at}`;
        assertSuccess(
          "createTopics",
          await connection.send(createTopicRequest(name, PARTITIONS.length, { "storage.engine": engine })),
        );
        for (const partition of PARTITIONS) {
          assertSuccess("produce", await connection.send(produceRequest(name, partition, batch)));
        }
      }
    } finally {
      connection.close();
    }
  });
}
