/** Asks random nodes whether any one node can be stopped, as a rolling restart does. `HonestStatus` checks each yes. */
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { NodeHost } from "./node_host.ts";
import { failureOf } from "./sequenced_producer.ts";

export class StatusPoller {
  lastReasons: readonly string[] = [];
  readonly #client: ClusterClient;

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "status", true);
  }

  async run(): Promise<void> {
    const { world, random } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(2_000));
      const host = random.pick(world.hosts);
      if (world.decides(`status ${step}`, host.name)) await this.poll(host);
    }
  }

  /** Returns whether the node reported that the cluster is safe. */
  async poll(host: NodeHost): Promise<boolean> {
    const { world } = this.#client;
    const isSafe = await this.#client.call(host, async ({ placement }) => {
      const requestedMs = world.nowMs;
      const { isSafeToStop: isSafe, unsafeReasons } = await placement.status();
      this.lastReasons = unsafeReasons;
      world.probes.sometimes(isSafe ? "the status was safe" : "the status was not safe");
      if (!isSafe) return false;
      await world.guard(async () => {
        world.checkGroups();
        world.honestStatus.reportedSafe(host.name, requestedMs);
      });
      return true;
    }).catch(failureOf);
    return isSafe === true;
  }
}
