/** The simulated network: named hosts, and links that can be blocked in either direction. */
import { PlatformError } from "../../src/base/errors.ts";
import type { Address, Connection, Listener, Network } from "../../src/platform/network.ts";
import { connectPair, type SimulatedConnection } from "./connection.ts";
import { ProcessEventQueue } from "./process_events.ts";
import type { SimulatedRandom } from "./random.ts";
import type { Scheduler } from "./scheduler.ts";

export interface NetworkTiming {
  readonly delayUsMin: number;
  /** One in this many segments is delayed by up to `slowUs`. */
  readonly slowOneIn: number;
  readonly slowUs: number;
  /** Streams are split into segments of 1 to this many bytes. */
  readonly segmentBytesMax: number;
}

export const QUICK_NETWORK: NetworkTiming = {
  delayUsMin: 50,
  slowOneIn: 1_000,
  slowUs: 50_000,
  segmentBytesMax: 65_536,
};

/** The connect timeout for an unreachable host. */
const CONNECT_US_MAX = 5_000_000;
const EPHEMERAL_PORT = 32_768;

export class SimulatedNetworks {
  readonly scheduler: Scheduler;
  readonly random: SimulatedRandom;
  timing: NetworkTiming;
  /** DNS records. The function is called for every lookup. Its results are the names of hosts, which look like IPs. */
  readonly dns = new Map<string, () => readonly string[]>();
  readonly #hosts = new Map<string, SimulatedHost>();
  /** Blocked links, as `from>to`. */
  readonly #blocked = new Set<string>();
  readonly #congested = new Set<string>();
  readonly #firewalled = new Set<string>();
  readonly #connections = new Set<SimulatedConnection>();
  #nextPort = EPHEMERAL_PORT;

  constructor(scheduler: Scheduler, random: SimulatedRandom, timing: NetworkTiming = QUICK_NETWORK) {
    this.scheduler = scheduler;
    this.random = random;
    this.timing = timing;
  }

  /** Registers a new process under this host name, replacing any dead process with the same name. */
  host(name: string, events = new ProcessEventQueue(this.scheduler)): SimulatedHost {
    const host = new SimulatedHost(this, name, events);
    this.#hosts.set(name, host);
    return host;
  }

  hostOf(name: string): SimulatedHost | undefined {
    return this.#hosts.get(name);
  }

  nextPort(): number {
    return this.#nextPort++;
  }

  delayUs(): number {
    const { delayUsMin, slowOneIn, slowUs } = this.timing;
    if (slowUs > 0 && this.random.chance(1, slowOneIn)) return delayUsMin + this.random.below(slowUs);
    return delayUsMin + this.random.below(delayUsMin + 1);
  }

  /** Blocks one direction until `unblock`. Data is delayed, not lost, because TCP would retransmit it. */
  block(from: string, to: string): void {
    this.#blocked.add(`${from}>${to}`);
  }

  /** Fills the socket buffers in one direction until `unblock`, so that writes do not complete and senders queue. */
  congest(from: string, to: string): void {
    this.#congested.add(`${from}>${to}`);
  }

  /** Until `unblock`, `from` cannot connect to `to`. Connections that `to` opens work in both directions. */
  firewall(from: string, to: string): void {
    this.#firewalled.add(`${from}>${to}`);
    this.resetBetween(from, to);
  }

