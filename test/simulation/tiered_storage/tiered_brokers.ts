/** Opens and closes the brokers of a world whose hosts share a bucket. */
import { SimulatedObjectStore, type SimulatedStore } from "../../../adapters/simulation/object_store.ts";
import { asSentinelError } from "../../../src/base/errors.ts";
import type { Settings } from "../../../src/base/settings.ts";
import { Broker } from "../../../src/broker/broker.ts";
import type { BrokerHooks } from "../../../src/partitions/types.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { TieredStorage } from "../../../src/tiered_storage/tiered_storage.ts";
import type { ClusterWorld } from "../cluster/cluster_world.ts";

export class TieredBrokers {
  readonly #world: ClusterWorld;
  readonly #store: SimulatedStore;
  readonly #tiers = new WeakMap<Broker, TieredStorage>();

  constructor(world: ClusterWorld, store: SimulatedStore) {
    this.#world = world;
    this.#store = store;
  }

  async open(platform: Platform, given: Settings, hooks: BrokerHooks = {}): ReturnType<typeof Broker.open> {
    const settings = { ...given, nodeId: hooks.cluster?.directory.nodeId ?? given.nodeId };
    const tier = new TieredStorage(
      platform,
      new SimulatedObjectStore(this.#store, platform.clock),
      settings,
      (level, line) => {
        if (level === "error" || line.includes("outdated copy")) {
          this.#world.violate("I48", `unexpected log line on ${settings.host}: ${line}`);
        }
      },
    );
    await tier.acquire();
    const opened = await Broker.open(platform, settings, { ...hooks, tier });
    this.#tiers.set(opened.broker, tier);
    const host = this.#world.hosts.find(({ name }) => name === settings.host)!;
    if (host.process?.platform === platform) host.awaitingBucket = host.process;
    await tier.start(opened.broker).catch((thrown: unknown) => {
      // A broker fails to start if it has never been able to reach its bucket.
      host.needsRestart ||= asSentinelError(thrown).definition.retryable;
      throw thrown;
    });
    return opened;
  }

  async close(broker: Broker): Promise<void> {
    await Promise.all([this.#tiers.get(broker)!.close(), broker.close()]);
  }
}
