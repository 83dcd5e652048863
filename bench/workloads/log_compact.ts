/**
 * `log-compact`: one pass of compaction over a log of sealed segments, beside reading, checksumming and writing the same
 * bytes. With it, how long the longest slice held the event loop, and what an append had to wait meanwhile.
 * `kafka-compact`: the same pass beside Kafka's, over the same batches.
 */
import { readFile } from "node:fs/promises";
import { crc32c } from "../../src/bytes/crc32c.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { createLog } from "../../src/storage/segments/create_log.ts";
import { openLog, LOG_SETTINGS, logLocation } from "../bench_log.ts";
import type { Figure } from "../measurement.ts";
import { KafkaConnection, produceWhenLed } from "../kafka_connection.ts";
import { createTopicRequest, holdGood, produceRequest } from "../kafka_frames.ts";
import { RECORD_TIMESTAMP_MS } from "../payloads.ts";
import { type RunningKafka, startKafka } from "../peers/kafka.ts";
import { CACHE, outputOf } from "../peers/load_tools.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, besideFigure, loneFigure, type Workload } from "../workload.ts";

const SIZE_BYTES = 200_000_000;
const SEGMENT_MS = 3_600_000;
const KAFKA_MS_MAX = 120_000;
const BATCH_RECORDS = 100;
const VALUE_BYTES = 100;
/** Of the records of a round, so many have a key that no later one has. */
const KEPT_ONE_IN = 4;
const COMPACTION = { deleteRetentionMs: 86_400_000, dirtyRatioMin: 0.5, lagMsMin: 0, lagMsMax: Infinity };

export const logCompact: Workload = {
  name: "log-compact",
  summary: "one pass over dirty segments, a quarter of the records kept; beside reading and writing the same bytes",
  async run(context) {
    const sizeBytes = context.isSmoke ? 4_000_000 : SIZE_BYTES;
    let round = 0;
    const pauses: number[] = [];
    const waits: number[] = [];
    const comparison = await compareInRounds(
      context.isSmoke ? 1 : 3,
      () => copyBytes(context, sizeBytes),
      () => compactOnce(context, `log-${++round}`, sizeBytes, pauses, waits),
    );
    const named = { workload: "log-compact", figure: "compacted_mb_per_s", unit: "MB/s" };
    const figures: Figure[] = [besideFigure({ ...named, beside: "read, crc32c and write a quarter" }, comparison)];
    const lone = (figure: string, value: number): Figure =>
      loneFigure({ workload: "log-compact", figure, unit: "ms" }, value);
    return [...figures, lone("longest_pause_ms", Math.max(...pauses)), lone("longest_append_ms", Math.max(...waits))];
  },
};

export const kafkaCompact: Workload = {
  name: "kafka-compact",
  summary: "the pass of log-compact beside the cleaner of Apache Kafka 4.3; needs Java; smoke: nothing",
  async run(context) {
    if (context.isSmoke) return [];
    await using kafka = await startKafka(CACHE, { "log.cleaner.backoff.ms": "5" }, context.directory);
    let round = 0;
    const comparison = await compareInRounds(
      3,
      () => compactInKafka(context, kafka, `topic-${++round}`),
      () => compactOnce(context, `log-${round}`, SIZE_BYTES, [], []),
    );
    return [
      besideFigure(
        { workload: "kafka-compact", figure: "compacted_mb_per_s", unit: "MB/s", beside: "Kafka" },
        comparison,
      ),
    ];
  },
};

/** MB a second of a file that is read and checksummed while a quarter of it is written to another. */
async function copyBytes({ platform, directory }: BenchContext, sizeBytes: number): Promise<number> {
  const source = await platform.disk.open(`${directory}/source`, "write");
  const piece = new Uint8Array(LIMITS.compactionSliceBytes).fill(7);
  const pieces = Math.ceil(sizeBytes / piece.length);
  for (let at = 0; at < pieces; at += 1) await source.writeAt(at * piece.length, [piece]);
  await source.sync();
  const target = await platform.disk.open(`${directory}/target`, "write");
  await target.truncate(0);
  const startMs = platform.clock.monotonicMs();
  let checksum = 0;
  for (let at = 0; at < pieces; at += 1) {
    await source.readAt(at * piece.length, piece);
    checksum = crc32c(piece, 0, piece.length, checksum);
    const kept = piece.subarray(0, piece.length / KEPT_ONE_IN);
    checksum = crc32c(kept, 0, kept.length, checksum);
    await target.writeAt(at * kept.length, [kept]);
  }
  await target.sync();
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  await source.close();
  await target.close();
  return sizeBytes / elapsedMs / 1_000;
}

