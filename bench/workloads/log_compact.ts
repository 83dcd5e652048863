/**
 * `log-compact`: compares one compaction pass over sealed segments with reading, checksumming and writing the same
 * bytes. Also reports the longest event loop pause and the slowest append during the pass.
 *
 * `kafka-compact`: compares the same pass with Kafka's log cleaner on the same batches.
 */
import { readFile } from "node:fs/promises";
import { crc32c } from "../../src/bytes/crc32c.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { createLog } from "../../src/storage/segments/create_log.ts";
import { LOG_SETTINGS, logLocation, openLog } from "../bench_log.ts";
import type { Measurement } from "../measurement.ts";
import { KafkaConnection, produceWithRetry } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, produceRequest } from "../kafka_frames.ts";
import { RECORD_TIMESTAMP_MS } from "../payloads.ts";
import { type RunningKafka, startKafka } from "../peers/kafka.ts";
import { CACHE, outputOf } from "../peers/load_tools.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const SIZE_BYTES = 200_000_000;
const SEGMENT_MS = 3_600_000;
const KAFKA_MS_MAX = 120_000;
const BATCH_RECORDS = 100;
const VALUE_BYTES = 100;
/** One in this many records is the latest for its key and survives compaction. */
const KEPT_ONE_IN = 4;
const COMPACTION = { deleteRetentionMs: 86_400_000, dirtyRatioMin: 0.5, lagMsMin: 0, lagMsMax: Infinity };

export const logCompact: Workload = {
  name: "log-compact",
  summary: "one compaction pass that keeps a quarter of the records, compared with reading and writing the same bytes",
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
    const measurements: Measurement[] = [
      withBaseline({ ...named, beside: "read, crc32c and write a quarter" }, comparison),
    ];
    const milliseconds = (figure: string, value: number): Measurement =>
      withoutBaseline({ workload: "log-compact", figure, unit: "ms" }, value);
    return [
      ...measurements,
      milliseconds("longest_pause_ms", Math.max(...pauses)),
      milliseconds("longest_append_ms", Math.max(...waits)),
    ];
  },
};

export const kafkaCompact: Workload = {
  name: "kafka-compact",
  summary: "the pass of log-compact, compared with the log cleaner of Apache Kafka 4.3; needs Java",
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
      withBaseline(
        { workload: "kafka-compact", figure: "compacted_mb_per_s", unit: "MB/s", beside: "Kafka" },
        comparison,
      ),
    ];
  },
};

/** Reads and checksums a file while writing a quarter of it to another file. Returns MB/s. */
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
  const dirtyBytes = (await log.compaction.need({ nowMs: 0, upTo: log.endOffset }))!.dirtyBytes;
  const watch = { isDone: false };
  const watched = Promise.all([watchLoop(watch, pauses), appendConcurrently(log, watch, waits)]);
  const startMs = platform.clock.monotonicMs();
  const bounds = { nowMs: 0, upTo: log.endOffset };
  await log.compaction.compact(bounds, { compression: platform.compression, seed: [1, 2] });
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  watch.isDone = true;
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

/** Returns a batch whose timestamp is late enough to roll the segment. */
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

/** Returns Kafka's compaction rate in MB/s, timed from the segment roll until the cleaner writes its checkpoint. */
async function compactInKafka({ platform }: BenchContext, kafka: RunningKafka, topic: string): Promise<number> {
  const { clock, network } = platform;
  const connection = await KafkaConnection.open(network, kafka.port);
  const config = { "cleanup.policy": "compact", "segment.ms": String(SEGMENT_MS) };
  assertSuccess("createTopics", await connection.send(createTopicRequest(topic, 1, config)));
  for (const batch of dirtyBatches(SIZE_BYTES)) {
    await produceWithRetry(connection, produceRequest(topic, 0, batch.bytes), clock);
  }
  await outputOf("sync", []);
  assertSuccess("produce", await connection.send(produceRequest(topic, 0, laterBatch().bytes)));
  const startMs = clock.monotonicMs();
  const compacted = new RegExp(`^${topic} 0 [1-9]`, "m");
  while (!compacted.test(await readFile(`${kafka.dataPath}/cleaner-offset-checkpoint`, "utf8"))) {
    if (clock.monotonicMs() - startMs > KAFKA_MS_MAX) {
      throw new Error(`Kafka did not compact ${topic} within ${KAFKA_MS_MAX} ms`);
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  connection.close();
  return SIZE_BYTES / (clock.monotonicMs() - startMs) / 1_000;
}

/** Samples event loop pauses by recording how late a 1 ms timer fires. */
async function watchLoop(watch: { readonly isDone: boolean }, pauses: number[]): Promise<void> {
  while (!watch.isDone) {
    const startMs = performance.now();
    await new Promise((resolve) => setTimeout(resolve, 1));
    pauses.push(performance.now() - startMs - 1);
  }
}

async function appendConcurrently(
  log: PartitionLog,
  watch: { readonly isDone: boolean },
  waits: number[],
): Promise<void> {
  const record = { key: new TextEncoder().encode("beside"), value: new Uint8Array(VALUE_BYTES), headers: [] };
  while (!watch.isDone) {
    const startMs = performance.now();
    log.appendAsLeader(buildRecordBatch([record], { nowMs: RECORD_TIMESTAMP_MS }), 0);
    await log.flush();
    waits.push(performance.now() - startMs);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
