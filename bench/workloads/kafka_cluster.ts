/**
 * `kafka-cluster`: three nodes of ours beside three of Apache Kafka 4.3, each topic with three replicas, one client
 * (confluent-kafka-python, acks=all), in turns. Ours have a record on the disks of two nodes when they acknowledge it. Kafka
 * is taken as it comes, which has it in the memory of all that are in sync, and with `flush.messages=1`. Needs Java, Maven,
 * Python with pip. The smoke size needs none of them: our nodes alone, by frames.
 *
 * The client and all nodes share this machine's cores and one disk. `client_alone` is the client's speed against librdkafka's
 * mock broker. It sends batches of 1 MB, so that Kafka syncs seldom. The rows with `frames` have batches of 100 kB (`1m`: of
 * 1 MB), from a client that costs nearly nothing. Those with `16k` have batches of 16 KiB, the default of Kafka's Java
 * client. With `flush.messages=1` Kafka may not keep up with the rate at which latency is
 * measured: its figure is then the age of a backlog.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Figure, Target } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { createTopicRequest, errorOf, holdGood, produceRequest } from "../kafka_frames.ts";
import { runLoad } from "../load.ts";
import { makeBatch } from "../payloads.ts";
import { startKafkaCluster } from "../peers/kafka.ts";
import { CACHE, confluent, installConfluent, touchMemory } from "../peers/load_tools.ts";
import { type ClusterProcess, startCluster } from "../peers/sentinel_cluster.ts";
import { comparisonOf, measureInTurn } from "../rounds.ts";
import { processorMs, residentBytes } from "../server_process.ts";
import { type BenchContext, besideFigure, loneFigure, type Workload } from "../workload.ts";

const WORKLOAD = "kafka-cluster";
const NODES = 3;
const ROUNDS = 3;
const PRODUCE_SECONDS = 3;
const LATENCY = { rate: 5_000, seconds: 6 };
const TOUCHED_BYTES = 2_500_000_000;

type Nodes = readonly { readonly port: number; readonly processId: number }[];

/** A cluster and the settings of its topics. */
interface Side {
  readonly nodes: Nodes;
  readonly config: Readonly<Record<string, string>>;
}

export const kafkaCluster: Workload = {
  name: WORKLOAD,
  summary: "three nodes beside three of Apache Kafka 4.3; minutes, needs Java and Python; smoke: our nodes by frames",
  run: (context) => context.isSmoke ? runSmoke(context) : runBeside(context),
};

async function runBeside(context: BenchContext): Promise<Figure[]> {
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

async function measure(context: BenchContext, kafka: Side, ours: Side): Promise<Figure[]> {
  const synced = { ...kafka, config: { "flush.messages": "1" } };
  const figures = [await memory("idle_mb", kafka.nodes, ours.nodes), await idle(kafka.nodes, ours.nodes)];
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
    const [theirs, theirsSynced, found] = await measureInTurn(
      ROUNDS,
      [kafka, synced, ours].map((side) => () => load(side)),
    );
    const beside = (name: string, besideName: string, limits: readonly number[], atLeast: number): Figure => {
      const target: Target = { of: "ratio", atLeast };
      const named = {
        workload: WORKLOAD,
        figure: `${name}_${bytes}b${client}_records_per_s`,
        unit: "1/s",
        beside: besideName,
      };
      return besideFigure({ ...named, target }, comparisonOf(limits, found!));
    };
    figures.push(
      beside("default", "Kafka as it comes, unsynced", theirs!, bytes === 100 ? 1 : 0.7),
      beside("fsync", "Kafka, flush.messages=1", theirsSynced!, 2),
    );
  }
  const alone = await confluent(1, {
    ...{ do: "produce", topic: "none", bytes: 100, seconds: PRODUCE_SECONDS },
    client: { "test.mock.num.brokers": 1 },
  });
  const named = { workload: WORKLOAD, figure: "client_alone_100b_records_per_s", unit: "1/s" };
  figures.push(loneFigure(named, alone["records"]! / alone["seconds"]!));
  context.progress("latency");
  const [theirs, found] = await measureInTurn(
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
    figures.push(
      besideFigure({ ...named, target: { of: "ratio", atMost: 1 } }, comparisonOf(theirs!.map(of), found!.map(of))),
    );
  }
  return [...figures, await memory("after_load_mb", kafka.nodes, ours.nodes)];
}

