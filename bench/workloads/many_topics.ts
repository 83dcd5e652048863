/** `many-topics`: what 10,000 partitions in 5,000 topics cost one broker, in each engine. Each partition has a record. */
import { execSync } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { inParallel } from "../../src/base/async.ts";
import type { Figure } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { createTopicRequest, holdGood, produceRequest } from "../kafka_frames.ts";
import { makeBatch } from "../payloads.ts";
import { processorMs, residentBytes, type ServerProcess, startServerProcess } from "../server_process.ts";
import { type BenchContext, loneFigure, type Workload } from "../workload.ts";

const NAME = "many-topics";
const PARTITIONS = [0, 1];
const CONNECTIONS = 8;
const SPARE_FILES = 200;

export const manyTopics: Workload = {
  name: NAME,
  summary: "10,000 partitions in 5,000 topics: start, idle processor time, memory, /metrics, stop",
  run: async (context) => [...await measure(context, "log"), ...(context.isSmoke ? [] : await measure(context, "lsm"))],
};

/** Fewer where the host allows too few open files: a partition in segments has two. */
function topicsFor(engine: string): number {
  const filesMax = engine === "log" ? Number(execSync("ulimit -Hn", { encoding: "utf8" })) || Infinity : Infinity;
  return Math.min(5_000, Math.floor((filesMax - SPARE_FILES) / 2 / PARTITIONS.length));
}

async function measure(context: BenchContext, engine: string): Promise<Figure[]> {
  const { clock } = context.platform;
  const [topics, idleMs] = context.isSmoke ? [5, 20] : [topicsFor(engine), 10_000];
  const figures: Figure[] = [];
  const note = (figure: string, unit: string, value: number) =>
    figures.push(loneFigure({ workload: NAME, figure: `${engine}_${figure}`, unit }, value));
  const timed = async <Result>(step: string, work: () => Promise<Result>): Promise<Result> => {
    context.progress(`${engine} ${step}`);
    const startedMs = clock.monotonicMs();
    const result = await work();
    note(`${step}_ms`, "ms", clock.monotonicMs() - startedMs);
    return result;
  };
  note("partitions", "", topics * PARTITIONS.length);
  const start = () => startServerProcess("broker", { dataPath: `${context.directory}/${engine}` });
  let broker = await start();
  try {
    await timed("fill", () => fill(context, broker, topics, engine));
    note("fill_cpu_ms", "ms", await processorMs(broker.processId));
    await timed("stop_written", () => broker.stop());
    broker = await timed("start", start);
    note("start_cpu_ms", "ms", await processorMs(broker.processId));
    await pause(idleMs / 2);
    const beforeMs = await processorMs(broker.processId);
    await pause(idleMs);
    note("idle_cpu_percent", "%", (await processorMs(broker.processId) - beforeMs) / idleMs * 100);
    note("idle_mb", "MB", await residentBytes(broker.processId) / 1e6);
    const metrics = async (query: string) =>
      await (await fetch(`http://127.0.0.1:${broker.addresses.httpPort}/metrics${query}`)).text();
    const whole = (await metrics("")).match(/^sentinel_partition_high_watermark.* 1$/gm)?.length;
    if (whole !== topics * PARTITIONS.length) throw new Error(`${whole} partitions have their record`);
    await timed("metrics", () => metrics(""));
    await timed("node_metrics", () => metrics("?collect=node"));
    await timed("stop_idle", () => broker.stop());
    return figures;
  } finally {
    await broker.kill();
  }
}

async function fill({ platform }: BenchContext, broker: ServerProcess, topics: number, engine: string): Promise<void> {
  const batch = makeBatch(1, 100).bytes;
  await inParallel(CONNECTIONS, async (first) => {
    const connection = await KafkaConnection.open(platform.network, broker.addresses.binaryPort!);
    try {
      for (let at = first; at < topics; at += CONNECTIONS) {
        const name = `topic-${at}`;
        holdGood(
          "createTopics",
          await connection.ask(createTopicRequest(name, PARTITIONS.length, { "storage.engine": engine })),
        );
        for (const partition of PARTITIONS) {
          holdGood("produce", await connection.ask(produceRequest(name, partition, batch)));
        }
      }
    } finally {
      connection.close();
    }
  });
}
