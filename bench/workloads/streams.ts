/**
 * `streams`: appends to Durable Streams on one broker, compared with the protocol's reference server. Both sync an append
 * to disk before they acknowledge it. Each writer has its own stream, and sends one small JSON message at a time.
 */
import { setTimeout as pause } from "node:timers/promises";
import { startReferenceServer, type StreamServer } from "../peers/durable_streams.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { startServerProcess } from "../server_process.ts";
import { followStream } from "../stream_client.ts";
import { withBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "streams";
const ROUNDS = 3;
const WRITERS = 64;
const MESSAGE = JSON.stringify({ type: "text-delta", text: "x".repeat(50) });
/** Long enough for the reader to wait for the next message. */
const LATENCY_GAP_MS = 5;

const FIGURES = [
  { figure: "appends_per_s", unit: "1/s", target: { of: "ratio", atLeast: 2 } },
  { figure: "latency_p50_ms", unit: "ms" },
  { figure: "latency_p99_ms", unit: "ms" },
] as const;

let created = 0;

export const streams: Workload = {
  name: WORKLOAD,
  summary: "Durable Streams appends per second and append-to-reader latency, compared with the reference server",
  async run({ directory, isSmoke }) {
    await using sentinel = await startSentinel(`${directory}/sentinel`);
    if (isSmoke) return await measure(sentinel, 100, 3).then(() => []);
    await using reference = await startReferenceServer(`${directory}/reference`);
    const rounds = [reference, sentinel].map((server) => () => measure(server, 20_000, 500));
    const [theirs, ours] = await measureInterleaved(ROUNDS, rounds);
    return FIGURES.map((figure, at) => {
      const comparison = comparisonOf(theirs!.map((round) => round[at]!), ours!.map((round) => round[at]!));
      return withBaseline({ workload: WORKLOAD, beside: reference.name, ...figure }, comparison);
    });
  },
};

/** Returns one value for each of `FIGURES`. */
async function measure(server: StreamServer, appends: number, samples: number): Promise<number[]> {
  const urls = await Promise.all(Array.from({ length: WRITERS }, () => createStream(server)));
  let sent = 0;
  const startMs = performance.now();
  await Promise.all(urls.map(async (url) => {
    while (sent++ < appends) await send("POST", url, MESSAGE);
  }));
  const rate = 1_000 * appends / (performance.now() - startMs);
  const sorted = (await latenciesMs(await createStream(server), samples)).sort((left, right) => left - right);
  return [rate, ...[0.5, 0.99].map((quantile) => sorted[Math.floor(quantile * samples)]!)];
}

/** Measures from the start of an append until an SSE reader has its message. */
async function latenciesMs(url: string, samples: number): Promise<number[]> {
  const latencies: number[] = [];
  const position = { offset: "-1" };
  const read = async (): Promise<void> => {
    while (!await followStream(url, position, (sentMs) => latencies.push(performance.now() - Number(sentMs))));
  };
  const write = async (): Promise<void> => {
    // The offset changes once the reader is connected.
    while (position.offset === "-1") await pause(LATENCY_GAP_MS);
    for (let left = samples; left > 0; left--) {
      await pause(LATENCY_GAP_MS);
      await send("POST", url, `${performance.now()}`, left === 1);
    }
  };
  await Promise.all([read(), write()]);
  if (latencies.length !== samples) throw new Error(`The reader got ${latencies.length} of ${samples} messages`);
  return latencies;
}

async function createStream(server: StreamServer): Promise<string> {
  const url = `${server.url}/v1/stream/bench-${created++}`;
  await send("PUT", url, null);
  return url;
}

async function send(method: string, url: string, body: string | null, closes = false): Promise<void> {
  const headers = { "content-type": "application/json", ...(closes ? { "stream-closed": "true" } : {}) };
  const response = await fetch(url, { method, body, headers });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url} returned ${response.status}: ${text}`);
}

async function startSentinel(dataPath: string): Promise<StreamServer> {
  const broker = await startServerProcess("broker", { dataPath });
  return { name: "Sentinel", url: `http://127.0.0.1:${broker.addresses.httpPort}`, [Symbol.asyncDispose]: broker.stop };
}
