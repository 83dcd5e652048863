/** Runs nodes on a simulated network in virtual time, each with a disk that can lose power. */
import assert from "node:assert/strict";
import { aesGcm } from "../../../adapters/node/cipher.ts";
import { SimulatedClock } from "../../../adapters/simulation/clock.ts";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { type SimulatedHost, SimulatedNetworks } from "../../../adapters/simulation/network.ts";
import { noHttpServer, noTls } from "../../../adapters/simulation/platform.ts";
import { simulatedCompression } from "../../../adapters/simulation/compression.ts";
import { nodeSha256 } from "../../../adapters/node/sha256.ts";
import { simulatedJwt } from "../../../adapters/simulation/jwt.ts";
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
import { RecordingPeer } from "./recording_peer.ts";
import { simulatedRegex } from "../../../adapters/simulation/regex.ts";

export const addressesOf = (list: string): Address[] => list.split(",").map((each) => parseAddress(each)!);

export interface TestProcess {
  readonly name: string;
  /** Can pause the process's timers and connections, like SIGSTOP. */
  readonly gate: ProcessEventQueue;
  readonly host: SimulatedHost;
  readonly clock: SimulatedClock;
  readonly disk: FaultyDisk;
  readonly platform: Platform;
}

/** One process lifetime of a node. */
export interface TestNode extends TestProcess {
  readonly lines: string[];
  readonly heard: RecordingPeer;
  /** `node` is set when `joinCluster` succeeds, and `failure` when it throws. */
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

  /** Creates the platform of a new process on the named host. */
  process(name: string, disk: FaultyDisk): TestProcess {
    this.#starts += 1;
    const gate = new ProcessEventQueue(this.scheduler);
    const host = this.networks.host(name, gate);
    const clock = new SimulatedClock(this.scheduler, gate);
    const random = this.#random.stream(`process ${this.#starts}`);
    const platform: Platform = {
      runtime: "simulation",
      cipher: aesGcm,
      clock,
      compression: simulatedCompression,
      disk,
      files: disk,
      httpServer: noHttpServer,
      jwt: simulatedJwt(random),
      network: host,
      pbkdf2: simulatedPbkdf2,
      sha256: nodeSha256,
      random,
      regex: simulatedRegex,
      tls: noTls,
    };
    return { name, gate, host, clock, disk, platform };
  }

  /** Starts a node on the named host. With `begins`, it handles peer events as soon as it is in a cluster. */
  start(
    name: string,
    list: string,
    { disk = new FaultyDisk(), begins = true, shutdownRequested = new Promise<void>(() => {}) } = {},
  ): TestNode {
    const lines: string[] = [];
    const process: TestNode = {
      ...this.process(name, disk),
      lines,
      heard: new RecordingPeer(),
      node: null,
      failure: null,
    };
    const settings = settingsWith({ data: "/data", host: name, cluster: addressesOf(list) });
    const log = (_level: string, line: string): void => void lines.push(line);
    joinCluster(process.platform, settings, { log, shutdownRequested, onDuplicate: log.bind(null, "error") }).then(
      (node) => {
        if (begins) node.begin(process.heard);
        process.node = node;
      },
      (thrown: Error) => process.failure = thrown,
    );
    return process;
  }

  /** Simulates a kill or a power loss, and returns the disk as the next start finds it. */
  crash({ host, clock, disk }: TestProcess, mode: CrashMode = "kill"): FaultyDisk {
    host.halt(mode === "kill" ? 0 : 60_000_000);
    clock.halt();
    // Block any disk operation that the crashed process still attempts.
    disk.before = () => new Promise(() => {});
    return disk.crash(mode, this.#crashes);
  }

  /** Advances virtual time until the condition holds, for at most two minutes. */
  async until(condition: () => boolean, what = "the condition"): Promise<void> {
    const endUs = this.scheduler.nowUs + 120_000_000;
    await immediateMacrotask();
    await this.scheduler.run(immediateMacrotask, () => condition() || this.scheduler.nowUs > endUs);
    assert.ok(condition(), `Timed out after two minutes waiting for ${what}`);
  }

  async pass(durationMs: number): Promise<void> {
    let isOver = false;
    this.scheduler.after(durationMs * 1_000, "pass", () => isOver = true);
    await this.until(() => isOver);
  }

  /** Starts all listed nodes on empty disks and waits until they are connected as a cluster. */
  async form(list: string): Promise<(TestNode & { readonly node: FormedNode })[]> {
    const nodes = addressesOf(list).map(({ host }) => this.start(host, list));
    await this.until(() => nodes.every((each) => each.node !== null), "a cluster");
    const formed = nodes as (TestNode & { readonly node: FormedNode })[];
    await this.until(() => formed.every(({ heard }) => heard.connected.length === nodes.length - 1), "all connections");
    return formed;
  }
}
