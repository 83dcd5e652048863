/**
 * `kafka-connections`: measures the cost of many connections, and whether large requests on one connection delay the
 * others. The same client runs against Sentinel and then against Apache Kafka 4.3. The smoke run only uses Sentinel and
 * needs no JVM.
 */
import type { Clock } from "../../src/platform/clock.ts";
import type { Measurement } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { apiVersionsRequest, assertSuccess, createTopicRequest, produceRequest } from "../kafka_frames.ts";
import { createBatch } from "../payloads.ts";
import { type RunningKafka, startKafka } from "../peers/kafka.ts";
import { CACHE } from "../peers/load_tools.ts";
import { comparisonOf } from "../rounds.ts";
import { cpuTimeMs, residentBytes, startServerProcess } from "../server_process.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "kafka-connections";
const SMALL_TOPIC = "small";
const LARGE_TOPIC = "large";
/** Makes Sentinel acknowledge without waiting for fsync, as Kafka does by default. */
const OUR_CONFIG = { durability: "os" };
/** The request interval of each busy connection. Together they send 2,000 requests per second. */
const BUSY_REQUEST_MS = 100;

interface Sizes {
  readonly idle: number;
  readonly busy: number;
  readonly durationMs: number;
  readonly small: number;
}

const FULL: Sizes = { idle: 1_000, busy: 200, durationMs: 5_000, small: 500 };
const SMOKE: Sizes = { idle: 20, busy: 5, durationMs: 200, small: 10 };

export const kafkaConnections: Workload = {
  name: WORKLOAD,
  summary: "1,000 idle and 200 busy connections, and small requests among large ones, compared with Apache Kafka 4.3",
  async run(context) {
    const sizes = context.isSmoke ? SMOKE : FULL;
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    try {
      const ours = await measure(context, broker.addresses.binaryPort!, broker.processId, sizes, OUR_CONFIG);
      if (context.isSmoke) {
        return ours.map(({ figure, unit, value }) => withoutBaseline({ workload: WORKLOAD, figure, unit }, value));
      }
      await using kafka: RunningKafka = await startKafka(CACHE, {}, context.directory);
      const theirs = await measure(context, kafka.port, kafka.processId, sizes, {});
      return ours.map(({ figure, unit, value }, index): Measurement =>
        withBaseline(
          { workload: WORKLOAD, figure, unit, beside: "Kafka, defaults" },
          comparisonOf([theirs[index]!.value], [value]),
        )
      );
    } finally {
      await broker.stop();
    }
  },
};

interface Measured {
  readonly figure: string;
  readonly unit: string;
  readonly value: number;
}

async function measure(
  context: BenchContext,
  port: number,
  processId: number,
  sizes: Sizes,
  config: Readonly<Record<string, string>>,
): Promise<Measured[]> {
  const { network, clock } = context.platform;
  const control = await KafkaConnection.open(network, port);
  for (const topic of [SMALL_TOPIC, LARGE_TOPIC]) {
    assertSuccess("createTopics", await control.send(createTopicRequest(topic, 1, config)));
  }
  const small = produceRequest(SMALL_TOPIC, 0, createBatch(1, 100).bytes);
  const produceSmall = async (connection: KafkaConnection) => assertSuccess("produce", await connection.send(small));
  // Wait until the leader knows about the new topic, and then warm up the JIT.
  await retryUntilSuccess(clock, () => produceSmall(control));
  for (let index = 0; index < sizes.small; index++) await produceSmall(control);
  try {
    return [
      ...await idleConnections(context, port, processId, sizes),
      ...await busyConnections(context, port, processId, sizes, produceSmall),
      ...await smallAmongLarge(context, port, sizes, () => produceSmall(control)),
    ];
  } finally {
    control.close();
  }
}

async function retryUntilSuccess(clock: Clock, send: () => Promise<void>): Promise<void> {
  const endMs = clock.monotonicMs() + 10_000;
  while (true) {
    try {
      return await send();
    } catch (thrown) {
      if (clock.monotonicMs() > endMs) throw thrown;
      await pause(50);
    }
  }
}

