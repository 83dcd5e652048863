/**
 * `tiered-storage`: writes 20 GB through a broker that retains 1 GB locally, and then reads everything back with Kafka
 * Fetch requests. The reads alternate with the baseline, which is a plain GET from the object store.
 */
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
import { assertSuccess, createTopicRequest, fetchRequest, produceRequest } from "../kafka_frames.ts";
import { cpuTimeMs, residentBytes } from "../server_process.ts";
import { withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const RECORDS = 1_000;
/** Each segment is 250 MB. The environment variable must be an integer of at least 2. */
const SEGMENTS = 4 * Number(process.env["SENTINEL_BENCH_BUCKET_GB"] ?? 20);
const LOCAL_SEGMENTS = 4;

export const tieredStorage: Workload = {
  name: "tiered-storage",
  summary: "20 GB written to SeaweedFS with 1 GB of local retention and read back, compared with plain GETs; minutes",
  async run({ platform: { network, clock }, directory, isSmoke, progress }) {
    // This workload needs SeaweedFS and gigabytes of disk space, so it has no smoke run.
    if (isSmoke) return [];
    await using store = await Seaweed.start(installSeaweed(`${ROOT}/.interop`), `${directory}/store`);
    const dataPath = `${directory}/data`;
    await using broker = await startBroker({
      dataPath,
      environment: store.environment,
      args: ["--bucket", "s3://logs/b"],
    });
    const kafka = await KafkaConnection.open(network, addressOf(broker.binary).port);
    // Use random values, because the object store would compress anything else.
    const records = Array.from({ length: RECORDS }, () => ({ key: null, value: randomBytes(991), headers: [] }));
    const batch = buildRecordBatch(records, { nowMs: clock.nowMs() }).bytes;
    const batches = 250;
    const segmentBytes = batches * batch.length;
    const config = { "segment.bytes": `${segmentBytes}`, "local.retention.bytes": `${LOCAL_SEGMENTS * segmentBytes}` };
    assertSuccess("createTopics", await kafka.send(createTopicRequest("bench", 1, config)));
    const resident = { write: [] as number[], read: [] as number[] };
    let diskBytes = 0;
    const sample = async (phase: "write" | "read"): Promise<void> => {
      const count = resident[phase].push(await residentBytes(broker.pid) / 1e6);
      diskBytes = Math.max(diskBytes, await directoryBytes(dataPath));
      progress(`${phase}: ${count} of ${SEGMENTS} segments, ${resident[phase].at(-1)!.toFixed(0)} MB resident`);
    };

    const produce = produceRequest("bench", 0, batch);
    for (let segment = 0; segment < SEGMENTS; segment += 1) {
      for (let at = 0; at < batches; at += 1) assertSuccess("produce", await kafka.send(produce));
      await sample("write");
      // The broker does not throttle producers when uploads lag, so wait for the uploads here.
      while (await uploadedBytes(broker) < (segment - 2) * segmentBytes) await pause(200);
    }
    while (await uploadedBytes(broker) < (SEGMENTS - 1) * segmentBytes) await pause(200);

    const keys = (await store.bucket("b").list("topics/", null)).objects.filter(({ key }) => key.endsWith(".log"));
    const rounds: { ourMs: number; storeMs: number }[] = [];
    const consumer = await network.connect(addressOf(broker.binary));
    const cpuBeforeMs = await cpuTimeMs(broker.pid);
    for (let segment = 0; segment < SEGMENTS; segment += 1) {
      const startMs = clock.monotonicMs();
      await readBatches(consumer, batch, segment * batches, (segment + 1) * batches);
      const middleMs = clock.monotonicMs();
      // Segments that are still on the local disk do not measure tiered storage.
      if (segment < SEGMENTS - LOCAL_SEGMENTS - 1) {
        // Read a distant segment, so that neither side benefits from data that the other has just cached.
        const { body } = await store.fetch(`logs/b/${keys[(segment + SEGMENTS / 2) % keys.length]!.key}`);
        let bytes = 0;
        for await (const chunk of body!) {
          bytes += chunk.length;
          if (chunk.length === chunk.buffer.byteLength) chunk.buffer.transfer(0);
        }
        assert.equal(bytes, segmentBytes);
        rounds.push({ ourMs: middleMs - startMs, storeMs: clock.monotonicMs() - middleMs });
      }
      await sample("read");
    }
    kafka.close();
    consumer.close();

    const speed = (of: "ourMs" | "storeMs") =>
      rounds.length * segmentBytes / 1e3 / rounds.reduce((sum, round) => sum + round[of], 0);
    const ratios = rounds.map(({ ourMs, storeMs }) => storeMs / ourMs).sort((left, right) => left - right);
    const measurement = (figure: string, unit: string, value: number) =>
      withoutBaseline({ workload: "tiered-storage", figure, unit }, value);
    return [
      withBaseline({
        workload: "tiered-storage",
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
      measurement(
        "read_cpu_ms_per_gb",
        "ms",
        (await cpuTimeMs(broker.pid) - cpuBeforeMs) / (SEGMENTS * segmentBytes / 1e9),
      ),
      measurement("disk_max_mb", "MB", diskBytes / 1e6),
      ...Object.entries(resident).flatMap(([phase, sizes]) => [
        measurement(`${phase}_resident_first_quarter_mb`, "MB", Math.max(...sizes.slice(0, SEGMENTS / 4))),
        measurement(`${phase}_resident_last_quarter_mb`, "MB", Math.max(...sizes.slice(-SEGMENTS / 4))),
      ]),
    ];
  },
};

/**
 * Fetches the batches numbered `from` up to `to` one at a time, and verifies every byte against `batch`. Response
 * chunks are not concatenated, to save CPU: this process shares its cores with the broker and the object store.
 */
async function readBatches(connection: Connection, batch: Uint8Array, from: number, to: number): Promise<void> {
  const expected = Buffer.from(batch);
  const sendFetch = (at: number) => connection.write([fetchRequest("bench", 0, at * RECORDS, 2 ** 20)]);
  await sendFetch(from);
  for (let at = from; at < to; at += 1) {
    const chunks = [(await connection.read())!];
    const frameBytes = 4 + Buffer.from(chunks[0]!.subarray(0, 4)).readInt32BE(0);
    for (let bytes = chunks[0]!.length; bytes < frameBytes; bytes += chunks.at(-1)!.length) {
      chunks.push((await connection.read())!);
    }
    // Like Kafka's clients, send the next fetch before processing this response.
    if (at + 1 < to) await sendFetch(at + 1);
    expected.writeBigInt64BE(BigInt(at * RECORDS), 0);
    expected.writeInt32BE(0, 12);
    let position = expected.length - frameBytes;
    assert.ok(position < 0, `The response for batch ${at} is too short: ${frameBytes} bytes`);
    for (const chunk of chunks) {
      const part = chunk.subarray(Math.max(0, -position));
      position += chunk.length;
      assert.ok(
        expected.subarray(position - part.length, position).equals(part),
        `Batch ${at} differs from the produced batch`,
      );
      connection.recycle(chunk);
    }
  }
}

async function uploadedBytes({ http }: BrokerProcess): Promise<number> {
  const metrics = await (await fetch(`${http}/metrics`)).text();
  return Number(/^sentinel_bucket_uploaded_bytes_total (\d+)/m.exec(metrics)![1]);
}

async function directoryBytes(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory, { recursive: true })) {
    bytes += await stat(`${directory}/${name}`).then(({ size }) => size, () => 0);
  }
  return bytes;
}
