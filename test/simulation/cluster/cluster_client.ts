/** A simulated client that knows all nodes and tries the next one after a failed request. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { NodeHost } from "./node_host.ts";

const REQUEST_TIMEOUT_MS = 5_000;

/** The client received no response, so the outcome of the request is unknown. */
export class NoResponse extends Error {
  override readonly name = "NoResponse";
}

export class ClusterClient {
  readonly name: string;
  readonly world: ClusterWorld;
  readonly random: SimulatedRandom;
  /**
   * If true, a node forwards requests to the leader, as for HTTP clients. Otherwise the client must find the leader, as
   * Kafka clients do.
   */
  readonly isRouted: boolean;

  constructor(world: ClusterWorld, name: string, isRouted?: boolean) {
    this.world = world;
    this.name = name;
    this.random = world.random.stream(name);
    this.isRouted = isRouted ?? this.random.chance(1, 2);
  }

  /** Sends a request to one node. Throws the node's error, or `NoResponse`. */
  async call<Result>(host: NodeHost, work: (broker: BrokerApi) => Promise<Result>): Promise<Result> {
    const [response] = await this.callInOrder(host, [work]);
    return await response!;
  }

  /**
   * Sends several requests over one connection. Either all of them arrive, in order, or none does. Each gets its own
   * response.
   */
  async callInOrder<Result>(
    host: NodeHost,
    requests: readonly ((broker: BrokerApi) => Promise<Result>)[],
  ): Promise<Promise<Result>[]> {
    const { world } = this;
    const endMs = world.scheduler.nowUs / 1_000 + REQUEST_TIMEOUT_MS;
    await world.sleep(world.networks.delayUs() / 1_000);
    const { broker, process } = host;
    const isLost = world.networks.isBlocked(this.name, host.name);
    return requests.map((work) => {
      if (isLost) return this.#lose(`${host.name} is unreachable`, endMs);
      if (broker === null || process === null) return this.#lose(`${host.name} is down`);
      const api = this.isRouted ? broker.routed : broker;
      const { events, disk } = process;
      // A paused process reads the request when it resumes, unless it has been killed in the meantime.
      const response = events.isStopped
        ? new Promise<void>((resume) => events.sleep(() => void (disk.isHalted || resume()))).then(() => work(api))
        : work(api);
      return this.#responseOf(host, settled(response), disk.halted, endMs);
    });
  }

  async #responseOf<Result>(
    host: NodeHost,
    work: Promise<Outcome<Result>>,
    halted: Promise<void>,
    endMs: number,
  ): Promise<Result> {
    const { world, random } = this;
    const outcome = await Promise.race([
      work,
      halted.then(() => "crashed" as const),
      world.sleep(REQUEST_TIMEOUT_MS).then(() => "did not respond" as const),
    ]);
    if (typeof outcome === "string") return await this.#lose(`${host.name} ${outcome}`);
    await world.sleep(world.networks.delayUs() / 1_000);
    if (world.networks.isBlocked(host.name, this.name)) return await this.#lose(`${host.name} did not respond`, endMs);
    if (random.chance(1, world.configuration.lostResponseOneIn)) {
      return await this.#lose(`the connection to ${host.name} was lost`);
    }
    if (outcome.isOk) return outcome.value;
    const { thrown } = outcome;
    if (thrown instanceof SentinelError && thrown.code === "internal") {
      world.violate("I48", `internal error on ${host.name}: ${thrown.stack}`);
    }
    throw thrown;
  }

  /** Simulates a lost request or response: waits until `endMs`, then throws `NoResponse`. */
  async #lose(reason: string, endMs = 0): Promise<never> {
    const { world } = this;
    await world.sleep(Math.max(0, endMs - world.scheduler.nowUs / 1_000));
    world.probes.sometimes("a request got no response");
    throw new NoResponse(reason);
  }
}

type Outcome<Value> = { readonly isOk: true; readonly value: Value } | {
  readonly isOk: false;
  readonly thrown: unknown;
};

async function settled<Value>(work: Promise<Value>): Promise<Outcome<Value>> {
  try {
    return { isOk: true, value: await work };
  } catch (thrown) {
    return { isOk: false, thrown };
  }
}

/**
 * Selects the node to contact. It stays on one node until a request fails, then moves to the next in round-robin order.
 */
export class LeaderSearch {
  readonly #hosts: readonly NodeHost[];
  #at: number;

  constructor(hosts: readonly NodeHost[], first: number) {
    this.#hosts = hosts;
    this.#at = first % hosts.length;
  }

  get host(): NodeHost {
    // Hosts can join and leave at any time.
    return this.#hosts[this.#at % this.#hosts.length]!;
  }

  next(): void {
    this.#at = (this.#at + 1) % this.#hosts.length;
  }
}
