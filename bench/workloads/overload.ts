/**
 * `overload-readers`, `overload-burst`: the broker's memory, and what another client waits for, while one face is overrun.
 * That client writes a small record to a topic of its own and reads it back, over native frames and over HTTP in turn. Its
 * files are not slowed down: what it waits for is the broker, and the load, which is made in the same process.
 * SENTINEL_BENCH_FACES names some faces, with commas.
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
import type { Figure } from "../measurement.ts";
import { comparisonOf } from "../rounds.ts";
import { processorMs, residentBytes, startServerProcess } from "../server_process.ts";
import { type BenchContext, besideFigure, loneFigure, type Workload } from "../workload.ts";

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

/** One record on a connection of its own. Each resolves to its offset, and fails when it is refused. */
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
  // Not by `fetch`: Bun's has 256 requests under way at most, and the other client's would wait behind these.
  async http({ http }, value) {
    const socket = connectSocket(Number(new URL(http).port), "127.0.0.1");
    socket.write(`POST /v1/topics/${TOPIC}/raw HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n`);
    socket.write(`Content-Length: ${value.length}\r\n\r\n`);
    socket.write(value);
    const answer = (await Array.fromAsync(socket)).join("");
    return JSON.parse(answer.slice(answer.indexOf("{"), answer.lastIndexOf("}") + 1)).offsets[0][1];
  },
};

/** It ends by SIGKILL. */
async function start({ platform: { network, clock }, directory }: BenchContext, face: string, options: object = {}) {
  const { addresses, processId, kill } = await startServerProcess("broker", {
    dataPath: `${directory}/${face}`,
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

/** A wait counts for each turn that it makes the client miss. */
async function watch(broker: Running, durationMs: number) {
  const timesMs: number[] = [];
  let refused = 0;
  for (let turn = 0, endMs = performance.now() + durationMs; turn === 0 || performance.now() < endMs; turn++) {
    const startMs = performance.now();
    await writeAndRead(broker, turn % 2 === 1).catch(() => refused += 1);
    for (let ms = performance.now() - startMs; ms > 0; ms -= OTHER_EVERY_MS) timesMs.push(ms);
    await pause(OTHER_EVERY_MS);
  }
  return { p99Ms: timesMs.sort((left, right) => left - right)[Math.floor(0.99 * timesMs.length)]!, refused };
}

/** `begin` starts the load, and gives what it does every `everyMs`. */
async function measure(
  { isSmoke }: BenchContext,
  { workload, face, broker, everyMs }: { workload: string; face: string; broker: Running; everyMs: number },
  begin: () => Promise<() => void>,
): Promise<Figure[]> {
  const { idleMs, loadMs } = isSmoke ? SMOKE : FULL;
  // What is made or compiled at first must not count.
  await watch(broker, idleMs / 4);
  const idle = await watch(broker, idleMs);
  const idleBytes = await residentBytes(broker.processId);
  let mostBytes = idleBytes;
  const sampler = setInterval(async () => mostBytes = Math.max(await residentBytes(broker.processId), mostBytes), 100);
  const timer = setInterval(await begin(), everyMs);
  const loaded = await watch(broker, loadMs);
  clearInterval(timer);
  clearInterval(sampler);
  return [
    loneFigure({ workload, figure: `${face}_added_mb`, unit: "MB", target: BUDGET }, (mostBytes - idleBytes) / 1e6),
    loneFigure({ workload, figure: `${face}_other_refused`, unit: "" }, loaded.refused),
    besideFigure(
      { workload, figure: `${face}_other_p99_ms`, unit: "ms", beside: "idle", target: { of: "ratio", atMost: 5 } },
      comparisonOf([idle.p99Ms], [loaded.p99Ms]),
    ),
  ];
}

/** Until it has next to nothing to do for half a second. */
async function untilCalm({ processId }: Running): Promise<void> {
  for (let tries = 0; tries < 60; tries++) {
    const beforeMs = await processorMs(processId);
    await pause(500);
    if (await processorMs(processId) - beforeMs <= 20) return;
  }
}

async function stalledReaders(context: BenchContext, workload: string, face: string): Promise<Figure[]> {
  await using broker = await start(context, face);
  for (let count = 0; count < 24; count++) await produce(broker.client, TOPIC, new Uint8Array(RECORD_BYTES).fill(0x61));
  const { readers } = context.isSmoke ? SMOKE : FULL;
  const sockets: Socket[] = [];
  const figures = await measure(context, { workload, face, broker, everyMs: 1_000 }, async () => {
    while (sockets.length <= readers) sockets.push(await openReader(broker, face, TOPIC, 0));
    // Until their sockets are full they are readers like any others.
    if (!context.isSmoke) await untilCalm(broker);
    return () => sockets[0]!.read(10_000);
  });
  for (const socket of sockets) socket.destroy();
  return figures;
}

/** The broker is killed in the middle of it; the next one must have each record that was acknowledged. */
async function burst(context: BenchContext, workload: string, face: string): Promise<Figure[]> {
  const sent: Promise<number | null>[] = [];
  const figures: Figure[] = [];
  {
    await using broker = await start(context, face, { slow: { topic: TOPIC, bytesPerSecond: DISK_BYTES_PER_SECOND } });
    await broker.client.createTopic(TOPIC);
    const send = () =>
      WRITERS[face]!(broker, new Uint8Array(new Uint32Array(RECORD_BYTES / 4).fill(sent.length, 0, 1).buffer));
    sent.push(send());
    await sent[0];
    const begin = async () => () => sent.push(send().catch(() => null));
    figures.push(...await measure(context, { workload, face, broker, everyMs: BURST_EVERY_MS }, begin));
  }
  await using after = await start(context, face);
  let kept = 0;
  for (const [number, offset] of (await Promise.all(sent)).entries()) {
    if (offset === null) continue;
    const { records } = await after.client.fetch({ topic: TOPIC, partition: 0, offset, maxRecords: 1 });
    equal(
      new Uint32Array(Uint8Array.from(records[0]!.value!.subarray(0, 4)).buffer)[0],
      number,
      `lost: offset ${offset}`,
    );
    kept += 1;
  }
  const megabytes = (what: string, count: number) =>
    loneFigure({ workload, figure: `${face}_${what}_mb`, unit: "MB" }, count * RECORD_BYTES / 1e6);
  return [...figures, megabytes("offered", sent.length), megabytes("acknowledged_and_kept", kept)];
}

function onFaces(name: string, summary: string, faces: object, runOne: typeof burst): Workload {
  return {
    name,
    summary,
    async run(context) {
      const figures: Figure[] = [];
      const named = process.env["SENTINEL_BENCH_FACES"]?.split(",") ?? Object.keys(faces);
      for (const face of named.slice(0, context.isSmoke ? 1 : undefined)) {
        context.progress(face);
        figures.push(...await runOne(context, name, face));
      }
      return figures;
    },
  };
}

export const overloadReaders: Workload = onFaces(
  "overload-readers",
  "500 connections that never read and one at 10 kB/s, on each face",
  PROTOCOLS,
  stalledReaders,
);
export const overloadBurst: Workload = onFaces(
  "overload-burst",
  "ten times what a disk of 10 MB/s takes, on each face",
  WRITERS,
  burst,
);
