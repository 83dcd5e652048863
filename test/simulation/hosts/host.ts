/** One machine of several: its disk outlives its processes, which start, stop, die and lose their power. */
import { type SimulatedProcess, startProcess } from "../../../adapters/simulation/platform.ts";
import { afterPowerLoss, pendingSequences, type PowerLoss } from "../../../adapters/simulation/power_loss.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import type { HostsRun } from "./hosts_run.ts";

export const DATA_PATH = "/data";
/** A host without power says nothing: its peers find out by themselves. */
const SILENCE_US = 3_000_000;
const RESTART_MS = 500;

/** `Running`: what a process has when its start is over. */
export abstract class Host<Running> {
  readonly name: string;
  process: SimulatedProcess | null = null;
  /** Null while the process starts, and while there is none. */
  running: Running | null = null;
  volume = new Volume();
  /** Starts so far. */
  life = 0;
  /** Since the last start the disk has failed in a way that a log may answer with "no writes until a restart". */
  needsRestart = false;
  /** How wrong the host's wall clock is. */
  wallOffsetMs = 0;
  /** Called after each change of the disk, before the process hears of it. */
  onEffect: (() => void) | null = null;
  readonly pace: ScheduledLatency;
  readonly #world: HostsRun;

  constructor(world: HostsRun, name: string) {
    this.#world = world;
    this.name = name;
    this.pace = new ScheduledLatency(
      world.scheduler,
      world.random.stream(`disk ${name}`),
      world.configuration.diskTiming,
    );
  }

  /** Whether it leads something that clients use. */
  abstract get isLeading(): boolean;

  protected abstract open(process: SimulatedProcess): Promise<Running>;

  protected abstract close(running: Running): Promise<void>;

  /** Begins a start, unless there is a process; `running` says when it is over. */
  start(): void {
    if (this.process !== null) return;
    const world = this.#world;
    this.life += 1;
    this.needsRestart = this.#isFull;
    const process = startProcess({
      scheduler: world.scheduler,
      networks: world.networks,
      hostName: this.name,
      volume: this.volume,
      latency: this.pace,
      random: world.random.stream(`${this.name} ${this.life}`),
      pieceBytesMax: Infinity,
      onEffect: () => this.onEffect?.(),
    });
    this.process = process;
    process.clock.wallOffsetMs = this.wallOffsetMs;
    process.disk.faults.onTriggered = () => {
      this.needsRestart = true;
      world.probes.sometimes("a failed sync was met");
    };
    void world.guard(() => this.#boot(process));
  }

  /** The process is gone between two effects; what it wrote is in the page cache. */
  kill(): void {
    this.#end(this.#world.networks.delayUs());
  }

  /** The host loses its power, with what no sync has covered. */
  losePower(loss: PowerLoss): void {
    this.#end(SILENCE_US);
    this.#world.probes.sometimes("a power loss took pending changes", pendingSequences(this.volume).length > 0);
    this.volume = afterPowerLoss(this.volume, loss);
  }

  /** A stop as SIGTERM asks for. Resolves when the process has ended, in whatever way. */
  async stop(): Promise<void> {
    const { process, running } = this;
    if (process === null || running === null) return;
    // A log that takes no more writes says so once more.
    const closing = this.close(running).catch((thrown: unknown) => {
      if (!this.needsRestart && !this.#isFull) throw thrown;
    });
    await Promise.race([closing, process.disk.halted]);
    if (this.process === process) this.kill();
  }

  moveClock(byMs: number): void {
    this.wallOffsetMs += byMs;
    if (this.process !== null) this.process.clock.wallOffsetMs = this.wallOffsetMs;
  }

  /** Leaves `freeBytes` on the disk, or room again. */
  setFree(freeBytes: number): void {
    const { volume } = this;
    volume.capacityBytes = freeBytes === Infinity ? 2 ** 40 : volume.capacityBytes - volume.freeBytes + freeBytes;
    // I46: a process that runs goes on by itself when there is room again.
    if (this.#isFull && this.running === null) this.needsRestart = true;
  }

  /** A start on a full disk may leave partitions offline until the next one. */
  get #isFull(): boolean {
    return this.volume.capacityBytes < 2 ** 40;
  }

  #end(noticeUs: number): void {
    this.running = null;
    this.process?.halt(noticeUs);
    this.process = null;
  }

  async #boot(process: SimulatedProcess): Promise<void> {
    try {
      const running = await this.open(process);
      if (this.process === process) this.running = running;
    } catch (thrown) {
      if (process.disk.isHalted) return;
      // A start may fail because the disk does; then the host starts it again.
      if (!this.needsRestart || !(thrown instanceof Error) || ["AssertionError", "Violation"].includes(thrown.name)) {
        throw thrown;
      }
      this.kill();
      await this.#world.sleep(RESTART_MS);
      this.start();
    }
  }
}
