/** The weakest network that Raft must tolerate: frames are lost, reordered, and duplicated seconds later. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { crc32c } from "../../../src/bytes/crc32c.ts";
import type { RaftDriver } from "../../../src/cluster/raft_driver.ts";
import type { ReplicaHost } from "./replica_host.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

const LATE_US_MAX = 3_000_000;

export class FrameNetwork {
  readonly #world: ReplicasWorld;
  readonly #random: SimulatedRandom;

  constructor(world: ReplicasWorld) {
    this.#world = world;
    this.#random = world.random.stream("frames");
  }

  reaches(from: ReplicaHost, to: ReplicaHost): boolean {
    return to.isListening && !this.#world.networks.isBlocked(from.name, to.name);
  }

  send(from: ReplicaHost, to: ReplicaHost, frame: Uint8Array): void {
    const { configuration: { lossOneIn }, networks, isEnding } = this.#world;
    const receive = (driver: RaftDriver): void => driver.receive(from.node, frame.slice());
    const roll = isEnding ? -1 : this.#random.below(lossOneIn);
    if (roll === 0 || !this.reaches(from, to)) return;
    this.#deliver(to, networks.delayUs(), receive, crc32c(frame));
    if (roll === 1) this.#deliver(to, this.#random.below(LATE_US_MAX), receive);
  }

  /** Notifies the other hosts that this host refuses connections. */
  notifyStopped(host: ReplicaHost): void {
    for (const other of this.#world.hosts) {
      if (other === host || !this.reaches(host, other)) continue;
      this.#deliver(other, this.#world.networks.delayUs(), (driver) => driver.nodeStopped(host.node));
    }
  }

  #deliver(to: ReplicaHost, delayUs: number, receive: (driver: RaftDriver) => void, payload = 0): void {
    const arrive = (): void => {
      if (to.isListening) receive(to.driver!);
    };
    this.#world.scheduler.after(delayUs, "frame", () => to.process?.events.sleep(arrive), payload);
  }
}
