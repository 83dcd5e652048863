/** Drives one LSM store in a crash scenario and records the outcome of each write in a ledger. */
import { afterPowerLoss, type PowerLoss } from "../../../adapters/simulation/power_loss.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { Scheduler } from "../../../adapters/simulation/scheduler.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import type { LsmOptions } from "../../../src/storage/lsm/options.ts";
import { WriteBatch } from "../../../src/storage/write_batch.ts";
import { CrashPointRecorder } from "../crash_point.ts";
import { type CrashProcess, startCrashProcess } from "../crash_process.ts";

export const LSM_PATH = "/data/tree";
const IDENTITY = Uint8Array.from({ length: 16 }, (_, index) => 3 * index);
const TIMING = { cachedUs: 20, syncUs: 400, stallOneIn: 40, stallUs: 3_000 };
const SETTINGS: Partial<LsmOptions> = {
  memtableBytes: 4_096,
  tableBytes: 4_096,
  levelBytesBase: 8_192,
  levelMultiplier: 2,
  level0Trigger: 2,
  // No cache, so that reads come from the files.
  blockCacheBytes: 0,
};

/** The changes of one write: a value for each key, or null to delete it. */
export type Changes = Readonly<Record<string, string | null>>;
export type Pairs = Readonly<Record<string, string>>;

export type LsmEvent =
  | { readonly kind: "requested"; readonly number: number; readonly changes: Changes }
  /** The writes with these numbers were acknowledged as durable. */
  | { readonly kind: "durable"; readonly numbers: readonly number[] }
  | { readonly kind: "rejected"; readonly number: number };

/** Opens the store after creating its parent directory, as the broker does at each startup. */
export async function openLsmStore(platform: Platform, settings: Partial<LsmOptions>): Promise<LsmStore> {
  const { disk, clock } = platform;
  await disk.createDirectory("/data");
  await disk.syncDirectory("/");
  return await LsmStore.open({ disk, clock, directory: LSM_PATH, identity: IDENTITY }, { ...SETTINGS, ...settings });
}

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

export class LsmScript {
  readonly ledger: LsmEvent[] = [];
  readonly scheduler = new Scheduler();
  readonly recorder = new CrashPointRecorder(this.ledger);
  readonly random: SimulatedRandom;
  readonly settings: Partial<LsmOptions>;
  volume = new Volume();
  store!: LsmStore;
  #process: CrashProcess | null = null;
  #starts = 0;
  #request = 0;

  constructor(seed: number, settings: Partial<LsmOptions>) {
    this.random = new SimulatedRandom(seed);
    this.settings = settings;
  }

  get process(): CrashProcess {
    return this.#process!;
  }

  /** Starts a new process on the disk that the previous one left. */
  async start(): Promise<void> {
    this.#starts += 1;
    const { volume, scheduler } = this;
    this.#process = startCrashProcess(volume, {
      scheduler,
      random: this.random.stream(`process ${this.#starts}`),
      latency: new ScheduledLatency(scheduler, this.random.stream(`disk ${this.#starts}`), TIMING),
      onEffect: (effect) => this.recorder.record(effect, volume),
    });
    this.store = await openLsmStore(this.#process.platform, this.settings);
  }

  beginCrashes(): void {
    this.recorder.isOn = true;
  }

  kill(): void {
    this.process.halt();
    this.recorder.endPoint();
  }

  losePower(loss: PowerLoss): void {
    this.kill();
    this.volume = afterPowerLoss(this.volume, loss);
  }

  async pass(delayMs: number): Promise<void> {
    await new Promise<void>((resolve) => void this.scheduler.after(delayMs * 1_000, "pass", resolve));
  }

  /** Performs one write. In mode `always`, success means that it is durable. A rejection is recorded, not thrown. */
  async write(changes: Changes): Promise<void> {
    const number = this.#request++;
    this.ledger.push({ kind: "requested", number, changes });
    const batch = new WriteBatch();
    for (const [key, value] of Object.entries(changes)) {
      if (value === null) batch.delete(encode(key));
      else batch.put(encode(key), encode(value));
    }
    try {
      await this.store.write(batch);
      if (this.settings.syncMode === "always") this.ledger.push({ kind: "durable", numbers: [number] });
    } catch {
      this.ledger.push({ kind: "rejected", number });
    }
  }

  put(key: string, valueBytes = 150): Promise<void> {
    return this.write({ [key]: `${key} ${this.#request} `.padEnd(valueBytes, "v") });
  }

  /** Makes all earlier writes durable. */
  async sync(): Promise<void> {
    const numbers = Array.from({ length: this.#request }, (_, number) => number);
    await this.store.sync();
    this.ledger.push({ kind: "durable", numbers });
  }

  async close(): Promise<void> {
    const numbers = Array.from({ length: this.#request }, (_, number) => number);
    await this.store.close();
    this.ledger.push({ kind: "durable", numbers });
    this.recorder.endPoint();
  }
}
