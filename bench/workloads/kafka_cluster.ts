/**
 * `kafka-cluster`: compares three Sentinel nodes with three Apache Kafka 4.3 nodes in alternating rounds. Topics have
 * three replicas, and the client is confluent-kafka-python with acks=all. Sentinel acknowledges a record once two nodes
 * have synced it. Kafka is measured with its defaults, which acknowledge once all in-sync replicas have the record in
 * memory, and with `flush.messages=1`. Requires Java, Maven and Python with pip. The smoke run needs none of them and
 * only sends pre-encoded requests to Sentinel.
 *
 * The client and all nodes share this machine's cores and one disk. `client_alone` is the client's throughput against
 * librdkafka's mock broker. The client sends 1 MB batches, so Kafka rarely needs to sync. Measurements named `frames`
 * use pre-encoded 100 kB batches (1 MB for `1m`), which cost the client almost no CPU. Those named `16k` use 16 KiB
 * batches, the default of Kafka's Java client. With `flush.messages=1`, Kafka may not sustain the rate of the latency
 * test, in which case its latency reflects the backlog.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Measurement, Target } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, errorCodeOf, produceRequest } from "../kafka_frames.ts";
import { runLoad } from "../load.ts";
import { createBatch } from "../payloads.ts";
import { startKafkaCluster } from "../peers/kafka.ts";
import { CACHE, confluent, installConfluent, touchMemory } from "../peers/load_tools.ts";
import { type ClusterProcess, startCluster } from "../peers/sentinel_cluster.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { cpuTimeMs, residentBytes } from "../server_process.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "kafka-cluster";
const NODES = 3;
const ROUNDS = 3;
const PRODUCE_SECONDS = 3;
const LATENCY = { rate: 5_000, seconds: 6 };
const TOUCHED_BYTES = 2_500_000_000;

type Nodes = readonly { readonly port: number; readonly processId: number }[];

/** A cluster under test and the config of its topics. */
interface Side {
  readonly nodes: Nodes;
  readonly config: Readonly<Record<string, string>>;
}

export const kafkaCluster: Workload = {
  name: WORKLOAD,
  summary: "three nodes compared with three Apache Kafka 4.3 nodes; minutes, needs Java and Python",
  run: (context) => context.isSmoke ? runSmoke(context) : runComparison(context),
};

async function runComparison(context: BenchContext): Promise<Measurement[]> {
  installConfluent();
  const ours = await startCluster(context, NODES);
  try {
    const overrides = { "log.segment.delete.delay.ms": "500" };
    const kafka = await startKafkaCluster(CACHE, NODES, overrides, context.directory);
    try {
      return await measure(context, { nodes: kafka, config: {} }, { nodes: ours, config: {} });
    } finally {
      for (const node of kafka) await node.stop();
    }
  } finally {
    await stopAll(ours);
  }
}

async function measure(context: BenchContext, kafka: Side, ours: Side): Promise<Measurement[]> {
  const synced = { ...kafka, config: { "flush.messages": "1" } };
  const measurements = [await memory("idle_mb", kafka.nodes, ours.nodes), await idle(kafka.nodes, ours.nodes)];
  const byFrames = (records: number) => (side: Side) =>
    withTopic(side, (_, topic) => produceFrames(context, side.nodes, topic, PRODUCE_SECONDS * 1_000, records));
  const loads: readonly [number, string, (side: Side) => Promise<number>][] = [
    [100, "", (side) => produce(side, 100)],
    [1_000, "", (side) => produce(side, 1_000)],
    [100, "_16k", (side) => produce(side, 100, { "batch.size": 16_384 })],
    [100, "_frames", byFrames(1_000)],
    [100, "_frames_1m", byFrames(9_000)],
  ];
  for (const [bytes, client, load] of loads) {
    context.progress(`produce ${bytes} B`);
    const [theirs, theirsSynced, found] = await measureInterleaved(
      ROUNDS,
      [kafka, synced, ours].map((side) => () => load(side)),
    );
    const beside = (name: string, baselineName: string, baselines: readonly number[], atLeast: number): Measurement => {
      const target: Target = { of: "ratio", atLeast };
      const named = {
        workload: WORKLOAD,
        figure: `${name}_${bytes}b${client}_records_per_s`,
        unit: "1/s",
        beside: baselineName,
      };
      return withBaseline({ ...named, target }, comparisonOf(baselines, found!));
    };
    measurements.push(
      beside("default", "Kafka, defaults (no fsync)", theirs!, bytes === 100 ? 1 : 0.7),
      beside("fsync", "Kafka, flush.messages=1", theirsSynced!, 2),
    );
  }
  const mockResult = await confluent(1, {
    do: "produce",
    topic: "none",
    bytes: 100,
    seconds: PRODUCE_SECONDS,
    client: { "test.mock.num.brokers": 1 },
  });
  const named = { workload: WORKLOAD, figure: "client_alone_100b_records_per_s", unit: "1/s" };
  measurements.push(withoutBaseline(named, mockResult["records"]! / mockResult["seconds"]!));
  context.progress("latency");
  const [theirs, found] = await measureInterleaved(
    2,
    [synced, ours].map((side) => () =>
      withTopic(side, (port, topic) => confluent(port, { do: "latency", topic, ...LATENCY }))
    ),
  );
  for (const share of ["p50", "p99"]) {
    const named = {
      workload: WORKLOAD,
      figure: `end_to_end_${share}_ms`,
      unit: "ms",
      beside: "Kafka, flush.messages=1",
    };
    const of = (times: Readonly<Record<string, number>>) => times[share]!;
    measurements.push(
      withBaseline({ ...named, target: { of: "ratio", atMost: 1 } }, comparisonOf(theirs!.map(of), found!.map(of))),
    );
  }
  return [...measurements, await memory("after_load_mb", kafka.nodes, ours.nodes)];
}

