/**
 * The base class of scenario scripts: a simulated disk, clock and RNG, and the ledger of client requests and responses.
 */
import { afterPowerLoss, type PowerLoss } from "../../adapters/simulation/power_loss.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { ScheduledLatency } from "../../adapters/simulation/disk_latency.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { Volume } from "../../adapters/simulation/volume.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { CrashPointRecorder } from "./crash_point.ts";
import { type CrashProcess, startCrashProcess } from "./crash_process.ts";
import type { LedgerEvent } from "./ledger.ts";
import type { Observed } from "./observed.ts";

export type Ledger = LedgerEvent[];

/** Syncs are much slower than writes, so that several writes share one sync, as on a real disk. */
const TIMING = { cachedUs: 20, syncUs: 400, stallOneIn: 40, stallUs: 3_000 };
/** The base of record timestamps, which are deliberately out of order. */
const RECORD_TIME_MS = 1_767_225_600_000;

export class Script {
  readonly ledger: Ledger = [];
  readonly random: SimulatedRandom;
  readonly scheduler = new Scheduler();
  readonly recorder: CrashPointRecorder;
  volume = new Volume();
  #process: CrashProcess | null = null;
  #starts = 0;
  #recordNumber = 0;

  constructor(seed: number) {
    this.random = new SimulatedRandom(seed);
    this.recorder = new CrashPointRecorder(this.ledger);
  }

  /** The running process. */
  get process(): CrashProcess {
    if (this.#process === null) throw new Error("No process is running");
    return this.#process;
  }

  startProcess(): CrashProcess {
    this.#starts += 1;
    const { volume, scheduler } = this;
    this.#process = startCrashProcess(volume, {
      scheduler,
      random: this.random.stream(`process ${this.#starts}`),
      latency: new ScheduledLatency(scheduler, this.random.stream(`disk ${this.#starts}`), TIMING),
      onEffect: (effect) => this.recorder.record(effect, volume),
    });
    return this.#process;
  }

  /** Kills the process. The page cache survives. */
  kill(): void {
    this.process.halt();
    this.recorder.endPoint();
  }

  /** Kills the process and drops the page cache. */
  losePower(loss: PowerLoss): void {
    this.kill();
    this.volume = afterPowerLoss(this.volume, loss);
  }

  /** From now on every effect is a crash point. */
  beginCrashes(): void {
    this.recorder.isOn = true;
  }

  /** Waits for `delayMs` of virtual time. */
  async pass(delayMs: number): Promise<void> {
    await new Promise<void>((resolve) => void this.scheduler.after(delayMs * 1_000, "pass", resolve));
  }

  /** Adds an observed state to the ledger, because what a client has seen must survive every later crash. */
  recordObserved(observed: Observed, incarnationOf: (topic: string) => number): void {
    for (const { name, partitions } of observed.topics) {
      for (const { partition, start, records } of partitions) {
        const place = { incarnation: incarnationOf(name), partition };
        this.ledger.push({ kind: "read", place, first: start, digests: records.map(({ digest }) => digest) });
        this.ledger.push({ kind: "start reported", place, offset: start });
      }
    }
  }

  /** Builds records whose keys, values and headers are unique in the scenario. */
  records(connection: string, count: number, valueBytes: number): RecordInput[] {
    return Array.from({ length: count }, (): RecordInput => {
      const number = ++this.#recordNumber;
      const value = `${connection}-${number}-`.padEnd(valueBytes, String(number));
      const isPlain = number % 3 === 0;
      return {
        key: isPlain ? null : encode(`key ${number}`),
        value: encode(value),
        headers: isPlain ? [] : [{ key: "number", value: encode(String(number)) }, { key: "none", value: null }],
        timestamp: RECORD_TIME_MS + number * 10 - this.random.below(50),
      };
    });
  }
}

function encode(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
