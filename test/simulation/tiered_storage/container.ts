/** One process of a single broker with a bucket, from its startup to its exit. It may get the disk of an earlier one. */
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { NOT_SERVED, SimulatedObjectStore, type SimulatedStore } from "../../../adapters/simulation/object_store.ts";
import { type SimulatedProcess, startProcess } from "../../../adapters/simulation/platform.ts";
import type { Volume } from "../../../adapters/simulation/volume.ts";
import { asSentinelError } from "../../../src/base/errors.ts";
import type { Settings } from "../../../src/base/settings.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { TieredStorage } from "../../../src/tiered_storage/tiered_storage.ts";
import type { ResumeWorld } from "./resume_world.ts";

export const SECRET_KEYS = [new Uint8Array(32).fill(7)];

const PROBE_OF_LOG_LINE = {
  "Resumed cluster": "a broker resumed on an empty disk",
  "Handing": "a broker handed over",
  "is stale": "a stale disk was rejected",
  "was not cleanly closed. ": "a bucket was not cleanly closed",
  "After a takeover": "a broker was displaced",
  "Restored 4 topics": "a bucket was restored",
  "was not cleanly closed within": "a shutdown timed out",
};

export class Container {
  readonly name: string;
  readonly volume: Volume;
  readonly process: SimulatedProcess;
  /** Set while it accepts clients. */
  broker: Broker | null = null;
  /** Whether its contents have been compared with the ledger. Clients write only after that. */
  isChecked = false;
  hasExited = false;
  /** Why the startup or the shutdown failed. */
  error: string | null = null;
  isUnreachable = false;
  readonly #world: ResumeWorld;
  readonly #tier: TieredStorage;
  readonly #settings: Settings;
  readonly #exit = Promise.withResolvers<null>();
  #isStopping = false;

  constructor(world: ResumeWorld, name: string, volume: Volume, settings: Settings) {
    const { scheduler, networks, random, store } = world;
    this.#world = world;
    this.name = name;
    this.volume = volume;
    this.#settings = settings;
    const latency = new ScheduledLatency(scheduler, random.stream(`disk ${name}`), world.diskTiming);
    const parts = { scheduler, networks, hostName: name, volume, latency, pieceBytesMax: Infinity, onEffect: () => {} };
    const { platform } = this.process = startProcess({ ...parts, random: random.stream(name) });
    const view: SimulatedStore = Object.create(store);
    view.outcomeOf = (operation, key) => this.isUnreachable ? NOT_SERVED : store.outcomeOf(operation, key);
    const bucket = new SimulatedObjectStore(view, platform.clock);
    const log = (level: string, line: string): void => {
      if (level === "error" || line.includes("outdated copy")) world.violate("I48", `${name} logged: ${line}`);
      this.#observe(line);
    };
    const onRelinquished = (reason: string): void => {
      this.#observe(reason);
      this.terminate();
    };
    this.#tier = new TieredStorage(platform, bucket, settings, log, { keys: SECRET_KEYS, onRelinquished });
    void world.guard(() => this.#start());
  }

  /** Resolves with null if the process exits or the call fails in a way that a client can expect. */
  call<Result>(request: (broker: Broker) => Promise<Result>): Promise<Result | null> {
    if (this.broker === null || this.process.events.isStopped) return Promise.resolve(null);
    const result = request(this.broker).catch((thrown: unknown) => {
      if (asSentinelError(thrown).code === "internal") throw thrown;
      return null;
    });
    return Promise.race([result, this.#exit.promise]);
  }

  /** SIGTERM. */
  terminate(): void {
    if (this.#isStopping || this.hasExited) return;
    this.#isStopping = true;
    this.#tier.interrupt();
    if (this.broker !== null) void this.#world.guard(() => this.#shutDown(this.broker!));
  }

  kill(): void {
    if (this.hasExited) return;
    this.broker = null;
    this.hasExited = true;
    this.process.halt(0);
    this.#exit.resolve(null);
  }

  async #start(): Promise<void> {
    const tier = this.#tier;
    try {
      await tier.acquire();
      const { broker, report } = await Broker.open(this.process.platform, this.#settings, { tier });
      if (report.offline.length > 0) this.#world.violate("I80", `${this.name}: ${report.offline[0]!.message}`);
      await tier.start(broker);
      if (this.#isStopping) return await this.#shutDown(broker);
      this.broker = broker;
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  async #shutDown(broker: Broker): Promise<void> {
    this.broker = null;
    broker.endWaits();
    await this.#tier.shutDown(this.#settings.shutdownTimeoutMs).catch((thrown: unknown) => this.#fail(thrown));
    this.kill();
  }

  #fail(thrown: unknown): void {
    if (this.hasExited) return;
    const { code, message } = asSentinelError(thrown);
    if (code === "internal") throw thrown;
    this.#observe(this.error = message);
    this.kill();
  }

  #observe(line: string): void {
    if (line.includes("Cannot read the disk image")) this.#world.violate("I84", `${this.name}: ${line}`);
    for (const [text, probe] of Object.entries(PROBE_OF_LOG_LINE)) {
      this.#world.probes.sometimes(probe, line.includes(text));
    }
  }
}

export const CONTAINER_PROBES = Object.values(PROBE_OF_LOG_LINE);
