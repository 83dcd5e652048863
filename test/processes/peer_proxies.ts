/**
 * TCP proxies between the nodes of a local cluster that can partition the network. As in a real network, blocked data
 * is delivered when the partition heals, and a closed connection is not noticed until then.
 */
import { readdir, readFile, readlink } from "node:fs/promises";
import { setTimeout as pause } from "node:timers/promises";
import { PEER_PORT_OFFSET } from "../../src/base/address.ts";
import type { Connection, Listener } from "../../src/platform/network.ts";
import { currentPlatform } from "../adapters/current.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";

/** Used to map a connection to its process. Linux only. */
export const TCP_TABLE = "/proc/net/tcp";
const HOST = "127.0.0.1";

export class PeerProxies implements AsyncDisposable {
  readonly #listeners: Listener[] = [];
  readonly #connections = new Set<Connection>();
  readonly #pids: () => readonly number[];
  /** For each node index, the nodes that cannot receive from it. */
  #cuts = new Map<number, ReadonlySet<number>>();
  /** The added latency of each node's traffic, by node index. */
  #delaysMs = new Map<number, number>();
  #healed = Promise.withResolvers<void>();

  /** `pids` returns the current process ID of each node. */
  constructor(pids: () => readonly number[]) {
    this.#pids = pids;
  }

  /** Starts the proxies for nodes that listen on `ports`, and returns the ports to list in `--cluster`. */
  async open(ports: readonly number[]): Promise<readonly number[]> {
    const { network } = currentPlatform();
    const named = await freeClusterPorts(network, ports.length);
    for (const [node, port] of named.entries()) {
      const target = ports[node]! + PEER_PORT_OFFSET;
      const address = { host: HOST, port: port + PEER_PORT_OFFSET };
      this.#listeners.push(await network.listen(address, (dialer) => void this.#serve(dialer, node, target)));
    }
    return named;
  }

  /** Blocks all traffic from node index `from` to node index `to`. */
  cut(from: number, to: number): void {
    this.#cuts.set(from, new Set([...this.#cuts.get(from) ?? [], to]));
  }

  /** Delays all traffic to and from this node. */
  delay(node: number, delayMs: number): void {
    this.#delaysMs.set(node, delayMs);
  }

  /** Removes all partitions and delays. */
  heal(): void {
    this.#cuts.clear();
    this.#delaysMs.clear();
    this.#healed.resolve();
    this.#healed = Promise.withResolvers<void>();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.heal();
    for (const connection of this.#connections) connection.close({ abort: true });
    await Promise.all(this.#listeners.map((listener) => listener.close()));
  }

  async #serve(dialer: Connection, node: number, port: number): Promise<void> {
    this.#connections.add(dialer);
    try {
      const from = this.#pids().indexOf(await processAt(dialer.peer, this.#pids()));
      await this.#waitUntilConnected(from, node);
      const target = await currentPlatform().network.connect({ host: HOST, port });
      this.#connections.add(target);
      await Promise.all([this.#carry(dialer, target, from, node), this.#carry(target, dialer, node, from)]);
      this.#connections.delete(target);
    } catch {
      // The target node is down.
    }
    dialer.close({ abort: true });
    this.#connections.delete(dialer);
  }

  /** Forwards data and the final close from `source` to `sink`. */
  async #carry(source: Connection, sink: Connection, from: number, to: number): Promise<void> {
    let sent = Promise.resolve();
    try {
      for (let bytes = await source.read(); bytes !== null; bytes = await source.read()) {
        await this.#waitUntilConnected(from, to);
        const delayMs = this.#delaysMs.get(from) ?? this.#delaysMs.get(to) ?? 0;
        const held = new Uint8Array(bytes);
        sent = Promise.all([sent, delayMs > 0 && pause(delayMs)]).then(() => sink.write([held]))
          .catch(() => source.close({ abort: true }));
        // A delay adds latency without reducing throughput.
        if (delayMs === 0) await sent;
      }
    } catch {
      // It was reset.
    }
    await sent;
    await this.#waitUntilConnected(from, to);
    sink.close();
  }

  async #waitUntilConnected(from: number, to: number): Promise<void> {
    while (this.#cuts.get(from)?.has(to) === true) await this.#healed.promise;
  }
}

/** Finds the process that owns the socket with the local `address`, using `/proc`. */
async function processAt(address: string, pids: readonly number[]): Promise<number> {
  const table = await readFile(TCP_TABLE, "utf8");
  const port = Number(address.slice(address.lastIndexOf(":") + 1)).toString(16).toUpperCase().padStart(4, "0");
  const rows = table.split("\n").map((line) => line.trim().split(/\s+/));
  const inode = rows.find(([, local]) => local?.endsWith(`:${port}`))?.[9];
  for (const pid of pids) {
    for (const descriptor of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
      const file = await readlink(`/proc/${pid}/fd/${descriptor}`).catch(() => "");
      if (file === `socket:[${inode}]`) return pid;
    }
  }
  throw new Error(`No node has a connection from ${address}`);
}