/** Returns records per second. */
function produce(side: Side, bytes: number, client = {}): Promise<number> {
  return withTopic(side, async (port, topic) => {
    await touchMemory(TOUCHED_BYTES);
    const found = await confluent(port, { do: "produce", topic, bytes, seconds: PRODUCE_SECONDS, client });
    return found["records"]! / found["seconds"]!;
  });
}

/**
 * Sends pre-encoded Produce requests of `records` 100 B records each, with five in flight on one connection. Returns
 * records per second.
 */
async function produceFrames(
  context: BenchContext,
  nodes: Nodes,
  topic: string,
  durationMs: number,
  records: number,
): Promise<number> {
  const { network, clock } = context.platform;
  const frame = produceRequest(topic, 0, createBatch(records, 100).bytes);
  const connections = await Promise.all(nodes.map(({ port }) => KafkaConnection.open(network, port)));
  try {
    for (let tries = 0; tries < 600; tries++, await pause(20)) {
      const leader = connections[tries % NODES]!;
      if (errorCodeOf("produce", await leader.send(frame)) !== 0) continue;
      const client = { exchange: async () => assertSuccess("produce", await leader.send(frame)), close: () => {} };
      return records * (await runLoad(clock, Array(5).fill(client), durationMs)).perSecond;
    }
    throw new Error(`No node accepted a Produce request for ${topic}`);
  } finally {
    for (const connection of connections) connection.close();
  }
}

let topicCount = 0;

/** Creates a topic, passes it to `use`, and deletes it afterwards. */
async function withTopic<Result>(
  { nodes, config }: Side,
  use: (port: number, topic: string) => Promise<Result>,
): Promise<Result> {
  const { port } = nodes[0]!;
  const topic = `bench-${++topicCount}`;
  await confluent(port, { do: "create", topic, partitions: 1, replicas: NODES, config });
  try {
    return await use(port, topic);
  } finally {
    await confluent(port, { do: "delete", topic });
  }
}

async function memory(figure: string, theirs: Nodes, ours: Nodes): Promise<Measurement> {
  const megabytes = (nodes: Nodes) => sumOf(nodes, async ({ processId }) => await residentBytes(processId) / 1e6);
  const named = { workload: WORKLOAD, figure, unit: "MB", beside: "Kafka, three nodes" };
  const comparison = comparisonOf([await megabytes(theirs)], [await megabytes(ours)]);
  return withBaseline({ ...named, target: { of: "ratio", atMost: 0.33 } }, comparison);
}

/** Measures the total CPU usage of each cluster while it is idle. */
async function idle(theirs: Nodes, ours: Nodes): Promise<Measurement> {
  const spent = (nodes: Nodes) => sumOf(nodes, ({ processId }) => cpuTimeMs(processId));
  const [theirsBefore, oursBefore] = [await spent(theirs), await spent(ours)];
  const seconds = 10;
  await pause(seconds * 1_000);
  const share = (after: number, before: number) => (after - before) / 10 / seconds;
  const named = { workload: WORKLOAD, figure: "idle_cpu_percent", unit: "%", beside: "Kafka, three nodes" };
  return withBaseline(
    named,
    comparisonOf([share(await spent(theirs), theirsBefore)], [share(await spent(ours), oursBefore)]),
  );
}

async function sumOf(nodes: Nodes, measure: (node: Nodes[number]) => Promise<number>): Promise<number> {
  let sum = 0;
  for (const node of nodes) sum += await measure(node);
  return sum;
}

async function stopAll(nodes: readonly ClusterProcess[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.stop()));
}

/** Checks that the Sentinel nodes form a cluster and that the partition leader accepts Produce requests under load. */
async function runSmoke(context: BenchContext): Promise<Measurement[]> {
  const nodes = await startCluster(context, NODES);
  try {
    const connection = await KafkaConnection.open(context.platform.network, nodes[0]!.port);
    assertSuccess("createTopics", await connection.send(createTopicRequest("smoke", 1, {}, NODES)));
    connection.close();
    const perSecond = await produceFrames(context, nodes, "smoke", 100, 1_000);
    return [withoutBaseline({ workload: WORKLOAD, figure: "frames_records_per_s", unit: "1/s" }, perSecond)];
  } finally {
    await stopAll(nodes);
  }
}
