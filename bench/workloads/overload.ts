/**
 * `overload-readers`, `overload-burst`: overloads the broker through one protocol at a time, and measures its memory
 * and the latency of an unrelated client. That client produces a small record to its own topic and reads it back,
 * alternating between native and HTTP reads. Its files are not throttled, so its latency comes from the broker and from
 * the load generator, which runs in the client's process.
 *
 * `SENTINEL_BENCH_PROTOCOLS` selects protocols as a comma-separated list.
 */
import { equal } from "node:assert/strict";
import { connect as connectSocket, type Socket } from "node:net";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { LIMITS } from "../../src/base/limits.ts";
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { produceApi } from "../../src/protocols/kafka/wire/messages/produce.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { KafkaConnection } from "../../test/faults/kafka_connection.ts";
import { HANG_MS_MAX } from "../../test/test_timeout.ts";
import { openReader, PROTOCOLS } from "../../test/processes/raw_readers.ts";
import { callGrpc, METHODS } from "../../test/protocols/grpc/grpc_client.ts";
import type { Measurement } from "../measurement.ts";
import { comparisonOf } from "../rounds.ts";
import { cpuTimeMs, residentBytes, startServerProcess } from "../server_process.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const FULL = { readers: 500, idleMs: 4_000, loadMs: 12_000 };
const SMOKE = { readers: 2, idleMs: 50, loadMs: 100 };
const BUDGET = { of: "value", atMost: Math.floor(LIMITS.binaryBytesMax / 1e6) } as const;
const TOPIC = "large";
const RECORD_BYTES = 1_000_000;
const DISK_BYTES_PER_SECOND = 10_000_000;
const BURST_EVERY_MS = 1_000 * RECORD_BYTES / (10 * DISK_BYTES_PER_SECOND);
const OTHER_EVERY_MS = 10;

type Running = Awaited<ReturnType<typeof start>>;

const recordOf = (value: Uint8Array) => ({ key: null, value, headers: [] });

async function produce(client: NativeClient, topic: string, value: Uint8Array): Promise<number> {
  return (await client.produce({ topic, partition: 0 }, [recordOf(value)])).acks[0]!.first;
}

/**
 * Each writer produces one record on a new connection. It resolves to the offset, or rejects if the broker rejects the
 * record.
 */
const WRITERS: Readonly<Record<string, (broker: Running, value: Uint8Array<ArrayBuffer>) => Promise<number>>> = {
  async native(broker, value) {
    const client = await broker.connect();
    return await produce(client, TOPIC, value).finally(() => client.close());
  },
  async kafka({ binary }, value) {
    const connection = await KafkaConnection.open(binary);
    const records = buildRecordBatch([recordOf(value)], { nowMs: Date.now() }).bytes;
    const request = {
      acks: -1,
      timeoutMs: HANG_MS_MAX,
      topicData: [{ name: TOPIC, partitionData: [{ index: 0, records }] }],
    };
    const { responses } = await connection.call(produceApi, 9, request).finally(() => connection.close());
    const { errorCode, baseOffset } = responses[0]!.partitionResponses[0]!;
    equal(errorCode, 0);
    return baseOffset;
  },
  async grpc({ binary }, value) {
    const [reply] = await Array.fromAsync(
      callGrpc(binary, METHODS.Produce, { topic: TOPIC, records: [{ value }], acks: 2 }),
    );
    return Number(reply!.base_offset);
  },
  // Avoid `fetch`: Bun allows at most 256 requests in flight, so the other client's requests would queue behind these.
  async http({ http }, value) {
    const socket = connectSocket(Number(new URL(http).port), "127.0.0.1");
    socket.write(`POST /v1/topics/${TOPIC}/raw HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n`);
    socket.write(`Content-Length: ${value.length}\r\n\r\n`);
    socket.write(value);
    const response = (await Array.fromAsync(socket)).join("");
    return JSON.parse(response.slice(response.indexOf("{"), response.lastIndexOf("}") + 1)).offsets[0][1];
  },
};

/** Starts a broker process. Disposing of it sends SIGKILL. */
async function start(
  { platform: { network, clock }, directory }: BenchContext,
  protocol: string,
  options: object = {},
) {
  const { addresses, processId, kill } = await startServerProcess("broker", {
    dataPath: `${directory}/${protocol}`,
    isQuiet: true,
    ...options,
  });
  const connect = () =>
    connectNative(network, clock, { host: "127.0.0.1", port: addresses.binaryPort! }, {
      requestTimeoutMs: HANG_MS_MAX,
    });
  const client = await connect();
  return {
    binary: `127.0.0.1:${addresses.binaryPort}`,
    http: `http://127.0.0.1:${addresses.httpPort}`,
    processId,
    client,
    connect,
    [Symbol.asyncDispose]: () => kill().then(() => client.close()),
  };
}

async function writeAndRead(broker: Running, isHttp: boolean): Promise<void> {
  const offset = await produce(broker.client, "small", new Uint8Array(100));
  const { records } = isHttp
    ? await (await fetch(`${broker.http}/v1/topics/small/partitions/0/records?from=${offset}`)).json()
    : await broker.client.fetch({ topic: "small", partition: 0, offset });
  equal(records.length, 1);
}

/**
 * Measures the other client's latency. To correct for coordinated omission, a slow request adds a sample for every
 * interval that it caused the client to miss.
 */
