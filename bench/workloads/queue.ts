/**
 * `queue`: `enqueue` and `work` on one broker, compared with BullMQ on Redis with `appendfsync always`. Both systems sync
 * a job to disk when it is enqueued, when it is handed to a worker, and when it is acknowledged. Producers and the worker
 * share this process, and the handler does nothing. Requires `redis-server`, except for the smoke run.
 */
import { setTimeout as pause } from "node:timers/promises";
import { createClient } from "../../adapters/web/client.ts";
import { type QueueSystem, startBullMq } from "../peers/bullmq.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { startServerProcess } from "../server_process.ts";
import { withBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "queue";
const ROUNDS = 3;
const PRODUCERS = 64;
const CONCURRENCY = 100;
const BULK_JOBS = 100;
const PAYLOAD = { to: "ada@example.org", text: "x".repeat(200) };
/** Long enough for the worker to acknowledge the previous job and wait for the next. */
const LATENCY_GAP_MS = 5;

const FIGURES = [
  { figure: "jobs_per_s", unit: "1/s", target: { of: "ratio", atLeast: 1 } },
  { figure: "bulk_jobs_per_s", unit: "1/s", target: { of: "ratio", atLeast: 1 } },
  { figure: "latency_p50_ms", unit: "ms", target: { of: "ratio", atMost: 1 } },
  { figure: "latency_p99_ms", unit: "ms", target: { of: "ratio", atMost: 1 } },
] as const;

let queues = 0;

export const queue: Workload = {
  name: WORKLOAD,
  summary: "jobs per second and enqueue-to-handler latency, compared with BullMQ; needs redis-server",
  async run({ directory, isSmoke }) {
    await using sentinel = await startSentinel(`${directory}/sentinel`);
    if (isSmoke) return await measure(sentinel, 200, 3).then(() => []);
    await using bullMq = await startBullMq(`${directory}/redis`);
    const rounds = [bullMq, sentinel].map((system) => () => measure(system, 20_000, 500));
    const [theirs, ours] = await measureInterleaved(ROUNDS, rounds);
    return FIGURES.map((figure, at) => {
      const comparison = comparisonOf(theirs!.map((round) => round[at]!), ours!.map((round) => round[at]!));
      return withBaseline({ workload: WORKLOAD, beside: bullMq.name, ...figure }, comparison);
    });
  },
};

/** Returns one value for each of `FIGURES`. */
async function measure(system: QueueSystem, jobs: number, samples: number): Promise<number[]> {
  const rates = [await jobsPerSecond(system, jobs, 1), await jobsPerSecond(system, jobs, BULK_JOBS)];
  const sorted = (await latenciesMs(system, samples)).sort((left, right) => left - right);
  return [...rates, ...[0.5, 0.99].map((quantile) => sorted[Math.floor(quantile * samples)]!)];
}

/** Measures from the first enqueue until the handler has received the last job. */
async function jobsPerSecond(system: QueueSystem, jobs: number, jobsPerCall: number): Promise<number> {
  const { promise: finished, resolve } = Promise.withResolvers<void>();
  let [sent, handled] = [0, 0];
  const running = await system.open(`bench-${queues++}`, CONCURRENCY, () => ++handled === jobs && resolve());
  const startMs = performance.now();
  const produce = async (): Promise<void> => {
    while ((sent += jobsPerCall) <= jobs) {
      await (jobsPerCall === 1 ? running.enqueue(PAYLOAD) : running.enqueueMany(Array(jobsPerCall).fill(PAYLOAD)));
    }
  };
  await Promise.all([finished, ...Array.from({ length: Math.ceil(PRODUCERS / jobsPerCall) }, produce)]);
  const elapsedMs = performance.now() - startMs;
  await running.stop();
  return jobs / elapsedMs * 1_000;
}

/** Sends one job at a time to an idle worker, and measures from the call of `enqueue` to the call of the handler. */
async function latenciesMs(system: QueueSystem, samples: number): Promise<number[]> {
  let onJob = (_nowMs: number): void => {};
  const running = await system.open(`bench-${queues++}`, CONCURRENCY, () => onJob(performance.now()));
  const latencies: number[] = [];
  while (latencies.length <= samples) {
    await pause(LATENCY_GAP_MS);
    const started = new Promise<number>((resolve) => onJob = resolve);
    const sentMs = performance.now();
    await running.enqueue(PAYLOAD);
    latencies.push(await started - sentMs);
  }
  await running.stop();
  // The first job may have waited for the worker to start.
  return latencies.slice(1);
}

async function startSentinel(dataPath: string): Promise<QueueSystem> {
  const broker = await startServerProcess("broker", { dataPath });
  const client = createClient(`http://127.0.0.1:${broker.addresses.httpPort}`);
  return {
    name: "Sentinel",
    async open<Data>(name: string, concurrency: number, handler: (data: Data) => void) {
      await client.topics.create(name);
      const jobs = client.queue<Data>(name);
      await jobs.configure({});
      const worker = jobs.work(({ data }) => handler(data), { concurrency });
      return {
        enqueue: (data: Data) => jobs.enqueue(data),
        enqueueMany: (list: readonly Data[]) => client.produce(name, list.map((value) => ({ value: value as object }))),
        stop: () => worker.stop(),
      };
    },
    [Symbol.asyncDispose]: () => broker.stop(),
  };
}
