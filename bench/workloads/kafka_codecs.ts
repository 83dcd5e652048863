/**
 * `kafka-codecs`: produces compressed batches to Sentinel and to Apache Kafka 4.3 in alternating rounds. Both brokers
 * decompress each batch before storing it, and neither waits for fsync. The requests are pre-encoded, so the client
 * does almost no work. Requires Java and Maven. The smoke run needs neither and only uses Sentinel.
 */
import type { Codec } from "../../src/platform/compression.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { compressBatch } from "../../src/records/compressed_batch.ts";
import type { Measurement } from "../measurement.ts";
import { KafkaConnection, produceWithRetry } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, produceRequest } from "../kafka_frames.ts";
import { runLoad } from "../load.ts";
import { RECORD_TIMESTAMP_MS } from "../payloads.ts";
import { startKafka } from "../peers/kafka.ts";
import { CACHE } from "../peers/load_tools.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { cpuTimeMs, startServerProcess } from "../server_process.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "kafka-codecs";
const ROUNDS = 5;
const ROUND_MS = 1_000;
/** The maximum number of requests that an idempotent producer keeps in flight. */
const IN_FLIGHT = 5;
const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;
/** Batch sizes, in records of about 100 bytes, that are typical of the Java producer and of librdkafka under load. */
const RECORD_COUNTS = [150, 5_000];

interface Peer {
  readonly processId: number;
  readonly connection: KafkaConnection;
}

interface Produced {
  readonly megabytesPerSecond: number;
  readonly cpuMsPerMegabyte: number;
}

/** Creates a batch of repetitive JSON records. Returns its bytes and its uncompressed size. */
async function createCompressedBatch(count: number, codec: Codec | "none", { platform }: BenchContext) {
  const encoder = new TextEncoder();
  const records = Array.from({ length: count }, (_, id) => {
    const user = (id * 7_919) % 5_003;
    const action = ["view", "buy", "sell"][id % 3];
    const value = {
      id: 1_000_000 + id,
      user: `user-${user}`,
      amount: (user * 31) % 9_973 / 100,
      action,
      page: "/home",
    };
    return { key: null, value: encoder.encode(JSON.stringify(value)), headers: [] };
  });
  const plain = buildRecordBatch(records, { nowMs: RECORD_TIMESTAMP_MS });
  const batch = codec === "none" ? plain : await compressBatch(plain, codec, platform.compression);
  return { bytes: batch.bytes, megabytes: plain.sizeBytes / 1e6 };
}

let topicCount = 0;

async function openPeer(port: number, processId: number, { platform }: BenchContext): Promise<Peer> {
  return { processId, connection: await KafkaConnection.open(platform.network, port) };
}

/** Produces the same batch repeatedly for `durationMs`. */
async function produce(
  { connection, processId }: Peer,
  batch: { readonly bytes: Uint8Array; readonly megabytes: number },
  config: Readonly<Record<string, string>>,
  durationMs: number,
  { platform: { clock } }: BenchContext,
): Promise<Produced> {
  topicCount += 1;
  const topic = `codecs-${topicCount}`;
  assertSuccess(
    "createTopics",
    await connection.send(createTopicRequest(topic, 1, { "retention.ms": "-1", ...config })),
  );
  const frame = produceRequest(topic, 0, batch.bytes);
  await produceWithRetry(connection, frame, clock);
  const exchange = async () => assertSuccess("produce", await connection.send(frame));
  const clients = Array.from({ length: IN_FLIGHT }, () => ({ exchange, close: () => {} }));
  const beforeMs = await cpuTimeMs(processId);
  const { requests, perSecond } = await runLoad(clock, clients, durationMs);
  const spentMs = await cpuTimeMs(processId) - beforeMs;
  return {
    megabytesPerSecond: perSecond * batch.megabytes,
    cpuMsPerMegabyte: spentMs / (requests * batch.megabytes),
  };
}

async function runComparison(context: BenchContext, ours: Peer): Promise<Measurement[]> {
  await using kafka = await startKafka(CACHE, {}, context.directory);
  const theirs = await openPeer(kafka.port, kafka.processId, context);
  const measurements: Measurement[] = [];
  for (const count of RECORD_COUNTS) {
    for (const codec of CODECS) {
      const batch = await createCompressedBatch(count, codec, context);
      const name = `${codec}_${Math.round(batch.megabytes * 1_000)}kb`;
      context.progress(name);
      const [theirRounds, ourRounds] = await measureInterleaved(ROUNDS, [
        () => produce(theirs, batch, {}, ROUND_MS, context),
        () => produce(ours, batch, { durability: "os" }, ROUND_MS, context),
      ]);
      const figure = (what: string, unit: string, of: (produced: Produced) => number): Measurement =>
        withBaseline(
          { workload: WORKLOAD, figure: `${name}_${what}`, unit, beside: "Kafka" },
          comparisonOf(theirRounds!.map(of), ourRounds!.map(of)),
        );
      measurements.push(figure("mb_per_s", "MB/s", ({ megabytesPerSecond }) => megabytesPerSecond));
      measurements.push(figure("cpu_ms_per_mb", "ms", ({ cpuMsPerMegabyte }) => cpuMsPerMegabyte));
    }
  }
  theirs.connection.close();
  return measurements;
}

async function runSmoke(context: BenchContext, ours: Peer): Promise<Measurement[]> {
  const measurements: Measurement[] = [];
  for (const codec of CODECS) {
    const batch = await createCompressedBatch(100, codec, context);
    const { megabytesPerSecond } = await produce(ours, batch, { durability: "os" }, 50, context);
    measurements.push(
      withoutBaseline({ workload: WORKLOAD, figure: `${codec}_mb_per_s`, unit: "MB/s" }, megabytesPerSecond),
    );
  }
  return measurements;
}

export const kafkaCodecs: Workload = {
  name: WORKLOAD,
  summary: "producing compressed batches, compared with Apache Kafka 4.3; minutes, needs Java",
  async run(context) {
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    try {
      const ours = await openPeer(broker.addresses.binaryPort!, broker.processId, context);
      const measurements = await (context.isSmoke ? runSmoke(context, ours) : runComparison(context, ours));
      ours.connection.close();
      return measurements;
    } finally {
      await broker.stop();
    }
  },
};
