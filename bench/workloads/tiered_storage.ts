/** `bucket`: 20 GB through a broker that keeps 1 GB, then all of it read by Kafka's Fetch, in turns with plain GETs. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { readdir, stat } from "node:fs/promises";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import type { Connection } from "../../src/platform/network.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { installSeaweed, Seaweed } from "../../test/tiered_storage/seaweed.ts";
import { addressOf, type BrokerProcess, startBroker } from "../../test/processes/broker_process.ts";
import { ROOT } from "../../tools/paths.mjs";
import { KafkaConnection } from "../kafka_connection.ts";
import { createTopicRequest, fetchRequest, holdGood, produceRequest } from "../kafka_frames.ts";
import { processorMs, residentBytes } from "../server_process.ts";
import { besideFigure, loneFigure, type Workload } from "../workload.ts";

const RECORDS = 1_000;
/** Of 250 MB. The variable takes whole numbers from 2 on. */
const SEGMENTS = 4 * Number(process.env["SENTINEL_BENCH_BUCKET_GB"] ?? 20);
const LOCAL_SEGMENTS = 4;

export const bucket: Workload = {
  name: "bucket",
  summary: "20 GB through 1 GB of local retention into SeaweedFS, and back; beside the store's own speed. Minutes",
  async run({ platform: { network, clock }, directory, isSmoke, progress }) {
    // It needs SeaweedFS, and gigabytes.
    if (isSmoke) return [];
    await using store = await Seaweed.start(installSeaweed(`${ROOT}/.interop`), `${directory}/store`);
    const dataPath = `${directory}/data`;
    await using broker = await startBroker({
      dataPath,
      environment: store.environment,
      args: ["--bucket", "s3://logs/b"],
    });
    const kafka = await KafkaConnection.open(network, addressOf(broker.binary).port);
    // The store would compress anything else.
    const records = Array.from({ length: RECORDS }, () => ({ key: null, value: randomBytes(991), headers: [] }));
    const batch = buildRecordBatch(records, { nowMs: clock.nowMs() }).bytes;
    const batches = 250;
    const segmentBytes = batches * batch.length;
    const config = { "segment.bytes": `${segmentBytes}`, "local.retention.bytes": `${LOCAL_SEGMENTS * segmentBytes}` };
    holdGood("createTopics", await kafka.ask(createTopicRequest("bench", 1, config)));
    const resident = { write: [] as number[], read: [] as number[] };
    let diskBytes = 0;
    const note = async (phase: "write" | "read"): Promise<void> => {
      const count = resident[phase].push(await residentBytes(broker.pid) / 1e6);
      diskBytes = Math.max(diskBytes, await bytesBelow(dataPath));
      progress(`${phase}: ${count} of ${SEGMENTS} segments, ${resident[phase].at(-1)!.toFixed(0)} MB resident`);
    };

    const produce = produceRequest("bench", 0, batch);
    for (let segment = 0; segment < SEGMENTS; segment += 1) {
      for (let at = 0; at < batches; at += 1) holdGood("produce", await kafka.ask(produce));
      await note("write");
      // The broker holds no producer back for the bucket's sake.
      while (await uploadedBytes(broker) < (segment - 2) * segmentBytes) await pause(200);
    }
    while (await uploadedBytes(broker) < (SEGMENTS - 1) * segmentBytes) await pause(200);

    const keys = (await store.bucket("b").list("topics/", null)).objects.filter(({ key }) => key.endsWith(".log"));
    const turns: { ourMs: number; storeMs: number }[] = [];
    const consumer = await network.connect(addressOf(broker.binary));
    const beganMs = await processorMs(broker.pid);
    for (let segment = 0; segment < SEGMENTS; segment += 1) {
      const startMs = clock.monotonicMs();
      await readBatches(consumer, batch, segment * batches, (segment + 1) * batches);
      const middleMs = clock.monotonicMs();
      // Those on the disk say nothing of the bucket.
      if (segment < SEGMENTS - LOCAL_SEGMENTS - 1) {
        // One that is far away, so that neither finds in memory what the other has read.
        const { body } = await store.fetch(`logs/b/${keys[(segment + SEGMENTS / 2) % keys.length]!.key}`);
        let bytes = 0;
        for await (const chunk of body!) {
          bytes += chunk.length;
          if (chunk.length === chunk.buffer.byteLength) chunk.buffer.transfer(0);
        }
        assert.equal(bytes, segmentBytes);
        turns.push({ ourMs: middleMs - startMs, storeMs: clock.monotonicMs() - middleMs });
      }
      await note("read");
    }
    kafka.close();
    consumer.close();

    const speed = (of: "ourMs" | "storeMs") =>
      turns.length * segmentBytes / 1e3 / turns.reduce((sum, turn) => sum + turn[of], 0);
    const ratios = turns.map(({ ourMs, storeMs }) => storeMs / ourMs).sort((left, right) => left - right);
    const lone = (figure: string, unit: string, value: number) =>
      loneFigure({ workload: "bucket", figure, unit }, value);
    return [
      besideFigure({
        workload: "bucket",
        figure: "read_mb_per_s",
        unit: "MB/s",
        beside: "GET of a segment",
        target: { of: "ratio", atLeast: 0.5 },
      }, {
        value: speed("ourMs"),
        besideValue: speed("storeMs"),
        ratio: ratios[ratios.length >> 1]!,
        ratioRange: [ratios[0]!, ratios.at(-1)!],
      }),
      lone(
        "read_processor_ms_per_gb",
        "ms",
        (await processorMs(broker.pid) - beganMs) / (SEGMENTS * segmentBytes / 1e9),
      ),
      lone("disk_max_mb", "MB", diskBytes / 1e6),
      ...Object.entries(resident).flatMap(([phase, sizes]) => [
        lone(`${phase}_resident_first_quarter_mb`, "MB", Math.max(...sizes.slice(0, SEGMENTS / 4))),
        lone(`${phase}_resident_last_quarter_mb`, "MB", Math.max(...sizes.slice(-SEGMENTS / 4))),
      ]),
    ];
  },
};

