/**
 * `kafka-codecs`: compressed batches to the broker and to Apache Kafka 4.3, in turn: both open each before they store it.
 * The batches are made beforehand and sent as frames, so that only the brokers work; neither waits for the disk. Needs
 * Java and Maven; the smoke size needs neither: our broker alone.
 */
import type { Codec } from "../../src/platform/compression.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { compressBatch } from "../../src/records/compressed_batch.ts";
import type { Figure } from "../measurement.ts";
import { KafkaConnection, produceWhenLed } from "../kafka_connection.ts";
import { createTopicRequest, holdGood, produceRequest } from "../kafka_frames.ts";
import { runLoad } from "../load.ts";
import { RECORD_TIMESTAMP_MS } from "../payloads.ts";
import { startKafka } from "../peers/kafka.ts";
import { CACHE } from "../peers/load_tools.ts";
import { comparisonOf, measureInTurn } from "../rounds.ts";
import { processorMs, startServerProcess } from "../server_process.ts";
import { type BenchContext, besideFigure, loneFigure, type Workload } from "../workload.ts";

const WORKLOAD = "kafka-codecs";
const ROUNDS = 5;
const ROUND_MS = 1_000;
/** Requests that are under way at once, as an idempotent producer has them. */
const IN_FLIGHT = 5;
const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;
/** Records of about 100 bytes: batches as Java's producer makes them, and as librdkafka's does under load. */
const RECORD_COUNTS = [150, 5_000];

interface Peer {
  readonly processId: number;
  readonly connection: KafkaConnection;
}

interface Produced {
  readonly megabytesPerSecond: number;
  readonly processorMsPerMegabyte: number;
}

/** JSON lines, of which most repeats, and the size of the batch before it is compressed. */
async function makeCompressed(count: number, codec: Codec | "none", { platform }: BenchContext) {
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

let topicsMade = 0;

async function openPeer(port: number, processId: number, { platform }: BenchContext): Promise<Peer> {
  return { processId, connection: await KafkaConnection.open(platform.network, port) };
}

/** Sends the batch again and again for `durationMs`. */
async function produce(
  { connection, processId }: Peer,
  batch: { readonly bytes: Uint8Array; readonly megabytes: number },
  config: Readonly<Record<string, string>>,
  durationMs: number,
  { platform: { clock } }: BenchContext,
): Promise<Produced> {
  topicsMade += 1;
  const topic = `codecs-${topicsMade}`;
  holdGood("createTopics", await connection.ask(createTopicRequest(topic, 1, { "retention.ms": "-1", ...config })));
  const frame = produceRequest(topic, 0, batch.bytes);
  await produceWhenLed(connection, frame, clock);
  const exchange = async () => holdGood("produce", await connection.ask(frame));
  const clients = Array.from({ length: IN_FLIGHT }, () => ({ exchange, close: () => {} }));
  const beforeMs = await processorMs(processId);
  const { requests, perSecond } = await runLoad(clock, clients, durationMs);
  const spentMs = await processorMs(processId) - beforeMs;
  return {
    megabytesPerSecond: perSecond * batch.megabytes,
    processorMsPerMegabyte: spentMs / (requests * batch.megabytes),
  };
}

async function runBeside(context: BenchContext, ours: Peer): Promise<Figure[]> {
  await using kafka = await startKafka(CACHE, {}, context.directory);
  const theirs = await openPeer(kafka.port, kafka.processId, context);
  const figures: Figure[] = [];
  for (const count of RECORD_COUNTS) {
    for (const codec of CODECS) {
      const batch = await makeCompressed(count, codec, context);
      const name = `${codec}_${Math.round(batch.megabytes * 1_000)}kb`;
      context.progress(name);
      const [theirRounds, ourRounds] = await measureInTurn(ROUNDS, [
        () => produce(theirs, batch, {}, ROUND_MS, context),
        () => produce(ours, batch, { durability: "os" }, ROUND_MS, context),
      ]);
      const figure = (what: string, unit: string, of: (produced: Produced) => number): Figure =>
        besideFigure(
          { workload: WORKLOAD, figure: `${name}_${what}`, unit, beside: "Kafka" },
          comparisonOf(theirRounds!.map(of), ourRounds!.map(of)),
        );
      figures.push(figure("mb_per_s", "MB/s", ({ megabytesPerSecond }) => megabytesPerSecond));
      figures.push(figure("cpu_ms_per_mb", "ms", ({ processorMsPerMegabyte }) => processorMsPerMegabyte));
    }
  }
  theirs.connection.close();
  return figures;
}

async function runSmoke(context: BenchContext, ours: Peer): Promise<Figure[]> {
  const figures: Figure[] = [];
  for (const codec of CODECS) {
    const batch = await makeCompressed(100, codec, context);
    const { megabytesPerSecond } = await produce(ours, batch, { durability: "os" }, 50, context);
    figures.push(loneFigure({ workload: WORKLOAD, figure: `${codec}_mb_per_s`, unit: "MB/s" }, megabytesPerSecond));
  }
  return figures;
}

export const kafkaCodecs: Workload = {
  name: WORKLOAD,
  summary: "compressed batches beside Apache Kafka 4.3; minutes, needs Java; smoke: our broker alone",
  async run(context) {
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    try {
      const ours = await openPeer(broker.addresses.binaryPort!, broker.processId, context);
      const figures = await (context.isSmoke ? runSmoke(context, ours) : runBeside(context, ours));
      ours.connection.close();
      return figures;
    } finally {
      await broker.stop();
    }
  },
};
