/**
 * `kafka-peer`: compares Sentinel with Apache Kafka 4.3 in one run, using the same clients and settings
 * (confluent-kafka-python and Kafka's ProducerPerformance, acks=all). Three comparisons are derived from the same
 * interleaved rounds:
 *
 * - `fsync`: both acknowledge after fsync (`durability=fsync` and `flush.messages=1`).
 * - `os`: both acknowledge from the page cache (`durability=os` and Kafka's defaults).
 * - `default`: both use their defaults, so only Sentinel syncs. The target is to be as fast as Kafka nonetheless.
 *
 * Requires Java, Maven and Python with pip. The smoke run needs none of them and only sends pre-encoded requests to
 * Sentinel.
 */
import type { Measurement, Target } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, produceRequest } from "../kafka_frames.ts";
import { runLoad } from "../load.ts";
import { createBatch } from "../payloads.ts";
import { startKafka } from "../peers/kafka.ts";
import {
  CACHE,
  confluent,
  dropFromPageCache,
  installConfluent,
  producerPerformance,
  touchMemory,
} from "../peers/load_tools.ts";
import { compareInRounds, comparisonOf, measureInterleaved } from "../rounds.ts";
import { cpuTimeMs, residentBytes, startServerProcess } from "../server_process.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "kafka-peer";
const ROUNDS = 3;
const PRODUCE_SECONDS = 3;
const LATENCY = { rate: 10_000, seconds: 6 };
/** Exceeds the amount that one measurement writes. */
const TOUCHED_BYTES = 2_500_000_000;
/** Large enough to take seconds to fetch and to exceed all of Sentinel's caches. */
const FETCHED_BYTES = 400_000_000;

interface Peer {
  readonly port: number;
  readonly processId: number;
  readonly dataPath: string;
  /** The topic config for each durability level. */
  readonly config: Readonly<Record<Level, Readonly<Record<string, string>>>>;
}

type Level = "fsync" | "os";

const LEVELS: readonly Level[] = ["fsync", "os"];

/** The durability levels at which Kafka and Sentinel are compared. */
interface Pairing {
  readonly name: string;
  readonly theirs: Level;
  readonly ours: Level;
  readonly beside: string;
  /** The target for the ratio of records per second. */
  readonly target?: Target;
}

const PAIRINGS: readonly Pairing[] = [
  { name: "fsync", theirs: "fsync", ours: "fsync", beside: "Kafka, flush.messages=1" },
  { name: "os", theirs: "os", ours: "os", beside: "Kafka, defaults" },
  {
    name: "default",
    theirs: "os",
    ours: "fsync",
    beside: "Kafka, defaults (no fsync)",
    target: { of: "ratio", atLeast: 1 },
  },
];

/** The results of each broker at each durability level. Every round measures all four combinations. */
interface Measured<Value> {
  readonly theirs: Readonly<Record<Level, Value>>;
  readonly ours: Readonly<Record<Level, Value>>;
}

export const kafkaPeer: Workload = {
  name: WORKLOAD,
  summary: "produce, fetch, latency and memory, compared with Apache Kafka 4.3; minutes, needs Java and Python",
  run: (context) => context.isSmoke ? runSmoke(context) : runComparison(context),
};

async function runComparison(context: BenchContext): Promise<Measurement[]> {
  installConfluent();
  const startMs = context.platform.clock.monotonicMs();
  const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
  const ourStartMs = context.platform.clock.monotonicMs() - startMs;
  // Sentinel removes a deleted topic's files immediately, and Kafka after a minute by default. With that delay, Kafka's
  // rounds would reuse the page cache that Sentinel freed, while Sentinel's rounds would fault in untouched memory.
  await using kafka = await startKafka(CACHE, { "log.segment.delete.delay.ms": "500" }, context.directory);
  const ours: Peer = {
    port: broker.addresses.binaryPort!,
    processId: broker.processId,
    dataPath: `${context.directory}/data`,
    config: { fsync: { durability: "fsync" }, os: { durability: "os" } },
  };
  const theirs: Peer = { ...kafka, config: { fsync: { "flush.messages": "1" }, os: {} } };
  try {
    const measurements = [once("start_ms", "ms", kafka.startMs, ourStartMs), await memory("idle_mb", theirs, ours)];
    for (const partitions of [1, 12]) {
      for (const bytes of [100, 1_000]) {
        context.progress(`produce ${partitions} partitions ${bytes} B`);
        const load = { partitions, bytes };
        measurements.push(
          ...await produce(theirs, ours, load),
          ...await produceFromJava(kafka.libraries, theirs, ours, load),
        );
      }
    }
    context.progress("latency");
    measurements.push(...await latency(theirs, ours));
    context.progress("fetch");
    measurements.push(...await fetch(theirs, ours), await memory("after_load_mb", theirs, ours));
    return measurements;
  } finally {
    await broker.stop();
  }
}

