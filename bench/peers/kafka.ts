/**
 * Runs Apache Kafka on loopback for comparison, in KRaft mode with each process acting as both broker and controller.
 * Requires Java 17 and Maven. The jars are downloaded once into a cache directory.
 *
 *   bun bench/peers/kafka.ts run [key=value…]        starts Kafka, prints its address and runs until interrupted
 *   bun bench/peers/kafka.ts tool CLASS [argument…]  runs one of Kafka's tools, for example
 *                                                    org.apache.kafka.tools.TopicCommand --bootstrap-server … --list
 *
 * `SENTINEL_INTEROP_CACHE` sets the cache directory (default `.interop`). `key=value` pairs override server.properties.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { openSync, readFileSync, writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { createConnection, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { kafkaLibraries, KafkaUnavailable } from "./kafka_libraries.mjs";

const CLUSTER_ID = "SentinelPeerKafkaCluster".slice(0, 22);
const START_MS_MAX = 180_000;
const STOP_MS_MAX = 10_000;
/** The JVM flags that use the least CPU time in a short run. Benchmarks must not start Kafka with them. */
const SHORT_RUN_FLAGS = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

export interface RunningKafka extends AsyncDisposable {
  readonly host: string;
  readonly port: number;
  readonly libraries: string;
  /** The directory of the log segments (`log.dirs`). */
  readonly dataPath: string;
  readonly processId: number;
  /** The time from launching the process, with its storage already formatted, to its first response. */
  readonly startMs: number;
  stop(): Promise<void>;
}

/**
 * Starts Kafka on free ports in a new directory, which `stop` removes. `overrides` are entries of server.properties.
 */
export async function startKafka(
  cache: string,
  overrides: Readonly<Record<string, string>> = {},
  parentFolder: string = tmpdir(),
  javaFlags: readonly string[] = [],
): Promise<RunningKafka> {
  const [kafka] = await startKafkaCluster(cache, 1, overrides, parentFolder, javaFlags);
  return kafka!;
}

/** Like `startKafka`, for tests that compare behavior and do not measure speed. */
export function startKafkaForTest(
  cache: string,
  overrides: Readonly<Record<string, string>> = {},
): Promise<RunningKafka> {
  return startKafka(cache, overrides, tmpdir(), SHORT_RUN_FLAGS);
}

/** Like `startKafka`, but starts a cluster of `count` processes. The caller must stop each of them. */
export async function startKafkaCluster(
  cache: string,
  count: number,
  overrides: Readonly<Record<string, string>>,
  parentFolder: string,
  javaFlags: readonly string[] = [],
): Promise<RunningKafka[]> {
  const libraries = kafkaLibraries(cache);
  const nodes: KafkaNode[] = [];
  for (let id = 1; id <= count; id++) nodes.push({ id, port: await freePort(), controllerPort: await freePort() });
  const starts = await Promise.allSettled(
    nodes.map((node) =>
      startNode(libraries, withOverrides(propertiesOf(node, nodes), overrides), node, parentFolder, javaFlags)
    ),
  );
  const running = starts.flatMap((start) => start.status === "fulfilled" ? [start.value] : []);
  const failed = starts.find((start) => start.status === "rejected");
  if (failed === undefined) return running;
  for (const node of running) await node.stop();
  throw failed.reason;
}

/** Applies the overrides. `listeners` is appended to the listeners that the node needs, instead of replacing them. */
function withOverrides(
  own: Record<string, string>,
  overrides: Readonly<Record<string, string>>,
): Record<string, string> {
  const { listeners, ...others } = overrides;
  const added = listeners === undefined ? [] : ["listeners", "advertised.listeners"];
  return { ...own, ...Object.fromEntries(added.map((key) => [key, `${own[key]},${listeners}`])), ...others };
}

interface KafkaNode {
  readonly id: number;
  readonly port: number;
  readonly controllerPort: number;
}