/**
 * Fetches the copies of `batch` with these numbers, one at a time, and compares each byte. Answers are not put together:
 * this process shares its cores with the broker and the store.
 */
async function readBatches(connection: Connection, batch: Uint8Array, from: number, to: number): Promise<void> {
  const due = Buffer.from(batch);
  const ask = (at: number) => connection.write([fetchRequest("bench", 0, at * RECORDS, 2 ** 20)]);
  await ask(from);
  for (let at = from; at < to; at += 1) {
    const chunks = [(await connection.read())!];
    const frameBytes = 4 + Buffer.from(chunks[0]!.subarray(0, 4)).readInt32BE(0);
    for (let bytes = chunks[0]!.length; bytes < frameBytes; bytes += chunks.at(-1)!.length) {
      chunks.push((await connection.read())!);
    }
    // As Kafka's clients: the next fetch is under way while they look at this one.
    if (at + 1 < to) await ask(at + 1);
    due.writeBigInt64BE(BigInt(at * RECORDS), 0);
    due.writeInt32BE(0, 12);
    let position = due.length - frameBytes;
    assert.ok(position < 0, `the answer for batch ${at} has ${frameBytes} bytes`);
    for (const chunk of chunks) {
      const part = chunk.subarray(Math.max(0, -position));
      position += chunk.length;
      assert.ok(due.subarray(position - part.length, position).equals(part), `batch ${at} differs`);
      connection.recycle(chunk);
    }
  }
}

async function uploadedBytes({ http }: BrokerProcess): Promise<number> {
  const metrics = await (await fetch(`${http}/metrics`)).text();
  return Number(/^sentinel_bucket_uploaded_bytes_total (\d+)/m.exec(metrics)![1]);
}

async function bytesBelow(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory, { recursive: true })) {
    bytes += await stat(`${directory}/${name}`).then(({ size }) => size, () => 0);
  }
  return bytes;
}
