/**
 * `small-produce` and `small-http`: one record per request with fsync and 50 requests in flight. The baseline is Redis
 * Streams with `appendfsync always`, which gives the same durability. One small C program generates the load for both.
 * The `floor` measurements use a minimal server on the same runtime that only stores requests and responds.
 * `keyed-http` compares requests that have an idempotency key or a `dedupId` with those of `small-http`.
 *
 * Requires `cc` and `redis-server`. The smoke run needs neither and sends one request to Sentinel.
 */
import { Buffer } from "node:buffer";
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Measurement } from "../measurement.ts";
import { requestFrame, sendFrame } from "../frame_client.ts";
import { httpRequest, sendHttpRequest } from "../http_client.ts";
import { createBatch, textValue } from "../payloads.ts";
import { freePort } from "../peers/kafka.ts";
import { outputOf } from "../peers/load_tools.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { ROOT } from "../runtime.ts";
import { cpuTimeMs, type ServerAddresses, startServerProcess } from "../server_process.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const IN_FLIGHT = 50;
const ROUNDS = 5;
const ROUND_MS = 1_000;
const VALUE = new TextDecoder().decode(textValue(100, 1));

interface Exchange {
  readonly port: number;
  readonly request: Uint8Array;
  /** A sequence of at most 8 bytes that occurs exactly once in each successful response. */
  readonly mark: Uint8Array;
}

interface Loaded extends Exchange {
  readonly processId: number;
}

interface Protocol {
  readonly name: string;
  readonly summary: string;
  /** The connection counts to measure. The requests in flight are spread evenly over the connections. */
  readonly connections: readonly number[];
  readonly port: "binaryPort" | "httpPort";
  readonly ratioMin: number;
  readonly serverUsMax: number;
  /** Builds the request and sends it once, which creates its topic. */
  prepare(context: BenchContext, addresses: ServerAddresses): Promise<Exchange>;
}

export const smallProduce: Workload = workloadOf({
  name: "small-produce",
  summary: "one 100 B record per native request with fsync, 50 in flight, compared with Redis Streams",
  connections: [IN_FLIGHT, 1],
  port: "binaryPort",
  ratioMin: 0.7,
  serverUsMax: 30,
  async prepare({ platform }, { binaryPort }) {
    const request = requestFrame("produce", {
      topic: "bench",
      partition: 0,
      batch: createBatch(1, VALUE.length).bytes,
    });
    const reply = await sendFrame(platform.network, binaryPort!, request);
    // The reply type and the request id follow the length prefix.
    return { port: binaryPort!, request, mark: reply.subarray(4, 10) };
  },
});

export const smallHttp: Workload = workloadOf({
  name: "small-http",
  summary: "one 100 B record per HTTP request with fsync, 50 in flight, compared with Redis Streams",
  connections: [IN_FLIGHT],
  port: "httpPort",
  ratioMin: 0.5,
  serverUsMax: 45,
  async prepare({ platform }, { httpPort }) {
    const body = Buffer.from(JSON.stringify({ records: [{ value: VALUE }] }));
    const request = httpRequest("POST", "/v1/topics/bench/records", { "content-type": "application/json" }, body);
    await sendHttpRequest(platform.network, httpPort!, request);
    return { port: httpPort!, request, mark: Buffer.from("/1.1 200") };
  },
});

/** The load generator replaces this with a new number in every request. */
const UNIQUE = "#".repeat(20);

export const keyedHttp: Workload = {
  name: "keyed-http",
  summary: "one 100 B record per HTTP request with fsync and a new id, compared with the same request without an id",
  async run({ platform, directory, isSmoke }) {
    const broker = await startServerProcess("broker", { dataPath: `${directory}/data` });
    try {
      const port = broker.addresses.httpPort!;
      const loaded: Loaded[] = [];
      for (
        const [headers, fields] of [[{}, {}], [{ "idempotency-key": `"${UNIQUE}";retry` }, {}], [{}, {
          dedupId: UNIQUE,
        }]]
      ) {
        const body = Buffer.from(JSON.stringify({ records: [{ value: VALUE, ...fields }] }));
        const path = `/v1/topics/bench${loaded.length}/records`;
        const request = httpRequest("POST", path, { "content-type": "application/json", ...headers }, body);
        await sendHttpRequest(platform.network, port, request);
        loaded.push({ port, request, mark: Buffer.from("/1.1 200"), processId: broker.processId });
      }
      if (isSmoke) return [];
      const program = await compileLoadGenerator(directory);
      const rounds = await measureInterleaved(ROUNDS, loaded.map((each) => () => load(program, each, IN_FLIGHT)));
      const named = { workload: "keyed-http", beside: "Sentinel, without an id" };
      return ["key", "dedup_id"].flatMap((kind, at) => {
        const compare = (key: "perSecond" | "serverUs") =>
          comparisonOf(rounds[0]!.map((round) => round[key]), rounds[at + 1]!.map((round) => round[key]));
        const target = { of: "ratio", atLeast: 0.7 } as const;
        return [
          withBaseline({ ...named, figure: `${kind}_requests_per_s`, unit: "1/s", target }, compare("perSecond")),
          withBaseline({ ...named, figure: `${kind}_server_us`, unit: "us" }, compare("serverUs")),
        ];
      });
    } finally {
      await broker.stop();
    }
  },
};

