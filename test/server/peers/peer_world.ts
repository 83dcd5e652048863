/** Nodes that find each other over a simulated network, in virtual time, each with a disk that may lose its power. */
import assert from "node:assert/strict";
import { SimulatedClock } from "../../../adapters/simulation/clock.ts";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { type SimulatedHost, SimulatedNetworks } from "../../../adapters/simulation/network.ts";
import { noHttpServer, noTls } from "../../../adapters/simulation/platform.ts";
import { simulatedCompression } from "../../../adapters/simulation/compression.ts";
import { simulatedPbkdf2 } from "../../../adapters/simulation/pbkdf2.ts";
import { ProcessEventQueue } from "../../../adapters/simulation/process_events.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { Scheduler } from "../../../adapters/simulation/scheduler.ts";
import { type Address, parseAddress } from "../../../src/base/address.ts";
import { settingsWith } from "../../../src/base/settings.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { type FormedNode, joinCluster } from "../../../src/server/peers/bootstrap.ts";
import { type CrashMode, FaultyDisk } from "../../storage/faulty_disk.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { Heard } from "./recording_peer.ts";

export const addressesOf = (list: string): Address[] => list.split(",").map((each) => parseAddress(each)!);

export interface TestProcess {
  readonly name: string;
  /** Stops its timers and its connections, as SIGSTOP does. */
  readonly gate: ProcessEventQueue;
  readonly host: SimulatedHost;
  readonly clock: SimulatedClock;
  readonly disk: FaultyDisk;
  readonly platform: Platform;
}

/** One process of a node, from its start to its end. */
export interface TestNode extends TestProcess {
  readonly lines: string[];
  readonly heard: Heard;
  /** Set when it is in a cluster, or when it has given up. */
  node: FormedNode | null;
  failure: Error | null;
}

export class PeerWorld {
  readonly scheduler = new Scheduler();
  readonly networks: SimulatedNetworks;
  readonly #random: SimulatedRandom;
  readonly #crashes: SeededRandom;
  #starts = 0;

  constructor(seed = 1) {
    this.#random = new SimulatedRandom(seed);
    this.#crashes = new SeededRandom(seed);
    this.networks = new SimulatedNetworks(this.scheduler, this.#random.stream("network"));
  }

  /** What a new process on the host of this name has of the world. */
  process(name: string, disk: FaultyDisk): TestProcess {
    this.#starts += 1;
    const gate = new ProcessEventQueue(this.scheduler);
    const host = this.networks.host(name, gate);
    const clock = new SimulatedClock(this.scheduler, gate);
    const random = this.#random.stream(`process ${this.#starts}`);
    const platform: Platform = {
      runtime: "simulation",
      clock,
      compression: simulatedCompression,
      disk,
      files: disk,
      httpServer: noHttpServer,
      network: host,
      pbkdf2: simulatedPbkdf2,
      random,
      tls: noTls,
    };
    return { name, gate, host, clock, disk, platform };
  }

  /** Starts a process on the host of this name. `begins`: it hears the others as soon as it is in a cluster. */
  start(
    name: string,
    list: string,
    { disk = new FaultyDisk(), begins = true, stopAsked = new Promise<void>(() => {}) } = {},
  ): TestNode {
    const lines: string[] = [];
    const process: TestNode = { ...this.process(name, disk), lines, heard: new Heard(), node: null, failure: null };
    const settings = settingsWith({ data: "/data", host: name, cluster: addressesOf(list) });
    const log = (_level: string, line: string): void => void lines.push(line);
    joinCluster(process.platform, settings, { log, stopAsked }).then((node) => {
      if (begins) node.begin(process.heard);
      process.node = node;
    }, (thrown: Error) => process.failure = thrown);
    return process;
  }

  /** The process ends, or the machine loses its power: the disk as the next start finds it. */
  crash({ host, clock, disk }: TestProcess, mode: CrashMode = "kill"): FaultyDisk {
    host.halt(mode === "kill" ? 0 : 60_000_000);
    clock.halt();
    // What still runs of it changes nothing any more.
    disk.before = () => new Promise(() => {});
    return disk.crash(mode, this.#crashes);
  }

  /** Lets time pass until it is so. */
  async until(isSo: () => boolean, what = "what was waited for"): Promise<void> {
    const endUs = this.scheduler.nowUs + 120_000_000;
    await immediateMacrotask();
    await this.scheduler.run(immediateMacrotask, () => isSo() || this.scheduler.nowUs > endUs);
    assert.ok(isSo(), `After two minutes there is not ${what}`);
  }

  async pass(durationMs: number): Promise<void> {
    let isOver = false;
    this.scheduler.after(durationMs * 1_000, "pass", () => isOver = true);
    await this.until(() => isOver);
  }

  /** Starts all of the list on new disks, and waits for their cluster. */
  async form(list: string): Promise<(TestNode & { readonly node: FormedNode })[]> {
    const nodes = addressesOf(list).map(({ host }) => this.start(host, list));
    await this.until(() => nodes.every((each) => each.node !== null), "a cluster");
    const formed = nodes as (TestNode & { readonly node: FormedNode })[];
    await this.until(() => formed.every(({ heard }) => heard.connected.length === nodes.length - 1), "all connections");
    return formed;
  }
}
