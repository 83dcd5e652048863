/**
 * Stands between the nodes of a cluster on this machine, and holds what one sends to another while that way is cut. As in
 * a network, what is held arrives when the way is mended, and before that nobody hears that a connection has ended.
 */
import { readdir, readFile, readlink } from "node:fs/promises";
import { setTimeout as pause } from "node:timers/promises";
import { PEER_PORT_DISTANCE } from "../../src/base/address.ts";
import type { Connection, Listener } from "../../src/platform/network.ts";
import { currentPlatform } from "../adapters/current.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";

/** Tells the nodes' connections apart. Only Linux has it. */
export const TCP_TABLE = "/proc/net/tcp";
const HOST = "127.0.0.1";

export class PeerProxies implements AsyncDisposable {
  readonly #listeners: Listener[] = [];
  readonly #connections = new Set<Connection>();
  readonly #pids: () => readonly number[];
  /** The nodes that hear nothing of a node, by its place. */
  #cuts = new Map<number, ReadonlySet<number>>();
  /** How late all is that a node sends or hears, by its place. */
  #delaysMs = new Map<number, number>();
  #mended = Promise.withResolvers<void>();

  /** `pids`: the process of each node now. */
  constructor(pids: () => readonly number[]) {
    this.#pids = pids;
  }

  /** Gives the ports that `--cluster` should name for nodes that listen on `ports`. */
  async open(ports: readonly number[]): Promise<readonly number[]> {
    const { network } = currentPlatform();
    const named = await freeClusterPorts(network, ports.length);
    for (const [node, port] of named.entries()) {
      const target = ports[node]! + PEER_PORT_DISTANCE;
      const address = { host: HOST, port: port + PEER_PORT_DISTANCE };
      this.#listeners.push(await network.listen(address, (dialer) => void this.#serve(dialer, node, target)));
    }
    return named;
  }

  /** From now on nothing that `from` sends reaches `to`. Nodes by their places. */
  cut(from: number, to: number): void {
    this.#cuts.set(from, new Set([...this.#cuts.get(from) ?? [], to]));
  }

  /** From now on what this node sends and hears is so much later. */
  delay(node: number, delayMs: number): void {
    this.#delaysMs.set(node, delayMs);
  }

  /** Mends all ways. */
  mend(): void {
    this.#cuts.clear();
    this.#delaysMs.clear();
    this.#mended.resolve();
    this.#mended = Promise.withResolvers<void>();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.mend();
    for (const connection of this.#connections) connection.close({ abort: true });
    await Promise.all(this.#listeners.map((listener) => listener.close()));
  }

  async #serve(dialer: Connection, node: number, port: number): Promise<void> {
    this.#connections.add(dialer);
    try {
      const from = this.#pids().indexOf(await processAt(dialer.peer, this.#pids()));
      await this.#whole(from, node);
      const target = await currentPlatform().network.connect({ host: HOST, port });
      this.#connections.add(target);
      await Promise.all([this.#carry(dialer, target, from, node), this.#carry(target, dialer, node, from)]);
      this.#connections.delete(target);
    } catch {
      // The node is not there.
    }
    dialer.close({ abort: true });
    this.#connections.delete(dialer);
  }

  /** What comes from one connection goes to the other, and so does its end. */
  async #carry(source: Connection, sink: Connection, from: number, to: number): Promise<void> {
    let sent = Promise.resolve();
    try {
      for (let bytes = await source.read(); bytes !== null; bytes = await source.read()) {
        await this.#whole(from, to);
        const delayMs = this.#delaysMs.get(from) ?? this.#delaysMs.get(to) ?? 0;
        const held = new Uint8Array(bytes);
        sent = Promise.all([sent, delayMs > 0 && pause(delayMs)]).then(() => sink.write([held]))
          .catch(() => source.close({ abort: true }));
        // What is late holds up nothing behind it.
        if (delayMs === 0) await sent;
      }
    } catch {
      // It was reset.
    }
    await sent;
    await this.#whole(from, to);
    sink.close();
  }

  async #whole(from: number, to: number): Promise<void> {
    while (this.#cuts.get(from)?.has(to) === true) await this.#mended.promise;
  }
}

/** Which of the processes has the socket whose own address is `address`, as Linux tells it. */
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