async function startNode(
  libraries: string,
  settings: Readonly<Record<string, string>>,
  { port }: KafkaNode,
  parentFolder: string,
  javaFlags: readonly string[],
): Promise<RunningKafka> {
  const folder = await mkdtemp(join(parentFolder, "sentinel-kafka-"));
  const dataPath = join(folder, "data");
  const properties = join(folder, "server.properties");
  const lines = Object.entries({ ...settings, "log.dirs": dataPath }).map(([key, value]) => `${key}=${value}\n`);
  writeFileSync(properties, lines.join(""));
  const classPath = ["-cp", `${libraries}/*`];
  const formatted = spawnSync(
    "java",
    [...SHORT_RUN_FLAGS, ...classPath, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", properties],
    { encoding: "utf8" },
  );
  if (formatted.error !== undefined) throw new KafkaUnavailable(`java: ${formatted.error.message}`);
  if (formatted.status !== 0) throw new Error(`Cannot format Kafka's storage directory: ${formatted.stderr}`);
  const log = openSync(join(folder, "server.log"), "w");
  const startedMs = performance.now();
  const child = spawn("java", ["-Xms512m", "-Xmx1g", ...javaFlags, ...classPath, "kafka.Kafka", properties], {
    stdio: ["ignore", log, log],
  });
  const stop = async (): Promise<void> => {
    await terminate(child);
    await rm(folder, { recursive: true, force: true });
  };
  try {
    await waitUntilReady(port, child, join(folder, "server.log"));
  } catch (thrown) {
    await stop();
    throw thrown;
  }
  const startMs = performance.now() - startedMs;
  const processId = child.pid!;
  return { host: "127.0.0.1", port, libraries, dataPath, processId, startMs, stop, [Symbol.asyncDispose]: stop };
}

function propertiesOf({ id, port, controllerPort }: KafkaNode, nodes: readonly KafkaNode[]): Record<string, string> {
  const replicas = String(Math.min(nodes.length, 3));
  const inSync = nodes.length < 3 ? "1" : "2";
  return {
    "process.roles": "broker,controller",
    "node.id": String(id),
    "controller.quorum.voters": nodes.map((node) => `${node.id}@127.0.0.1:${node.controllerPort}`).join(","),
    "listeners": `PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPort}`,
    "advertised.listeners": `PLAINTEXT://127.0.0.1:${port}`,
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "PLAINTEXT",
    ...(nodes.length > 1 ? { "default.replication.factor": replicas } : {}),
    "offsets.topic.replication.factor": replicas,
    "transaction.state.log.replication.factor": replicas,
    "transaction.state.log.min.isr": inSync,
    "share.coordinator.state.topic.replication.factor": replicas,
    "share.coordinator.state.topic.min.isr": inSync,
    "group.initial.rebalance.delay.ms": "0",
  };
}

export function freePort(): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once("error", reject);
    server.listen(0, "127.0.0.1", () => {
      const address = server.address();
      server.close(() => typeof address === "object" && address !== null ? resolve(address.port) : reject(address));
    });
  });
}

/** Waits until an ApiVersions request succeeds. */
async function waitUntilReady(port: number, child: ChildProcess, logPath: string): Promise<void> {
  const deadline = Date.now() + START_MS_MAX;
  while (!await isReady(port)) {
    if (child.exitCode !== null || Date.now() > deadline) {
      const tail = readFileSync(logPath, "utf8").trim().split("\n").slice(-5).join("\n");
      throw new Error(`Kafka ${child.exitCode === null ? "did not become ready in time" : "exited"}:\n${tail}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

function isReady(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection({ host: "127.0.0.1", port, timeout: 1_000 });
    const settle = (ok: boolean): void => {
      socket.destroy();
      resolve(ok);
    };
    socket.once("error", () => settle(false));
    socket.once("close", () => settle(false));
    socket.once("timeout", () => settle(false));
    // Length 10; ApiVersions (18) version 0, correlation id 1, no client id.
    socket.once("connect", () => socket.write(Buffer.from("0000000a0012000000000001ffff", "hex")));
    socket.once("data", (bytes: Buffer) => settle(bytes.length >= 10 && bytes.readInt16BE(8) === 0));
  });
}

async function terminate(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = new Promise<void>((resolve) => child.once("exit", () => resolve()));
  child.kill("SIGTERM");
  const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS_MAX);
  await exited;
  clearTimeout(timer);
}

async function main([command, ...args]: readonly string[]): Promise<number> {
  const cache = process.env["SENTINEL_INTEROP_CACHE"] ?? ".interop";
  if (command === "tool" && args.length > 0) {
    const run = spawnSync("java", ["-cp", `${kafkaLibraries(cache)}/*`, ...args], { stdio: "inherit" });
    return run.status ?? 1;
  }
  if (command !== "run") {
    console.error("Usage: bun bench/peers/kafka.ts run [key=value…] | tool CLASS [argument…]");
    return 2;
  }
  const overrides = args.map((pair) => [pair.slice(0, pair.indexOf("=")), pair.slice(pair.indexOf("=") + 1)] as const);
  await using kafka = await startKafka(cache, Object.fromEntries(overrides));
  console.log(`${kafka.host}:${kafka.port}`);
  await new Promise<void>((resolve) => {
    process.once("SIGINT", () => resolve());
    process.once("SIGTERM", () => resolve());
  });
  return 0;
}

if (import.meta.main) process.exit(await main(process.argv.slice(2)));