function pause(milliseconds: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, milliseconds));
}

async function connect({ platform }: BenchContext, port: number, count: number): Promise<KafkaConnection[]> {
  const connections: KafkaConnection[] = [];
  const request = apiVersionsRequest();
  for (let index = 0; index < count; index++) {
    const connection = await KafkaConnection.open(platform.network, port);
    await connection.send(request);
    connections.push(connection);
  }
  return connections;
}

async function idleConnections(
  context: BenchContext,
  port: number,
  processId: number,
  { idle, durationMs }: Sizes,
): Promise<Measured[]> {
  context.progress(`${idle} idle connections`);
  const before = await residentBytes(processId);
  const connections = await connect(context, port, idle);
  const beforeMs = await cpuTimeMs(processId);
  await pause(durationMs);
  const share = (await cpuTimeMs(processId) - beforeMs) / durationMs * 100;
  const kilobytes = (await residentBytes(processId) - before) / 1e3 / idle;
  for (const connection of connections) connection.close();
  return [
    { figure: "idle_connection_kb", unit: "kB", value: kilobytes },
    { figure: "idle_connections_cpu_percent", unit: "%", value: share },
  ];
}

async function busyConnections(
  context: BenchContext,
  port: number,
  processId: number,
  { busy, durationMs }: Sizes,
  send: (connection: KafkaConnection) => Promise<void>,
): Promise<Measured[]> {
  context.progress(`${busy} busy connections`);
  const { clock } = context.platform;
  const connections = await connect(context, port, busy);
  const times: number[] = [];
  const beforeMs = await cpuTimeMs(processId);
  const startMs = clock.monotonicMs();
  await Promise.all(connections.map(async (connection, index) => {
    await pause(BUSY_REQUEST_MS * index / busy);
    while (clock.monotonicMs() - startMs < durationMs) {
      const sentMs = clock.monotonicMs();
      await send(connection);
      times.push(clock.monotonicMs() - sentMs);
      await pause(Math.max(0, BUSY_REQUEST_MS - (clock.monotonicMs() - sentMs)));
    }
  }));
  const spentMs = await cpuTimeMs(processId) - beforeMs;
  const resident = await residentBytes(processId);
  for (const connection of connections) connection.close();
  return [
    { figure: "busy_p50_ms", unit: "ms", value: percentile(times, 0.5) },
    { figure: "busy_p99_ms", unit: "ms", value: percentile(times, 0.99) },
    { figure: "busy_cpu_us_per_request", unit: "us", value: spentMs * 1_000 / times.length },
    { figure: "busy_resident_mb", unit: "MB", value: resident / 1e6 },
  ];
}

function percentile(times: readonly number[], share: number): number {
  const sorted = [...times].sort((left, right) => left - right);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? NaN;
}

/**
 * Measures the latency of small Produce requests while other connections produce 0.9 MB and fetch 8 MB per request on
 * another topic. That load runs in a separate process, because its responses would otherwise delay this event loop.
 */
async function smallAmongLarge(
  context: BenchContext,
  port: number,
  { small }: Sizes,
  produceSmall: () => Promise<void>,
): Promise<Measured[]> {
  context.progress("small requests among large ones");
  const { clock } = context.platform;
  const time = async () => {
    const times: number[] = [];
    for (let index = 0; index < small; index++) {
      const sentMs = clock.monotonicMs();
      await produceSmall();
      times.push(clock.monotonicMs() - sentMs);
    }
    return times;
  };
  const alone = await time();
  const load = await startServerProcess("kafka_load", { port, topic: LARGE_TOPIC });
  const underLoad = await time();
  await load.stop();
  return [
    { figure: "small_alone_p99_ms", unit: "ms", value: percentile(alone, 0.99) },
    { figure: "small_among_large_p50_ms", unit: "ms", value: percentile(underLoad, 0.5) },
    { figure: "small_among_large_p99_ms", unit: "ms", value: percentile(underLoad, 0.99) },
  ];
}