async function watch(broker: Running, durationMs: number) {
  const timesMs: number[] = [];
  let rejected = 0;
  for (
    let iteration = 0, endMs = performance.now() + durationMs;
    iteration === 0 || performance.now() < endMs;
    iteration++
  ) {
    const startMs = performance.now();
    await writeAndRead(broker, iteration % 2 === 1).catch(() => rejected += 1);
    for (let ms = performance.now() - startMs; ms > 0; ms -= OTHER_EVERY_MS) timesMs.push(ms);
    await pause(OTHER_EVERY_MS);
  }
  return { p99Ms: timesMs.sort((left, right) => left - right)[Math.floor(0.99 * timesMs.length)]!, rejected };
}

/** `begin` starts the load and returns a function that is then called every `everyMs`. */
async function measure(
  { isSmoke }: BenchContext,
  { workload, protocol, broker, everyMs }: { workload: string; protocol: string; broker: Running; everyMs: number },
  startLoad: () => Promise<() => void>,
): Promise<Measurement[]> {
  const { idleMs, loadMs } = isSmoke ? SMOKE : FULL;
  // Warm up, to exclude topic creation and JIT compilation.
  await watch(broker, idleMs / 4);
  const idle = await watch(broker, idleMs);
  const idleBytes = await residentBytes(broker.processId);
  let peakBytes = idleBytes;
  const sampler = setInterval(async () => peakBytes = Math.max(await residentBytes(broker.processId), peakBytes), 100);
  const timer = setInterval(await startLoad(), everyMs);
  const loaded = await watch(broker, loadMs);
  clearInterval(timer);
  clearInterval(sampler);
  return [
    withoutBaseline(
      { workload, figure: `${protocol}_added_mb`, unit: "MB", target: BUDGET },
      (peakBytes - idleBytes) / 1e6,
    ),
    withoutBaseline({ workload, figure: `${protocol}_other_rejected`, unit: "" }, loaded.rejected),
    withBaseline(
      { workload, figure: `${protocol}_other_p99_ms`, unit: "ms", beside: "idle", target: { of: "ratio", atMost: 5 } },
      comparisonOf([idle.p99Ms], [loaded.p99Ms]),
    ),
  ];
}

/** Waits until the broker has been nearly idle for half a second, or for at most 30 seconds. */
async function waitUntilIdle({ processId }: Running): Promise<void> {
  for (let tries = 0; tries < 60; tries++) {
    const beforeMs = await cpuTimeMs(processId);
    await pause(500);
    if (await cpuTimeMs(processId) - beforeMs <= 20) return;
  }
}

async function stalledReaders(context: BenchContext, workload: string, protocol: string): Promise<Measurement[]> {
  await using broker = await start(context, protocol);
  for (let count = 0; count < 24; count++) await produce(broker.client, TOPIC, new Uint8Array(RECORD_BYTES).fill(0x61));
  const { readers } = context.isSmoke ? SMOKE : FULL;
  const sockets: Socket[] = [];
  const measurements = await measure(context, { workload, protocol, broker, everyMs: 1_000 }, async () => {
    while (sockets.length <= readers) sockets.push(await openReader(broker, protocol, TOPIC, 0));
    // The readers only stall once their socket buffers are full.
    if (!context.isSmoke) await waitUntilIdle(broker);
    return () => sockets[0]!.read(10_000);
  });
  for (const socket of sockets) socket.destroy();
  return measurements;
}

/** Kills the broker during the burst, and verifies that the restarted broker has every acknowledged record. */
async function burst(context: BenchContext, workload: string, protocol: string): Promise<Measurement[]> {
  const sent: Promise<number | null>[] = [];
  const measurements: Measurement[] = [];
  {
    await using broker = await start(context, protocol, {
      slow: { topic: TOPIC, bytesPerSecond: DISK_BYTES_PER_SECOND },
    });
    await broker.client.createTopic(TOPIC);
    const send = () =>
      WRITERS[protocol]!(broker, new Uint8Array(new Uint32Array(RECORD_BYTES / 4).fill(sent.length, 0, 1).buffer));
    sent.push(send());
    await sent[0];
    const startLoad = async () => () => sent.push(send().catch(() => null));
    measurements.push(...await measure(context, { workload, protocol, broker, everyMs: BURST_EVERY_MS }, startLoad));
  }
  await using after = await start(context, protocol);
  let kept = 0;
  for (const [number, offset] of (await Promise.all(sent)).entries()) {
    if (offset === null) continue;
    const { records } = await after.client.fetch({ topic: TOPIC, partition: 0, offset, maxRecords: 1 });
    equal(
      new Uint32Array(Uint8Array.from(records[0]!.value!.subarray(0, 4)).buffer)[0],
      number,
      `The acknowledged record at offset ${offset} was lost`,
    );
    kept += 1;
  }
  const megabytes = (what: string, count: number) =>
    withoutBaseline({ workload, figure: `${protocol}_${what}_mb`, unit: "MB" }, count * RECORD_BYTES / 1e6);
  return [...measurements, megabytes("offered", sent.length), megabytes("acknowledged_and_kept", kept)];
}

function perProtocol(name: string, summary: string, protocols: object, runOne: typeof burst): Workload {
  return {
    name,
    summary,
    async run(context) {
      const measurements: Measurement[] = [];
      const named = process.env["SENTINEL_BENCH_PROTOCOLS"]?.split(",") ?? Object.keys(protocols);
      for (const protocol of named.slice(0, context.isSmoke ? 1 : undefined)) {
        context.progress(protocol);
        measurements.push(...await runOne(context, name, protocol));
      }
      return measurements;
    },
  };
}

export const overloadReaders: Workload = perProtocol(
  "overload-readers",
  "500 connections that never read and one that reads 10 kB/s, for each protocol",
  PROTOCOLS,
  stalledReaders,
);
export const overloadBurst: Workload = perProtocol(
  "overload-burst",
  "100 MB/s offered to a disk that writes 10 MB/s, for each protocol",
  WRITERS,
  burst,
);