  unblock(from: string, to: string): void {
    const link = `${from}>${to}`;
    this.#firewalled.delete(link);
    if (![this.#blocked.delete(link), this.#congested.delete(link)].includes(true)) return;
    for (const connection of [...this.#connections]) connection.resume(from, to);
  }

  unblockAll(): void {
    for (const link of [...this.#blocked, ...this.#congested, ...this.#firewalled]) {
      const [from = "", to = ""] = link.split(">");
      this.unblock(from, to);
    }
  }

  isBlocked(from: string, to: string): boolean {
    return this.#blocked.has(`${from}>${to}`);
  }

  isCongested(from: string, to: string): boolean {
    return this.#congested.size > 0 && this.#congested.has(`${from}>${to}`);
  }

  /** Resets all connections between two hosts. Each side notices after its own delay. */
  resetBetween(one: string, other: string): void {
    for (const connection of [...this.#connections]) {
      if (connection.isBetween(one, other)) connection.lose(this.delayUs());
    }
  }

  /** Connection endpoints that are still open or have segments in flight. */
  get connections(): ReadonlySet<SimulatedConnection> {
    return this.#connections;
  }

  async resolve(name: string): Promise<readonly string[]> {
    await this.#sleep(this.delayUs());
    const addresses = this.dns.get(name)?.() ?? [];
    if (addresses.length === 0) throw new PlatformError("name_not_found", "resolve", name);
    return addresses;
  }

  async connect(from: SimulatedHost, to: Address): Promise<Connection> {
    // Like a real socket, look a name up again for each connection.
    const address = { host: this.dns.get(to.host)?.()[0] ?? to.host, port: to.port };
    const subject = `${address.host}:${address.port}`;
    const host = this.#hosts.get(address.host);
    if (host === undefined) {
      await this.#sleep(this.delayUs());
      throw new PlatformError("name_not_found", "connect to", subject);
    }
    const isFirewalled = this.#firewalled.has(`${from.name}>${host.name}`);
    if (isFirewalled || this.isBlocked(from.name, host.name) || this.isBlocked(host.name, from.name)) {
      await this.#sleep(CONNECT_US_MAX);
      throw new PlatformError("timed_out", "connect to", subject);
    }
    await this.#sleep(this.delayUs());
    // The process may have been replaced meanwhile.
    const accept = this.#hosts.get(address.host)?.acceptorOf(address.port);
    if (accept === undefined) throw new PlatformError("connection_refused", "connect to", subject);
    const [client, server] = connectPair(this, {
      client: { host: from.name, port: this.nextPort() },
      server: { host: address.host, port: address.port },
    });
    const target = this.#hosts.get(address.host)!;
    for (const [end, owner] of [[client, from], [server, target]] as const) {
      this.#connections.add(end);
      owner.own(end);
    }
    target.events.sleep(() => accept(server));
    await this.#sleep(this.delayUs());
    return client;
  }

  forget(connection: SimulatedConnection): void {
    this.#connections.delete(connection);
  }

  #sleep(delayUs: number): Promise<void> {
    return new Promise((resolve) => void this.scheduler.after(delayUs, "connect", resolve));
  }
}

/** The `Network` of one simulated process. */
export class SimulatedHost implements Network {
  readonly poisonsMemory = true;
  readonly name: string;
  readonly events: ProcessEventQueue;
  readonly #networks: SimulatedNetworks;
  readonly #acceptors = new Map<number, (connection: Connection) => void>();
  readonly #connections = new Set<SimulatedConnection>();
  #isHalted = false;

  constructor(networks: SimulatedNetworks, name: string, events: ProcessEventQueue) {
    this.events = events;
    this.#networks = networks;
    this.name = name;
  }

  async listen(address: Address, onConnection: (connection: Connection) => void): Promise<Listener> {
    const subject = `${address.host}:${address.port}`;
    if (address.host !== this.name) throw new PlatformError("address_not_available", "listen on", subject);
    if (this.#acceptors.has(address.port)) throw new PlatformError("address_in_use", "listen on", subject);
    const port = address.port === 0 ? this.#networks.nextPort() : address.port;
    this.#acceptors.set(port, onConnection);
    return {
      address: { host: this.name, port },
      close: async () => void this.#acceptors.delete(port),
    };
  }

  async connect(address: Address): Promise<Connection> {
    try {
      return await this.#networks.connect(this, address);
    } finally {
      if (this.events.isStopped) await new Promise<void>((resolve) => this.events.sleep(resolve));
      if (this.#isHalted) await new Promise<never>(() => {});
    }
  }

  async resolve(name: string): Promise<readonly string[]> {
    try {
      return await this.#networks.resolve(name);
    } finally {
      if (this.events.isStopped) await new Promise<void>((resolve) => this.events.sleep(resolve));
      if (this.#isHalted) await new Promise<never>(() => {});
    }
  }

  localAddresses(): readonly string[] {
    return this.#networks.dns.get(this.name)?.() ?? [];
  }

  get openConnections(): number {
    return this.#connections.size;
  }

  acceptorOf(port: number): ((connection: Connection) => void) | undefined {
    return this.#acceptors.get(port);
  }

  own(connection: SimulatedConnection): void {
    this.#connections.add(connection);
  }

  disown(connection: SimulatedConnection): void {
    this.#connections.delete(connection);
  }

  /** Kills the process. Peers notice after `noticeUs`: quickly if the kernel is still up, slowly after a power loss. */
  halt(noticeUs: number): void {
    this.#isHalted = true;
    this.#acceptors.clear();
    for (const connection of [...this.#connections]) connection.die(noticeUs);
    this.#connections.clear();
  }
}