/** Creates a measurement from a single run of each broker. */
function once(figure: string, unit: string, theirs: number, ours: number, beside = "Kafka"): Measurement {
  return withBaseline({ workload: WORKLOAD, figure, unit, beside }, comparisonOf([theirs], [ours]));
}

async function memory(figure: string, theirs: Peer, ours: Peer): Promise<Measurement> {
  const megabytes = async ({ processId }: Peer) => await residentBytes(processId) / 1e6;
  return once(figure, "MB", await megabytes(theirs), await megabytes(ours));
}

let topicCount = 0;

/** Creates a topic, passes it to `use`, and deletes it afterwards. */
async function withTopic<Result>(
  peer: Peer,
  level: Level,
  partitions: number,
  use: (topic: string) => Promise<Result>,
): Promise<Result> {
  topicCount += 1;
  const topic = `bench-${topicCount}`;
  await confluent(peer.port, { do: "create", topic, partitions, config: peer.config[level] });
  try {
    return await use(topic);
  } finally {
    await confluent(peer.port, { do: "delete", topic });
  }
}

/** Measures both brokers at both durability levels in interleaved rounds. */
async function measureAll<Result>(
  rounds: number,
  theirs: Peer,
  ours: Peer,
  measure: (peer: Peer, level: Level) => Promise<Result>,
): Promise<Measured<Result[]>> {
  const measures = LEVELS.flatMap((level) => [theirs, ours].map((peer) => () => measure(peer, level)));
  const [theirsFsync, oursFsync, theirsOs, oursOs] = await measureInterleaved(rounds, measures);
  return { theirs: { fsync: theirsFsync!, os: theirsOs! }, ours: { fsync: oursFsync!, os: oursOs! } };
}

interface ProduceLoad {
  readonly partitions: number;
  readonly bytes: number;
}

interface Produced {
  readonly perSecond: number;
  readonly secondsPerMillion: number;
}

async function produce(theirs: Peer, ours: Peer, { partitions, bytes }: ProduceLoad): Promise<Measurement[]> {
  const measured = await measureAll(
    ROUNDS,
    theirs,
    ours,
    (peer, level) =>
      withTopic(peer, level, partitions, async (topic): Promise<Produced> => {
        await touchMemory(TOUCHED_BYTES);
        const beforeMs = await cpuTimeMs(peer.processId);
        const found = await confluent(peer.port, { do: "produce", topic, bytes, seconds: PRODUCE_SECONDS });
        const spentMs = await cpuTimeMs(peer.processId) - beforeMs;
        return {
          perSecond: found["records"]! / found["seconds"]!,
          secondsPerMillion: spentMs / 1_000 / (found["records"]! / 1e6),
        };
      }),
  );
  return PAIRINGS.flatMap((pairing) => {
    const compare = (of: (produced: Produced) => number) =>
      comparisonOf(measured.theirs[pairing.theirs].map(of), measured.ours[pairing.ours].map(of));
    const named = (figure: string, unit: string) => nameOf(pairing, `${partitions}p_${bytes}b_${figure}`, unit);
    const rate = named("records_per_s", "1/s");
    return [
      withBaseline(
        pairing.target === undefined ? rate : { ...rate, target: pairing.target },
        compare(({ perSecond }) => perSecond),
      ),
      withBaseline(named("mb_per_s", "MB/s"), compare(({ perSecond }) => perSecond * bytes / 1e6)),
      withBaseline(named("cpu_s_per_million", "s"), compare(({ secondsPerMillion }) => secondsPerMillion)),
    ];
  });
}

