/**
 * `start-up`: measures the time from process launch to the first acknowledged record, compared with an empty program,
 * and the memory of an idle broker. Also measures the startup time of an in-process broker, as test suites use it.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import process from "node:process";
import type { Measurement } from "../measurement.ts";
import { httpRequest, sendHttpRequest } from "../http_client.ts";
import { compareInRounds } from "../rounds.ts";
import { commandFor, loadAdapter, ROOT } from "../runtime.ts";
import { residentBytes } from "../server_process.ts";
import { median } from "../statistics.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

/** Startup takes tens of milliseconds, so a broker that needs this long is assumed to hang. */
const START_MS_MAX = 30_000;
/** An idle broker releases memory after startup. Wait for that, to measure the value that an operator sees. */
const IDLE_MS = 1_000;
const PRODUCE = httpRequest(
  "POST",
  "/v1/topics/bench/records",
  { "content-type": "application/json" },
  new TextEncoder().encode(JSON.stringify({ records: [{ value: "first" }] })),
);

export const startUp: Workload = {
  name: "start-up",
  summary:
    "time to the first acknowledged record (new process and in-process) and idle memory, compared with a bare runtime",
  async run(context) {
    // Run this first, while this process is as cold as that of a test suite.
    const measurements = await measureInProcess(context);
    const { name, command } = brokerCommand(context);
    const idleMegabytes: number[] = [];
    let start = 0;
    const comparison = await compareInRounds(
      context.isSmoke ? 1 : 9,
      () => startBare(context, command),
      () => startBroker(context, [...command, "serve"], start++, idleMegabytes),
    );
    const named = {
      workload: "start-up",
      figure: `${name}_first_ack_ms`,
      unit: "ms",
      beside: "bare runtime",
    };
    const isBinary = name === "binary";
    measurements.push(
      withBaseline({ ...named, ...(isBinary ? { target: { of: "value", atMost: 150 } as const } : {}) }, comparison),
      withoutBaseline({
        workload: "start-up",
        figure: `${name}_idle_mb`,
        unit: "MB",
        ...(isBinary ? { target: { of: "value", atMost: 80 } as const } : {}),
      }, median(idleMegabytes)),
    );
    return measurements;
  },
};

/** Uses the compiled binary (`SENTINEL_BINARY` or `dist/sentinel`) on Bun if it exists, and otherwise the source. */
function brokerCommand(context: BenchContext): { readonly name: string; readonly command: readonly string[] } {
  const binary = process.env["SENTINEL_BINARY"] ?? `${ROOT}dist/sentinel`;
  if (context.runtime === "bun" && existsSync(binary)) return { name: "binary", command: [binary] };
  return { name: "source", command: commandFor(`adapters/${context.runtime}/main.ts`, []) };
}

/**
 * Times the baseline: the binary's `--help`, which loads only the runtime and the CLI, or an empty program from source.
 */
async function startBare({ platform }: BenchContext, command: readonly string[]): Promise<number> {
  const [program, ...args] = command.length === 1 ? [...command, "--help"] : commandFor("bench/servers/nothing.ts", []);
  const startMs = platform.clock.monotonicMs();
  await exitOf(spawn(program!, args, { stdio: "ignore" }));
  return platform.clock.monotonicMs() - startMs;
}

/** Starts a broker on a new data directory and returns the milliseconds until its first acknowledged record. */
async function startBroker(
  context: BenchContext,
  command: readonly string[],
  start: number,
  idleMegabytes: number[],
): Promise<number> {
  const { clock, network } = context.platform;
  const readyPath = `${context.directory}/ready-${start}`;
  const [program, ...args] = command;
  const flags = [
    "--port",
    "0",
    "--http-port",
    "0",
    "--data",
    `${context.directory}/data-${start}`,
    "--ready-file",
    readyPath,
  ];
  const startMs = clock.monotonicMs();
  const child = spawn(program!, [...args, ...flags], { stdio: ["ignore", "ignore", "inherit"] });
  try {
    const port = await readyHttpPort(context, child, readyPath, startMs);
    await sendHttpRequest(network, port, PRODUCE);
    const elapsedMs = clock.monotonicMs() - startMs;
    if (!context.isSmoke) await new Promise<void>((resolve) => void setTimeout(resolve, IDLE_MS));
    idleMegabytes.push(await residentBytes(child.pid!) / 1e6);
    return elapsedMs;
  } finally {
    child.kill("SIGTERM");
    await exitOf(child);
  }
}

/** Polls for the ready file every millisecond. Throws if the broker exits or times out. */
async function readyHttpPort(
  { platform }: BenchContext,
  child: ChildProcess,
  readyPath: string,
  startMs: number,
): Promise<number> {
  while (!existsSync(readyPath)) {
    if (child.exitCode !== null || child.signalCode !== null) {
      throw new Error(`The broker exited with code ${child.exitCode}`);
    }
    if (platform.clock.monotonicMs() - startMs > START_MS_MAX) {
      throw new Error(`The broker did not become ready within ${START_MS_MAX} ms`);
    }
    await new Promise<void>((resolve) => void setTimeout(resolve, 1));
  }
  const ready = JSON.parse(readFileSync(readyPath, "utf8")) as { readonly http: string };
  return Number(new URL(ready.http).port);
}

function exitOf(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve();
  return new Promise((resolve) => child.once("exit", () => resolve()));
}

type StartBroker = (options: { memory: boolean }) => Promise<AsyncDisposable & { readonly http: string }>;

async function measureInProcess({ platform, isSmoke }: BenchContext): Promise<Measurement[]> {
  const { clock, network } = platform;
  const start = (await loadAdapter("testing"))["startBroker"] as StartBroker;
  const measured: number[] = [];
  for (let round = 0; round < (isSmoke ? 2 : 20); round++) {
    const startMs = clock.monotonicMs();
    await using broker = await start({ memory: true });
    await sendHttpRequest(network, Number(new URL(broker.http).port), PRODUCE);
    measured.push(clock.monotonicMs() - startMs);
  }
  const target = { of: "value", atMost: 30 } as const;
  const named = { workload: "start-up", unit: "ms", target };
  return [
    withoutBaseline({ ...named, figure: "in_process_first_ack_cold_ms" }, measured[0]!),
    withoutBaseline({ ...named, figure: "in_process_first_ack_ms" }, median(measured)),
  ];
}