async function compileLoadGenerator(directory: string): Promise<string> {
  const program = `${directory}/repeat_request`;
  await outputOf("cc", ["-O2", "-o", program, `${ROOT}bench/peers/repeat_request.c`]);
  return program;
}

function workloadOf(protocol: Protocol): Workload {
  return {
    name: protocol.name,
    summary: protocol.summary,
    async run(context) {
      const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
      try {
        const ours = { ...await protocol.prepare(context, broker.addresses), processId: broker.processId };
        return context.isSmoke ? [] : await compareWithRedis(context, protocol, ours);
      } finally {
        await broker.stop();
      }
    },
  };
}

async function compareWithRedis({ directory }: BenchContext, protocol: Protocol, ours: Loaded): Promise<Measurement[]> {
  const program = await compileLoadGenerator(directory);
  await using redis = await startRedis(directory);
  await using floor = await startFloor(directory, protocol, ours);
  const measurements: Measurement[] = [];
  for (const connections of protocol.connections) {
    const rounds = await measureInterleaved(
      ROUNDS,
      [redis, ours, floor].map((server) => () => load(program, server, connections)),
    );
    const compare = (key: "perSecond" | "serverUs", of = 1) =>
      comparisonOf(rounds[0]!.map((round) => round[key]), rounds[of]!.map((round) => round[key]));
    const named = { workload: protocol.name, beside: "Redis, appendfsync always" };
    const prefix = connections === 1 ? "one_connection_" : "";
    measurements.push(
      withBaseline({
        ...named,
        figure: `${prefix}requests_per_s`,
        unit: "1/s",
        target: { of: "ratio", atLeast: protocol.ratioMin },
      }, compare("perSecond")),
      withBaseline({
        ...named,
        figure: `${prefix}server_us`,
        unit: "us",
        target: { of: "value", atMost: protocol.serverUsMax },
      }, compare("serverUs")),
      withBaseline({ ...named, figure: `${prefix}floor_requests_per_s`, unit: "1/s" }, compare("perSecond", 2)),
      withBaseline({ ...named, figure: `${prefix}floor_server_us`, unit: "us" }, compare("serverUs", 2)),
    );
  }
  return measurements;
}

async function startFloor(
  directory: string,
  protocol: Protocol,
  { request, mark }: Exchange,
): Promise<Loaded & AsyncDisposable> {
  const options = { path: `${directory}/floor`, requestBytes: request.length, response: [...mark] };
  const { addresses, processId, kill } = await startServerProcess("synced_bytes", options);
  return { port: addresses[protocol.port]!, processId, request, mark, [Symbol.asyncDispose]: kill };
}

async function load(program: string, { port, request, mark, processId }: Loaded, connections: number) {
  const numbers = [port, connections, IN_FLIGHT / connections, ROUND_MS].map(String);
  const beforeMs = await cpuTimeMs(processId);
  const printed = await outputOf(program, [
    ...numbers,
    ...[request, mark].map((bytes) => Buffer.from(bytes).toString("hex")),
  ]);
  const [responses, elapsedMs] = printed.split(" ").map(Number) as [number, number];
  const spentMs = await cpuTimeMs(processId) - beforeMs;
  return { perSecond: responses / elapsedMs * 1_000, serverUs: spentMs / responses * 1_000 };
}

async function startRedis(directory: string): Promise<Loaded & AsyncDisposable> {
  const port = await freePort();
  const child = spawn("redis-server", [
    ...["--bind", "127.0.0.1", "--port", String(port), "--dir", directory, "--save", ""],
    ...["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"],
  ], { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(child, "exit");
  await new Promise<void>((resolve, reject) => {
    child.stdout.on("data", (lines) => String(lines).includes("Ready to accept") && resolve());
    exited.then(([code]) => reject(new Error(`redis-server exited with code ${code}`)), reject);
  });
  const words = ["XADD", "bench", "*", "value", VALUE];
  return {
    port,
    processId: child.pid!,
    request: Buffer.from(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`),
    mark: Buffer.from("$"),
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await exited;
    },
  };
}