/** Records a second. */
function produce(side: Side, bytes: number, client = {}): Promise<number> {
  return withTopic(side, async (port, topic) => {
    await touchMemory(TOUCHED_BYTES);
    const found = await confluent(port, { do: "produce", topic, bytes, seconds: PRODUCE_SECONDS, client });
    return found["records"]! / found["seconds"]!;
  });
}

/** Records of 100 B a second, in requests that lie ready: `records` in each, five in flight on one connection. */
async function produceFrames(
  context: BenchContext,
  nodes: Nodes,
  topic: string,
  durationMs: number,
  records: number,
): Promise<number> {
  const { network, clock } = context.platform;
  const frame = produceRequest(topic, 0, makeBatch(records, 100).bytes);
  const connections = await Promise.all(nodes.map(({ port }) => KafkaConnection.open(network, port)));
  try {
    for (let tries = 0; tries < 600; tries++, await pause(20)) {
      const leader = connections[tries % NODES]!;
      if (errorOf("produce", await leader.ask(frame)) !== 0) continue;
      const client = { exchange: async () => holdGood("produce", await leader.ask(frame)), close: () => {} };
      return records * (await runLoad(clock, Array(5).fill(client), durationMs)).perSecond;
    }
    throw new Error(`No node takes records for ${topic}`);
  } finally {
    for (const connection of connections) connection.close();
  }
}

let topicsMade = 0;

/** Uses a new topic and deletes it. */
async function withTopic<Result>(
  { nodes, config }: Side,
  use: (port: number, topic: string) => Promise<Result>,
): Promise<Result> {
  const { port } = nodes[0]!;
  const topic = `bench-${++topicsMade}`;
  await confluent(port, { do: "create", topic, partitions: 1, replicas: NODES, config });
  try {
    return await use(port, topic);
  } finally {
    await confluent(port, { do: "delete", topic });
  }
}

async function memory(figure: string, theirs: Nodes, ours: Nodes): Promise<Figure> {
  const megabytes = (nodes: Nodes) =>
    sumOf(nodes, async ({ processId }) => await residentBytes(processId) / 1e6);
  const named = { workload: WORKLOAD, figure, unit: "MB", beside: "Kafka's three" };
  const comparison = comparisonOf([await megabytes(theirs)], [await megabytes(ours)]);
  return besideFigure({ ...named, target: { of: "ratio", atMost: 0.33 } }, comparison);
}

/** Processor time of all nodes while nobody asks for anything. */
async function idle(theirs: Nodes, ours: Nodes): Promise<Figure> {
  const spent = (nodes: Nodes) => sumOf(nodes, ({ processId }) => processorMs(processId));
  const [theirsBefore, oursBefore] = [await spent(theirs), await spent(ours)];
  const seconds = 10;
  await pause(seconds * 1_000);
  const share = (after: number, before: number) => (after - before) / 10 / seconds;
  const named = { workload: WORKLOAD, figure: "idle_cpu_percent", unit: "%", beside: "Kafka's three" };
  return besideFigure(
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

/** Our nodes alone: that they form a cluster, and that the topic's leader takes Kafka's frames under load. */
async function runSmoke(context: BenchContext): Promise<Figure[]> {
  const nodes = await startCluster(context, NODES);
  try {
    const connection = await KafkaConnection.open(context.platform.network, nodes[0]!.port);
    holdGood("createTopics", await connection.ask(createTopicRequest("smoke", 1, {}, NODES)));
    connection.close();
    const perSecond = await produceFrames(context, nodes, "smoke", 100, 1_000);
    return [loneFigure({ workload: WORKLOAD, figure: "frames_records_per_s", unit: "1/s" }, perSecond)];
  } finally {
    await stopAll(nodes);
  }
}
