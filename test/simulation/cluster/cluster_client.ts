/** A client that knows all nodes, and asks the next one whenever it is not content with an answer. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { NodeHost } from "./node_host.ts";

/** How long a client waits for an answer. */
const REQUEST_TIMEOUT_MS = 5_000;

/** Nobody knows what became of the request. */
export class NoAnswer extends Error {
  override readonly name = "NoAnswer";
}

export class ClusterClient {
  readonly name: string;
  readonly world: ClusterWorld;
  readonly random: SimulatedRandom;
  /** As over HTTP: the node asks the leader where it does not lead itself. Else as Kafka's clients, who ask the leader. */
  readonly #isRouted: boolean;

  constructor(world: ClusterWorld, name: string, isRouted?: boolean) {
    this.world = world;
    this.name = name;
    this.random = world.random.stream(name);
    this.#isRouted = isRouted ?? this.random.chance(1, 2);
  }

  /** Asks one node. Fails with what it refuses, or with `NoAnswer`. */
  async call<Answer>(host: NodeHost, work: (broker: BrokerApi) => Promise<Answer>): Promise<Answer> {
    const [answer] = await this.callInOrder(host, [work]);
    return await answer!;
  }

  /** Several requests over one connection: they arrive in their order, all of them or none. Each has its own answer. */
  async callInOrder<Answer>(
    host: NodeHost,
    requests: readonly ((broker: BrokerApi) => Promise<Answer>)[],
  ): Promise<Promise<Answer>[]> {
    const { world } = this;
    const endMs = world.scheduler.nowUs / 1_000 + REQUEST_TIMEOUT_MS;
    await world.sleep(world.networks.delayUs() / 1_000);
    const { broker, process } = host;
    const isLost = world.networks.isBlocked(this.name, host.name);
    return requests.map((work) => {
      if (isLost) return this.#lose(`${host.name} cannot be reached`, endMs);
      if (broker === null || process === null) return this.#lose(`${host.name} is not up`);
      const api = this.#isRouted ? broker.routed : broker;
      const { events: gate, disk } = process;
      // A stopped process reads it when it goes on.
      const answer = gate.isStopped ? new Promise<void>((go) => gate.sleep(go)).then(() => work(api)) : work(api);
      return this.#responseOf(host, settled(answer), disk.halted, endMs);
    });
  }

  async #responseOf<Answer>(
    host: NodeHost,
    work: Promise<Outcome<Answer>>,
    halted: Promise<void>,
    endMs: number,
  ): Promise<Answer> {
    const { world, random } = this;
    const outcome = await Promise.race([
      work,
      halted.then(() => "has died" as const),
      world.sleep(REQUEST_TIMEOUT_MS).then(() => "does not answer" as const),
    ]);
    if (typeof outcome === "string") return await this.#lose(`${host.name} ${outcome}`);
    await world.sleep(world.networks.delayUs() / 1_000);
    if (world.networks.isBlocked(host.name, this.name)) return await this.#lose(`${host.name} does not answer`, endMs);
    if (random.chance(1, world.configuration.lostAnswerOneIn)) {
      return await this.#lose(`the connection to ${host.name} was lost`);
    }
    if (outcome.isOk) return outcome.value;
    const { thrown } = outcome;
    if (thrown instanceof SentinelError && thrown.code === "internal") {
      world.violate("I48", `${host.name} has a bug: ${thrown.stack}`);
    }
    throw thrown;
  }

  /** No answer comes; the client waits for it until `endMs`. */
  async #lose(reason: string, endMs = 0): Promise<never> {
    const { world } = this;
    await world.sleep(Math.max(0, endMs - world.scheduler.nowUs / 1_000));
    world.probes.sometimes("a request got no answer");
    throw new NoAnswer(reason);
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

/** The nodes in turn: the one that was good last time, then the others. */
export class LeaderSearch {
  readonly #hosts: readonly NodeHost[];
  #at: number;

  constructor(hosts: readonly NodeHost[], first: number) {
    this.#hosts = hosts;
    this.#at = first % hosts.length;
  }

  get host(): NodeHost {
    return this.#hosts[this.#at]!;
  }

  next(): void {
    this.#at = (this.#at + 1) % this.#hosts.length;
  }
}