function nameOf({ name, beside }: Pairing, figure: string, unit: string) {
  return { workload: WORKLOAD, figure: `${name}_${figure}`, unit, beside };
}

async function produceFromJava(libraries: string, theirs: Peer, ours: Peer, load: ProduceLoad): Promise<Measurement[]> {
  const { partitions, bytes } = load;
  const records = Math.round(Math.min(1_000_000, 200_000_000 / bytes));
  const measured = await measureAll(
    1,
    theirs,
    ours,
    (peer, level) =>
      withTopic(
        peer,
        level,
        partitions,
        (topic) => producerPerformance(libraries, peer.port, { topic, records, bytes }),
      ),
  );
  return PAIRINGS.map((pairing) =>
    withBaseline(
      nameOf(pairing, `${partitions}p_${bytes}b_java_records_per_s`, "1/s"),
      comparisonOf(measured.theirs[pairing.theirs], measured.ours[pairing.ours]),
    )
  );
}

/** Measures the latency from send to poll at a fixed rate of 100 B records. */
async function latency(theirs: Peer, ours: Peer): Promise<Measurement[]> {
  const measured = await measureAll(
    1,
    theirs,
    ours,
    (peer, level) => withTopic(peer, level, 1, (topic) => confluent(peer.port, { do: "latency", topic, ...LATENCY })),
  );
  return PAIRINGS.flatMap((pairing) =>
    ["p50", "p99"].map((share) => {
      const of = (times: Readonly<Record<string, number>>) => times[share]!;
      return withBaseline(
        nameOf(pairing, `end_to_end_${share}_ms`, "ms"),
        comparisonOf(measured.theirs[pairing.theirs].map(of), measured.ours[pairing.ours].map(of)),
      );
    })
  );
}

/** Consumes `FETCHED_BYTES` of 1 KB records, first from disk and then from the page cache. */
function fetch(theirs: Peer, ours: Peer): Promise<Measurement[]> {
  return withFilledTopic(theirs, (theirTopic) =>
    withFilledTopic(ours, async (ourTopic) => {
      const measurements: Measurement[] = [];
      for (const kind of ["cold", "warm"]) {
        const read = async (peer: Peer, topic: string) => {
          if (kind === "cold") {
            await dropFromPageCache(peer.dataPath);
            await touchMemory(TOUCHED_BYTES);
          }
          const records = FETCHED_BYTES / 1_000;
          const found = await confluent(peer.port, { do: "consume", topic, partitions: 1, records });
          return found["bytes"]! / 1e6 / found["seconds"]!;
        };
        const rate = await compareInRounds(ROUNDS, () => read(theirs, theirTopic), () => read(ours, ourTopic));
        const figure = `fetch_${kind}_mb_per_s`;
        measurements.push(withBaseline({ workload: WORKLOAD, figure, unit: "MB/s", beside: "Kafka" }, rate));
      }
      return measurements;
    }));
}

/** Passes `use` a topic that holds at least `FETCHED_BYTES`. */
function withFilledTopic<Result>(peer: Peer, use: (topic: string) => Promise<Result>): Promise<Result> {
  return withTopic(peer, "os", 1, async (topic) => {
    let records = 0;
    while (records < FETCHED_BYTES / 1_000) {
      const load = { do: "produce", topic, bytes: 1_000, seconds: PRODUCE_SECONDS };
      records += (await confluent(peer.port, load))["records"]!;
    }
    return await use(topic);
  });
}

/** Checks that Sentinel accepts Produce requests under load. */
async function runSmoke(context: BenchContext): Promise<Measurement[]> {
  const { network, clock } = context.platform;
  const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
  const connection = await KafkaConnection.open(network, broker.addresses.binaryPort!);
  try {
    assertSuccess("createTopics", await connection.send(createTopicRequest("smoke", 1, { durability: "os" })));
    const records = 100;
    const frame = produceRequest("smoke", 0, createBatch(records, 100).bytes);
    const exchange = async () => assertSuccess("produce", await connection.send(frame));
    const { perSecond } = await runLoad(clock, [{ exchange, close: () => {} }], 100);
    return [withoutBaseline({ workload: WORKLOAD, figure: "frames_records_per_s", unit: "1/s" }, perSecond * records)];
  } finally {
    connection.close();
    await broker.stop();
  }
}
