/** Upgrades the cluster and changes its membership while faults are active, one operation at a time. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { FEATURE_LEVEL_MAX } from "../../../src/base/feature_level.ts";
import type { NodeId } from "../../../src/base/ids.ts";
import { Violation } from "../observation.ts";
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { NodeHost } from "./node_host.ts";
import { failureOf } from "./sequenced_producer.ts";

export const UPGRADE = "rolling upgrade";
export const EMPTY_DISK = "node returns empty";
export const MEMBERSHIP_CHANGES = ["node joins", "node leaves", "node is replaced", EMPTY_DISK];

const NODES_MIN = 3;
const NODES_MAX = 7;
const RESTART_AFTER_MS = 10_000;
/** The time limit for one step. It includes the rest of the fault phase. */
const STEP_MS_MAX = 100_000;

export class Operator {
  readonly #world: ClusterWorld;
  readonly #client: ClusterClient;
  #hostCount: number;

  constructor(world: ClusterWorld) {
    this.#world = world;
    this.#client = new ClusterClient(world, "operator", true);
    this.#hostCount = world.hosts.length;
  }

  startNodes(): void {
    for (const host of this.#world.hosts) {
      if (this.#world.hasFault(UPGRADE)) host.featureLevelMax = 0;
      host.start();
    }
  }

  async run(): Promise<void> {
    const world = this.#world;
    if (world.hasFault(UPGRADE)) await this.#upgrade(world.random.stream(UPGRADE));
    for (let step = 0; !world.isEnding && world.changesMembers; step++) {
      const random = world.random.stream(`operator ${step}`);
      await world.sleep(random.between(1, 1_000));
      const change = random.pick(MEMBERSHIP_CHANGES.filter((each) => world.hasFault(each)));
      const host = random.pick([...world.hosts, ...world.hosts.filter(({ isLeading }) => isLeading)]);
      if (world.isEnding || !this.#isPossible(change, host)) continue;
      if (!world.decides(`operator ${step}`, `${change}, ${host.name}`)) continue;
      world.probes.sometimes(change);
      if (change === "node joins") await this.#join();
      else if (change === "node leaves") await this.#remove(host, host.nodeId!);
      else if (change === EMPTY_DISK) await this.#returnEmpty(host, random);
      else await this.#replace(host);
    }
  }

  #isPossible(change: string, { nodeId }: NodeHost): boolean {
    const { hosts, truth } = this.#world;
    if (change === "node joins") return hosts.length < NODES_MAX;
    if (nodeId === null) return false;
    if (change === "node leaves") return hosts.length > NODES_MIN;
    return hosts.every(({ member }) => member?.featureLevel === FEATURE_LEVEL_MAX) && truth.canLose(nodeId);
  }

  /** Restarts each node with the new level. While one node is still old, an upgraded node may be rolled back once. */
  async #upgrade(random: SimulatedRandom): Promise<void> {
    const world = this.#world;
    const old = [...world.hosts];
    while (old.length > 0) {
      const [host] = old.splice(random.below(old.length), 1) as [NodeHost];
      const levels = old.length > 0 && random.chance(1, 4) ? [FEATURE_LEVEL_MAX, 0] : [];
      for (const level of [...levels, FEATURE_LEVEL_MAX]) {
        const raised = world.hosts.find(({ member }) => (member?.featureLevel ?? 0) > 0);
        if (raised !== undefined) {
          throw new Violation("I58", `${raised.name} has raised the feature level before ${host.name} was upgraded`);
        }
        await host.stop();
        host.kill();
        host.featureLevelMax = level;
        host.start();
        await this.#untilReady(host);
      }
    }
    await this.#until(
      () => "the feature level is not raised",
      () => world.hosts.every(({ member }) => member?.featureLevel === FEATURE_LEVEL_MAX),
    );
    world.probes.sometimes(UPGRADE);
  }

  async #join(): Promise<void> {
    const world = this.#world;
    const name = `n${++this.#hostCount}`;
    const host = new NodeHost(world, name, [...world.hosts.map((each) => each.name), name]);
    world.hosts.push(host);
    host.start();
    await this.#untilReady(host);
  }

  async #remove(host: NodeHost, node: NodeId): Promise<void> {
    const { world, random } = this.#client;
    host.isLeaving = true;
    let state = "";
    await this.#until(() => `node ${node} is not removed: ${state}`, async () => {
      const through = random.pick(world.hosts.filter((each) => each !== host));
      const outcome = await this.#client.call(through, async ({ placement }) => {
        await placement.removeNode(node);
        return await placement.status();
      }).catch(failureOf);
      state = outcome instanceof Error ? outcome.message : JSON.stringify(outcome);
      return !(outcome instanceof Error) && outcome.nodes.every(({ id }) => id !== node);
    });
    host.retire();
  }

  /** The host is destroyed, and a new one with another address takes over. */
  async #replace(host: NodeHost): Promise<void> {
    const node = this.#lose(host);
    host.retire();
    await this.#join();
    await this.#remove(host, node);
  }

  /** The operator only waits for readiness. The host may lose its new disk too, before its node has any vote. */
  async #returnEmpty(host: NodeHost, random: SimulatedRandom): Promise<void> {
    const world = this.#world;
    world.readyReplacements.lostDisk(host.name, host.nodeId!, world.truth.groups());
    for (let left = random.pick([1, 1, 2, 3]); left > 0; left--) {
      this.#lose(host);
      // Its old `--cluster` list may name only nodes that have left since.
      host.list = world.hosts.map(({ name }) => name);
      await world.sleep(random.below(1_000));
      host.start();
      await world.sleep(random.below(3_000));
      const isVoter = [...host.replicas.values()].some(({ policy }) => policy.isVoter === true);
      if (isVoter || !world.readyReplacements.isPending(host.name)) break;
      world.probes.sometimes("a node returned empty twice", left > 1);
    }
    await this.#until(() => this.#whyNotReady(host), () => !world.readyReplacements.isPending(host.name));
  }

  #lose(host: NodeHost): NodeId {
    const node = host.nodeId!;
    if (host.nodeId !== null) this.#world.truth.lost.add(node);
    host.loseDisk();
    return node;
  }

  #untilReady(host: NodeHost): Promise<void> {
    return this.#until(() => this.#whyNotReady(host), () => host.broker?.isReady === true);
  }

  #whyNotReady({ name, broker }: NodeHost): string {
    return `${name} does not become ready: ${broker?.notReadyReasons.join("; ") ?? "it has not started"}`;
  }

  async #until(describe: () => string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const world = this.#world;
    const endMs = world.nowMs + STEP_MS_MAX;
    let restartMs = world.nowMs + RESTART_AFTER_MS;
    while (!await condition()) {
      if (world.nowMs > endMs) throw new Violation("I52", describe());
      // Restart nodes with failed disks, as their log output tells an operator to do.
      if (world.nowMs > restartMs) {
        restartMs = world.nowMs + RESTART_AFTER_MS;
        world.restartFailed();
      }
      await world.sleep(200);
    }
  }
}
