/** Runs a cluster as separate local processes. */
import { mkdtemp } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { currentPlatform } from "../adapters/current.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { type BrokerOptions, BrokerProcess } from "./broker_process.ts";
import { PeerProxies } from "./peer_proxies.ts";
import type { ProgramKind } from "./sentinel_command.ts";

const LINES_SHOWN = 15;

export interface ClusterProcessesOptions {
  /** The runtime of each node. */
  readonly kinds: readonly ProgramKind[];
  /** The parent of the nodes' data directories. */
  readonly dataPath: string;
  /** Route peer traffic through proxies that can partition the network. Linux only. */
  readonly canPartition?: boolean;
  /** Extra arguments for every node. */
  readonly args?: readonly string[];
  /** Per-node overrides. */
  readonly nodes?: readonly Partial<NodeOptions>[];
}

export interface NodeOptions extends BrokerOptions {
  readonly kind: ProgramKind;
  readonly dataPath: string;
  readonly args: readonly string[];
  readonly port: number;
  readonly host: string;
  /** The value of `--cluster`, or null for a standalone broker. */
  readonly cluster: string | null;
}

/** A node that can be restarted with the same data directory and port. */
export class NodeProcess {
  #options: NodeOptions;
  #process: BrokerProcess;

  constructor(options: NodeOptions) {
    this.#options = options;
    this.#process = this.#spawn();
  }

  get port(): number {
    return this.#options.port;
  }

  get options(): NodeOptions {
    return this.#options;
  }

  /** `host:port`, for clients. */
  get address(): string {
    return `${this.#options.host}:${this.port}`;
  }

  get process(): BrokerProcess {
    return this.#process;
  }

  /** Restarts the node, with `more` arguments for this run only, and waits until it is ready. */
  async start(more: readonly string[] = []): Promise<void> {
    this.#process = this.#spawn(more);
    await this.#process.ready();
  }

  /** Changes the options for subsequent starts. */
  change(changes: Partial<NodeOptions>): this {
    this.#options = { ...this.#options, ...changes };
    return this;
  }

  #spawn(more: readonly string[] = []): BrokerProcess {
    const { args, port, cluster } = this.#options;
    const list = cluster === null ? [] : ["--cluster", cluster];
    return new BrokerProcess({ ...this.#options, args: ["--port", String(port), ...list, ...args, ...more] });
  }
}

export class ClusterProcesses implements AsyncDisposable {
  nodes: readonly NodeProcess[];
  readonly #proxies: PeerProxies | null;

  private constructor(nodes: readonly NodeProcess[], proxies: PeerProxies | null) {
    this.nodes = nodes;
    this.#proxies = proxies;
  }

  /** Starts all nodes, and waits until each is ready. */
  static async start(options: ClusterProcessesOptions): Promise<ClusterProcesses> {
    const { kinds, dataPath, canPartition = false, args = [] } = options;
    const ports = await freeClusterPorts(currentPlatform().network, kinds.length);
    const nodes: NodeProcess[] = [];
    const proxies = canPartition ? new PeerProxies(() => nodes.map(({ process }) => process.pid)) : null;
    const named = await proxies?.open(ports) ?? ports;
    const host = "127.0.0.1";
    const cluster = named.map((port, at) => `${options.nodes?.[at]?.host ?? host}:${port}`).join(",");
    for (const [at, kind] of kinds.entries()) {
      const own = { kind, dataPath: join(dataPath, `node-${at + 1}`), port: ports[at]!, ...options.nodes?.[at] };
      nodes.push(new NodeProcess({ args, host, cluster, ...own }));
    }
    const started = new ClusterProcesses(nodes, proxies);
    try {
      await Promise.all(nodes.map(({ process }) => process.ready()));
      return started;
    } catch (thrown) {
      await started[Symbol.asyncDispose]();
      throw thrown;
    }
  }

  /** Adds an empty node with the options of the first one, and waits until it is ready. */
  async add(): Promise<NodeProcess> {
    const { options } = this.nodes[0]!;
    const [port] = await freeClusterPorts(currentPlatform().network, 1) as [number];
    const cluster = [...this.addresses, `${options.host}:${port}`].join(",");
    const dataPath = await mkdtemp(join(dirname(options.dataPath), "node-"));
    const node = new NodeProcess({ ...options, dataPath, port, cluster });
    this.nodes = [...this.nodes, node];
    await node.process.ready();
    return node;
  }

  /** The proxies between the nodes. Requires `canTruncate`. */
  get proxies(): PeerProxies {
    if (this.#proxies === null) throw new Error("This cluster was started without canPartition");
    return this.#proxies;
  }

  /** `host:port` of each node, for clients. */
  get addresses(): string[] {
    return this.nodes.map(({ address }) => address);
  }

  /** Returns the latest output of each node, for failure messages. */
  recentOutput(): string {
    return this.nodes.map(({ port, process }) => {
      const lines = `${process.out}${process.errors}`.trimEnd().split("\n");
      return [`-- node at port ${port}`, ...lines.slice(-LINES_SHOWN)].join("\n");
    }).join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map(({ process }) => process[Symbol.asyncDispose]()));
    await this.#proxies?.[Symbol.asyncDispose]();
  }
}

/** Retries `work` until it succeeds, because metadata propagates asynchronously and elections can happen under load. */
export async function retried<Result>(work: () => Promise<Result>): Promise<Result> {
  for (const endMs = performance.now() + HANG_MS_MAX;; await pause(20)) {
    try {
      return await work();
    } catch (thrown) {
      if (performance.now() > endMs) throw thrown;
    }
  }
}
