/** A run with several hosts: what the world of whole clusters and that of one partition's replicas have in common. */
import type { NetworkTiming } from "../../../adapters/simulation/network.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { DiskTiming } from "../../../adapters/simulation/disk_latency.ts";
import { Violation } from "../observation.ts";
import { SimulatedRun } from "../simulated_run.ts";
import type { Host } from "./host.ts";
import { HOST_FAULTS } from "./host_faults.ts";

/** Time for a start, an election and a request, once nothing is wrong any more. */
const WELL_MS_MAX = 60_000;

export interface HostsConfiguration {
  readonly diskTiming: DiskTiming;
  readonly networkTiming: NetworkTiming;
  readonly faults: readonly string[];
  readonly faultEveryMs: number;
}

/** Each fault is left out of half of the runs. `ownFaults`: those that a world has beside `HOST_FAULTS`. */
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

  get faults(): readonly string[] {
    return this.configuration.faults;
  }

  end(): void {
    for (const host of this.hosts) host.process?.halt(0);
  }

  /** Ends all faults of the network and the disks. */
  heal(): void {
    this.networks.unblockAll();
    for (const host of this.hosts) {
      host.onEffect = null;
      host.process?.events.resume();
      host.process?.disk.faults.clear();
      host.setFree(Infinity);
      host.pace.timing = { ...this.configuration.diskTiming, stallUs: 0 };
    }
  }

  /** The same, and starts those that do not run or have met a fault of their disk. */
  revive(): void {
    this.heal();
    this.restartFailed();
    for (const host of this.hosts) host.start();
  }

  /** A log whose sync has failed takes nothing until its node is restarted. */
  restartFailed(): void {
    for (const host of this.hosts.filter(({ needsRestart }) => needsRestart)) {
      host.kill();
      host.start();
    }
  }

  /** I52, liveness: tries until it is so. `detail` says what is wrong while it is not. */
  async within(detail: string | (() => string), condition: () => boolean | Promise<boolean>): Promise<void> {
    const endMs = this.nowMs + WELL_MS_MAX;
    while (!await condition()) {
      if (this.nowMs > endMs) {
        throw new Violation("I52", `nothing stands in the way, and ${typeof detail === "string" ? detail : detail()}`);
      }
      await this.sleep(100);
    }
  }
}
