/**
 * Connects the nodes of a test cluster in memory. A node's peer port is derived from a client port that must be known
 * before any node starts, and no way of reserving real ports is free of races. The nodes therefore get made-up addresses.
 */
import { formatAddress, peerAddressOf } from "../base/address.ts";
import { PlatformError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { concatBytes } from "../bytes/concat.ts";
import type { Clock } from "../platform/clock.ts";
import type { Address, Connection, Listener } from "../platform/network.ts";
import type { joinCluster } from "../server/peers/bootstrap.ts";

export const LOOPBACK = "127.0.0.1";

/** The node's entry in `--cluster`. The port is privileged, so that it is not one that a push endpoint listens on. */
export function clusterAddressOf(node: NodeId): Address {
  return { host: LOOPBACK, port: 900 + 10 * node };
}

/**
 * Returns a `joinCluster` for each node. The others probe only after the first node has bootstrapped the cluster, and no
 * node continues before all are members. In any other order, startup would wait for several retry timers.
 */
export function joinsInOrder(count: number, aborted: Promise<void>): (typeof joinCluster)[] {
  const joined = Array.from({ length: count }, () => Promise.withResolvers<void>());
  return joined.map(({ resolve }, at) => async (platform, settings, hooks) => {
    const { joinCluster } = await import("../server/peers/bootstrap.ts");
    const connect = async (address: Address): Promise<Connection> => {
      if (at > 0) await Promise.race([aborted, joined[0]!.promise]);
      return await platform.network.connect(address);
    };
    const node = await joinCluster({ ...platform, network: { ...platform.network, connect } }, settings, hooks);
    resolve();
    await Promise.race([aborted, Promise.all(joined.map(({ promise }) => promise))]);
    return node;
  });
}

export class PeerSwitch {
  readonly #clock: Clock;
  /** By peer port. Null while the node is not listening. */
  readonly #acceptors = new Map<number, ((connection: Connection) => void) | null>();

  constructor(clock: Clock, cluster: readonly Address[]) {
    this.#clock = clock;
    for (const address of cluster) this.#acceptors.set(peerAddressOf(address).port, null);
  }

  has({ host, port }: Address): boolean {
    return host === LOOPBACK && this.#acceptors.has(port);
  }

  listen(address: Address, accept: (connection: Connection) => void): Listener {
    this.#acceptors.set(address.port, accept);
    const close = async (): Promise<void> => {
      if (this.#acceptors.get(address.port) === accept) this.#acceptors.set(address.port, null);
    };
    return { address, close };
  }

  async connect(address: Address): Promise<Connection> {
    await new Promise<void>((resolve) => void this.#clock.after(0, resolve));
    const accept = this.#acceptors.get(address.port) ?? null;
    if (accept === null) throw new PlatformError("connection_refused", "connect to", formatAddress(address));
    const [near, far] = MemoryConnection.pair(this.#clock, formatAddress(address));
    accept(far);
    return near;
  }
}

class MemoryConnection implements Connection {
  readonly tls = null;
  readonly peer: string;
  readonly #clock: Clock;
  #other!: MemoryConnection;
  readonly #received: Uint8Array[] = [];
  #wake: () => void = () => {};
  #isClosed = false;

  private constructor(clock: Clock, peer: string) {
    this.#clock = clock;
    this.peer = peer;
  }

  static pair(clock: Clock, peer: string): [Connection, Connection] {
    const [near, far] = [new MemoryConnection(clock, peer), new MemoryConnection(clock, `${LOOPBACK}:0`)];
    [near.#other, far.#other] = [far, near];
    return [near, far];
  }

  async read(): Promise<Uint8Array | null> {
    while (!this.#isClosed) {
      const chunk = this.#received.shift();
      if (chunk !== undefined) return chunk;
      if (this.#other.#isClosed) return null;
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
    throw new PlatformError("closed", "read from", this.peer);
  }

  recycle(): void {}

  /** Takes one event-loop tick, so that replication cannot starve the clients' sockets. */
  async write(slices: readonly Uint8Array[]): Promise<void> {
    await new Promise<void>((resolve) => void this.#clock.after(0, resolve));
    const other = this.#other;
    if (this.#isClosed) throw new PlatformError("closed", "write to", this.peer);
    if (other.#isClosed) throw new PlatformError("connection_reset", "write to", this.peer);
    const bytes = concatBytes(slices);
    for (let at = 0; at < bytes.length; at += LIMITS.connectionReadBytesMax) {
      other.#received.push(new Uint8Array(bytes.subarray(at, at + LIMITS.connectionReadBytesMax)));
    }
    other.#wake();
  }

  close(): void {
    this.#isClosed = true;
    this.#wake();
    this.#other.#wake();
  }
}
