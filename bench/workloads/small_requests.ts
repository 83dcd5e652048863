/**
 * `small-produce` and `small-http`: one record a request, each synced, 50 in flight. Beside Redis Streams with
 * `appendfsync always`, which promises the same. One small C program loads both. Needs `cc` and `redis-server`; the smoke
 * size needs neither, and sends one request to our broker. The floor is a server on our runtime that only stores and answers.
 */
import { Buffer } from "node:buffer";
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Figure } from "../measurement.ts";
import { askFrame, requestFrame } from "../frame_client.ts";
import { askOnce, httpRequest } from "../http_client.ts";
import { makeBatch, textValue } from "../payloads.ts";
import { freePort } from "../peers/kafka.ts";
import { outputOf } from "../peers/load_tools.ts";
import { comparisonOf, measureInTurn } from "../rounds.ts";
import { ROOT } from "../runtime.ts";
import { processorMs, type ServerAddresses, startServerProcess } from "../server_process.ts";
import { type BenchContext, besideFigure, type Workload } from "../workload.ts";

const IN_FLIGHT = 50;
const ROUNDS = 5;
const ROUND_MS = 1_000;
const VALUE = new TextDecoder().decode(textValue(100, 1));

interface Exchange {
  readonly port: number;
  readonly request: Uint8Array;
  /** At most 8 bytes that stand once in each good answer. */
  readonly mark: Uint8Array;
}

interface Loaded extends Exchange {
  readonly processId: number;
}

interface Face {
  readonly name: string;
  readonly summary: string;
  /** Over how many connections the requests in flight are spread: a pair of figures for each number. */
  readonly connections: readonly number[];
  readonly port: "binaryPort" | "httpPort";
  readonly ratioMin: number;
  readonly serverUsMax: number;
  /** Sends the request once, which makes its topic. */
  prepare(context: BenchContext, addresses: ServerAddresses): Promise<Exchange>;
}

export const smallProduce: Workload = workloadOf({
  name: "small-produce",
  summary: "one record of 100 B a native frame, synced, 50 in flight; beside Redis Streams",
  connections: [IN_FLIGHT, 1],
  port: "binaryPort",
  ratioMin: 1,
  serverUsMax: 30,
  async prepare({ platform }, { binaryPort }) {
    const request = requestFrame("produce", { topic: "bench", partition: 0, batch: makeBatch(1, VALUE.length).bytes });
    const reply = await askFrame(platform.network, binaryPort!, request);
    // A reply's type and the request's id follow its length.
    return { port: binaryPort!, request, mark: reply.subarray(4, 10) };
  },
});

export const smallHttp: Workload = workloadOf({
  name: "small-http",
  summary: "one record of 100 B an HTTP request, synced, 50 in flight; beside Redis Streams",
  connections: [IN_FLIGHT],
  port: "httpPort",
  ratioMin: 0.7,
  serverUsMax: 45,
  async prepare({ platform }, { httpPort }) {
    const body = Buffer.from(JSON.stringify({ records: [{ value: VALUE }] }));
    const request = httpRequest("POST", "/v1/topics/bench/records", { "content-type": "application/json" }, body);
    await askOnce(platform.network, httpPort!, request);
    return { port: httpPort!, request, mark: Buffer.from("/1.1 200") };
  },
});

function workloadOf(face: Face): Workload {
  return {
    name: face.name,
    summary: face.summary,
    async run(context) {
      const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
      try {
        const ours = { ...await face.prepare(context, broker.addresses), processId: broker.processId };
        return context.isSmoke ? [] : await besideRedis(context, face, ours);
      } finally {
        await broker.stop();
      }
    },
  };
}

async function besideRedis({ directory }: BenchContext, face: Face, ours: Loaded): Promise<Figure[]> {
  const program = `${directory}/repeat_request`;
  await outputOf("cc", ["-O2", "-o", program, `${ROOT}bench/peers/repeat_request.c`]);
  await using redis = await startRedis(directory);
  await using floor = await startFloor(directory, face, ours);
  const figures: Figure[] = [];
  for (const connections of face.connections) {
    const rounds = await measureInTurn(
      ROUNDS,
      [redis, ours, floor].map((server) => () => load(program, server, connections)),
    );
    const compare = (key: "perSecond" | "serverUs", of = 1) =>
      comparisonOf(rounds[0]!.map((round) => round[key]), rounds[of]!.map((round) => round[key]));
    const named = { workload: face.name, beside: "Redis, appendfsync always" };
    const prefix = connections === 1 ? "one_connection_" : "";
    figures.push(
      besideFigure({
        ...named,
        figure: `${prefix}requests_per_s`,
        unit: "1/s",
        target: { of: "ratio", atLeast: face.ratioMin },
      }, compare("perSecond")),
      besideFigure({
        ...named,
        figure: `${prefix}server_us`,
        unit: "us",
        target: { of: "value", atMost: face.serverUsMax },
      }, compare("serverUs")),
      besideFigure({ ...named, figure: `${prefix}floor_requests_per_s`, unit: "1/s" }, compare("perSecond", 2)),
      besideFigure({ ...named, figure: `${prefix}floor_server_us`, unit: "us" }, compare("serverUs", 2)),
    );
  }
  return figures;
}

async function startFloor(
  directory: string,
  face: Face,
  { request, mark }: Exchange,
): Promise<Loaded & AsyncDisposable> {
  const options = { path: `${directory}/floor`, requestBytes: request.length, answer: [...mark] };
  const { addresses, processId, kill } = await startServerProcess("synced_bytes", options);
  return { port: addresses[face.port]!, processId, request, mark, [Symbol.asyncDispose]: kill };
}

async function load(program: string, { port, request, mark, processId }: Loaded, connections: number) {
  const numbers = [port, connections, IN_FLIGHT / connections, ROUND_MS].map(String);
  const beforeMs = await processorMs(processId);
  const printed = await outputOf(program, [
    ...numbers,
    ...[request, mark].map((bytes) => Buffer.from(bytes).toString("hex")),
  ]);
  const [answers, elapsedMs] = printed.split(" ").map(Number) as [number, number];
  const spentMs = await processorMs(processId) - beforeMs;
  return { perSecond: answers / elapsedMs * 1_000, serverUs: spentMs / answers * 1_000 };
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
    exited.then(([code]) => reject(new Error(`redis-server ended with ${code}`)), reject);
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
