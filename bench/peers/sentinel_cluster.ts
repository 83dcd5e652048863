/** Runs a Sentinel cluster with one `sentinel serve --cluster` process per node. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import process from "node:process";
import { freeClusterPorts } from "../../test/cluster/free_ports.ts";
import { commandFor, currentRuntime } from "../runtime.ts";
import type { BenchContext } from "../workload.ts";

const START_MS_MAX = 60_000;

export interface ClusterOptions {
  /** A Sentinel binary to run instead of this checkout. */
  readonly binaryPath?: string | null;
  /** Additional flags of `sentinel serve`. */
  readonly flags?: readonly string[];
}

export class ClusterProcess {
  readonly port: number;
  readonly #command: readonly string[];
  readonly #environment = { ...process.env };
  readonly #readyFile: string;
  #child: ChildProcess;
  #exited!: Promise<void>;

  /** If `cluster` is null, the node runs standalone. */
  constructor(port: number, cluster: string | null, directory: string, options: ClusterOptions = {}) {
    const { binaryPath = null, flags = [] } = options;
    this.port = port;
    this.#readyFile = `${directory}/ready-${port}`;
    const args = [
      ...["serve", "--port", String(port), "--http-port", "0", "--data", `${directory}/${port}`],
      ...["--ready-file", this.#readyFile, ...(cluster === null ? [] : ["--cluster", cluster]), ...flags],
    ];
    this.#command = binaryPath === null
      ? commandFor(`adapters/${currentRuntime}/main.ts`, args)
      : [binaryPath, ...args];
    // A binary runs with its own default. `npm run bench` sets the variable for brokers that run from source.
    if (binaryPath !== null) delete this.#environment["UV_THREADPOOL_SIZE"];
    this.#child = this.#spawn();
  }

  #spawn(): ChildProcess {
    const [program, ...args] = this.#command;
    const child = spawn(program!, args, { env: this.#environment, stdio: ["ignore", "ignore", "inherit"] });
    this.#exited = new Promise<void>((resolve) => child.once("exit", () => resolve()));
    return child;
  }

  get processId(): number {
    return this.#child.pid!;
  }

  get isReady(): boolean {
    return existsSync(this.#readyFile);
  }

  /** Null while the node runs, and if a signal ended it. */
  get exitCode(): number | null {
    return this.#child.exitCode;
  }

  async stop(signal: "SIGTERM" | "SIGKILL" = "SIGTERM"): Promise<void> {
    this.#child.kill(signal);
    await this.#exited;
  }

  /** Restarts a stopped node without waiting for it to become ready. */
  start(): void {
    rmSync(this.#readyFile, { force: true });
    this.#child = this.#spawn();
  }
}

/** Starts `count` nodes and waits until all of them are ready. A single node runs standalone. */
export async function startCluster(
  context: BenchContext,
  count: number,
  options?: ClusterOptions,
): Promise<ClusterProcess[]> {
  const ports = await freeClusterPorts(context.platform.network, count);
  const cluster = count === 1 ? null : ports.map((port) => `127.0.0.1:${port}`).join(",");
  const nodes = ports.map((port) => new ClusterProcess(port, cluster, context.directory, options));
  await waitUntilAllReady(context, nodes);
  return nodes;
}

/** Waits until all nodes are ready. On timeout, stops them and throws. */
export async function waitUntilAllReady({ platform }: BenchContext, nodes: readonly ClusterProcess[]): Promise<void> {
  const startedMs = platform.clock.monotonicMs();
  while (!nodes.every(({ isReady }) => isReady)) {
    if (platform.clock.monotonicMs() - startedMs > START_MS_MAX) {
      for (const node of nodes) await node.stop();
      throw new Error(`The ${nodes.length} nodes did not become ready within ${START_MS_MAX} ms`);
    }
    await new Promise<void>((resolve) => void setTimeout(resolve, 10));
  }
}
