/** Runs a broker from this checkout as a child process, for suites that also run on Node.js. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { createServer } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { BUN, DENO, ROOT } from "../../tools/paths.mjs";
import { DENO_PERMISSIONS } from "../../tools/start.mjs";

const READY_MS_MAX = 30_000;
const STOP_MS_MAX = 30_000;
const POLL_MS = 10;

/** Returns the command and leading arguments that run `sentinel` from source. */
export function commandLine(runtime) {
  if (runtime === "bun") return [BUN, join(ROOT, "adapters/bun/main.ts")];
  return [DENO, "run", "--config", join(ROOT, "deno.json"), ...DENO_PERMISSIONS, join(ROOT, "adapters/deno/main.ts")];
}

/**
 * Starts a broker on free ports, in memory or on `dataPath`. `address` is the Kafka bootstrap address. `stop` shuts the
 * broker down gracefully and throws, with the broker's stderr, if it does not exit cleanly.
 * @param {string} runtime
 * @param {{ dataPath?: string, args?: readonly string[] }} options
 */
export async function startBroker(runtime, { dataPath, args = [] } = {}) {
  const directory = mkdtempSync(join(tmpdir(), "sentinel-clients-"));
  const readyFile = join(directory, "ready.json");
  const [program, ...first] = commandLine(runtime);
  const where = dataPath === undefined ? ["--memory"] : ["--data", dataPath];
  // Test groups start all their members together, so the initial rebalance delay is unnecessary.
  const own = ["--group-initial-rebalance-delay-ms", "0", "--ready-file", readyFile];
  const flags = ["serve", "--port", "0", "--http-port", "0", ...where, ...own, ...args];
  const child = spawn(program, [...first, ...flags], { stdio: ["ignore", "ignore", "pipe"] });
  let errors = "";
  child.stderr.on("data", (chunk) => errors = (errors + chunk).slice(-20_000));
  const exited = new Promise((resolve) => child.on("exit", (code, signal) => resolve(code ?? signal)));
  for (let waitedMs = 0; !existsSync(readyFile); waitedMs += POLL_MS) {
    if (child.exitCode !== null || waitedMs > READY_MS_MAX) {
      child.kill("SIGKILL");
      throw new Error(`The broker did not start on ${runtime}: ${errors}`);
    }
    await pause(POLL_MS);
  }
  const { binary, http } = JSON.parse(readFileSync(readyFile, "utf8"));
  return {
    address: binary,
    /** The URL of the HTTP API. */
    http,
    processId: child.pid,
    errors: () => errors,
    async stop() {
      child.kill("SIGTERM");
      const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS_MAX);
      const code = await exited;
      clearTimeout(timer);
      rmSync(directory, { recursive: true, force: true });
      // Deno reports the signal that it sent even if the process exited with 0 (Deno 2.9.6).
      const isCleanExit = code === 0 || ("Deno" in globalThis && code === "SIGTERM");
      if (!isCleanExit) throw new Error(`The broker on ${runtime} exited with ${code}: ${errors}`);
    },
  };
}

/** Whether the client suites run against a three-node cluster. The client programs read the same variable. */
export const IS_CLUSTER = process.env.SENTINEL_TEST_NODES === "3";

/**
 * Like `startBroker`, but starts three nodes under `dataPath` if `IS_CLUSTER`. Clients bootstrap from the last node
 * only.
 */
export function startNodes(runtime, options = {}) {
  return (IS_CLUSTER ? startCluster : startBroker)(runtime, options);
}

/**
 * Starts three nodes. The result describes the last one, and lists all of them in `nodes`.
 * @param {string} runtime
 * @param {{ dataPath?: string, args?: readonly string[] }} options
 */
export async function startCluster(runtime, { dataPath, args = [] } = {}) {
  const ports = await freePorts(3);
  const list = ports.map((port) => `127.0.0.1:${port}`).join(",");
  const nodes = await Promise.all(
    ports.map((port, at) =>
      startBroker(runtime, {
        dataPath: dataPath && join(dataPath, `node${at + 1}`),
        args: [...args, "--port", String(port), "--cluster", list],
      })
    ),
  );
  return { ...nodes.at(-1), nodes, stop: () => Promise.all(nodes.map((node) => node.stop())) };
}

/** Returns `count` free ports whose peer ports are also free. */
async function freePorts(count) {
  const reserved = [];
  const reserve = (port) => {
    const server = createServer().listen(port, "127.0.0.1");
    reserved.push(server);
    return once(server, "listening").then(() => [server.address().port], () => []);
  };
  const ports = [];
  while (ports.length < count) ports.push(...await reserve((await reserve(0))[0] - 2));
  await Promise.all(reserved.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}

/**
 * The address of an external broker to test instead of Sentinel: `SENTINEL_KAFKA_PEER=HOST:PORT`. Running a suite
 * against Apache Kafka validates the suite itself.
 */
export function peerAddress() {
  return process.env.SENTINEL_KAFKA_PEER ?? null;
}