async function compactOnce(
  { platform, directory }: BenchContext,
  name: string,
  sizeBytes: number,
  pauses: number[],
  waits: number[],
): Promise<number> {
  const location = logLocation(platform, `${directory}/${name}`);
  await createLog(location);
  const settings = { ...LOG_SETTINGS, segmentBytes: Math.ceil(sizeBytes / 4), compaction: COMPACTION };
  const { log } = await openLog(platform, `${directory}/${name}`, settings);
  await fill(log, sizeBytes);
  const dirtyBytes =
    (await log.compaction.need({ nowMs: 0, upTo: log.endOffset, abortedTransactions: [] }))!.dirtyBytes;
  const watch = { isOver: false };
  const watched = Promise.all([watchLoop(watch, pauses), appendBeside(log, watch, waits)]);
  const startMs = platform.clock.monotonicMs();
  const bounds = { nowMs: 0, upTo: log.endOffset, abortedTransactions: [] };
  await log.compaction.compact(bounds, { compression: platform.compression, seed: [1, 2] });
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  watch.isOver = true;
  await watched;
  await log.close();
  return dirtyBytes / elapsedMs / 1_000;
}

function* dirtyBatches(sizeBytes: number): Generator<RecordBatch> {
  const value = new Uint8Array(VALUE_BYTES).fill(118);
  const encoder = new TextEncoder();
  const keysCount = Math.ceil(sizeBytes / (VALUE_BYTES + 20) / KEPT_ONE_IN);
  for (let number = 0, bytes = 0; bytes < sizeBytes; number += 1) {
    const records = Array.from({ length: BATCH_RECORDS }, (_, at) => ({
      key: encoder.encode(`key ${(number * BATCH_RECORDS + at) % keysCount}`),
      value,
      headers: [],
    }));
    const batch = buildRecordBatch(records, { nowMs: RECORD_TIMESTAMP_MS });
    bytes += batch.sizeBytes;
    yield batch;
  }
}

/** One record that is so much newer than all others that it begins a new segment. */
function laterBatch(): RecordBatch {
  const record = { key: new TextEncoder().encode("later"), value: new Uint8Array(VALUE_BYTES), headers: [] };
  return buildRecordBatch([record], { nowMs: RECORD_TIMESTAMP_MS + 2 * SEGMENT_MS });
}

async function fill(log: PartitionLog, sizeBytes: number): Promise<void> {
  for (const batch of dirtyBatches(sizeBytes)) {
    log.appendAsLeader(batch, 0);
    if (log.pendingBytes > 1_000_000) await log.flushToSystem();
  }
  await log.flush();
}

/** MB a second, from the roll of a topic's only segment until Kafka's cleaner has written its checkpoint. */
async function compactInKafka({ platform }: BenchContext, kafka: RunningKafka, topic: string): Promise<number> {
  const { clock, network } = platform;
  const connection = await KafkaConnection.open(network, kafka.port);
  const config = { "cleanup.policy": "compact", "segment.ms": String(SEGMENT_MS) };
  holdGood("createTopics", await connection.ask(createTopicRequest(topic, 1, config)));
  for (const batch of dirtyBatches(SIZE_BYTES)) {
    await produceWhenLed(connection, produceRequest(topic, 0, batch.bytes), clock);
  }
  await outputOf("sync", []);
  holdGood("produce", await connection.ask(produceRequest(topic, 0, laterBatch().bytes)));
  const startMs = clock.monotonicMs();
  const compacted = new RegExp(`^${topic} 0 [1-9]`, "m");
  while (!compacted.test(await readFile(`${kafka.dataPath}/cleaner-offset-checkpoint`, "utf8"))) {
    if (clock.monotonicMs() - startMs > KAFKA_MS_MAX) {
      throw new Error(`Kafka has not compacted ${topic} in ${KAFKA_MS_MAX} ms`);
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  connection.close();
  return SIZE_BYTES / (clock.monotonicMs() - startMs) / 1_000;
}

/** How late a timer of one millisecond comes, at worst. */
async function watchLoop(watch: { readonly isOver: boolean }, pauses: number[]): Promise<void> {
  while (!watch.isOver) {
    const startMs = performance.now();
    await new Promise((resolve) => setTimeout(resolve, 1));
    pauses.push(performance.now() - startMs - 1);
  }
}

async function appendBeside(log: PartitionLog, watch: { readonly isOver: boolean }, waits: number[]): Promise<void> {
  const record = { key: new TextEncoder().encode("beside"), value: new Uint8Array(VALUE_BYTES), headers: [] };
  while (!watch.isOver) {
    const startMs = performance.now();
    log.appendAsLeader(buildRecordBatch([record], { nowMs: RECORD_TIMESTAMP_MS }), 0);
    await log.flush();
    waits.push(performance.now() - startMs);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
