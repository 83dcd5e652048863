/** The base class of multi-host runs, shared by the cluster world and the replicas world. */
import type { NetworkTiming } from "../../../adapters/simulation/network.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { DiskTiming } from "../../../adapters/simulation/disk_latency.ts";
import { Violation } from "../observation.ts";
import { SimulatedRun } from "../simulated_run.ts";
import type { Host } from "./host.ts";
import { HOST_FAULTS } from "./host_faults.ts";

/** The time limit for a startup, an election and a request after all faults are healed. */
const RECOVERY_MS_MAX = 60_000;

export interface HostsConfiguration {
  readonly diskTiming: DiskTiming;
  readonly networkTiming: NetworkTiming;
  readonly faults: readonly string[];
  readonly faultEveryMs: number;
}

/** Enables each fault in half of the runs. `ownFaults` are the world's faults in addition to `HOST_FAULTS`. */
export function drawHosts(random: SimulatedRandom, ownFaults: readonly string[]): HostsConfiguration {
  return {
    diskTiming: {
      cachedUs: random.pick([5, 50]),
      syncUs: random.pick([200, 2_000, 15_000]),
      stallOneIn: random.pick([100, 1_000]),
      stallUs: random.pick([0, 0, 100_000, 2_000_000]),
    },
    networkTiming: {
      delayUsMin: random.pick([20, 200, 5_000]),
      slowOneIn: random.pick([20, 500]),
      slowUs: random.pick([0, 20_000, 300_000]),
      segmentBytesMax: random.pick([300, 4_096, 65_536]),
    },
    faults: [...Object.keys(HOST_FAULTS), ...ownFaults].filter(() => random.chance(1, 2)),
    faultEveryMs: random.pick([300, 1_000, 3_000]),
  };
}

export abstract class HostsRun extends SimulatedRun {
  abstract readonly configuration: HostsConfiguration;
  abstract readonly hosts: readonly Host<unknown>[];
  /** Why the system should be making progress, for the messages of `eventually`. */
  situation = "all faults are healed";
  /** Hosts with a failure that never heals. They are not restarted. */
  readonly abandoned = new Set<Host<unknown>>();

  get faults(): readonly string[] {
    return this.configuration.faults;
  }

  end(): void {
    for (const host of this.hosts) host.process?.halt(0);
  }

  /** Stops all network and disk faults. */
  heal(): void {
    this.networks.unblockAll();
    for (const host of this.hosts) {
      host.onEffect = null;
      host.process?.events.resume();
      host.process?.disk.faults.clear();
      host.setFreeSpace(Infinity);
      host.latency.resume();
      host.latency.timing = { ...this.configuration.diskTiming, stallUs: 0 };
    }
  }

  /** Heals all faults, restarts the hosts that had a disk error, and starts the hosts that are down. */
  revive(): void {
    this.heal();
    this.restartFailed();
    for (const host of this.hosts) host.start();
  }

  /**
   * Restarts the hosts that had a disk error, because a log rejects writes after a failed sync until its node restarts.
   */
  restartFailed(): void {
    for (const host of this.hosts.filter((host) => host.needsRestart && !this.abandoned.has(host))) {
      host.kill();
      host.start();
    }
  }

  /** Liveness (I52): polls until `condition` holds. On timeout, throws a violation with the message `detail`. */
  async eventually(detail: string | (() => string), condition: () => boolean | Promise<boolean>): Promise<void> {
    const endMs = this.nowMs + RECOVERY_MS_MAX;
    while (!await condition()) {
      if (this.nowMs > endMs) {
        throw new Violation("I52", `${this.situation}, but ${typeof detail === "string" ? detail : detail()}`);
      }
      await this.sleep(100);
    }
  }
}
