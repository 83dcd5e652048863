/** One host in a multi-host simulation. Its disk persists while its process starts, stops, crashes and loses power. */
import { type SimulatedProcess, startProcess } from "../../../adapters/simulation/platform.ts";
import { afterPowerLoss, pendingSequences, type PowerLoss } from "../../../adapters/simulation/power_loss.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import type { HostsRun } from "./hosts_run.ts";

export const DATA_PATH = "/data";
/** A host that loses power does not close its connections, so its peers notice only after this delay. */
const SILENCE_US = 3_000_000;
const RESTART_MS = 500;

/** `Running` is the state of a process that has completed startup. */
export abstract class Host<Running> {
  readonly name: string;
  process: SimulatedProcess | null = null;
  /** Null during startup and while no process exists. */
  running: Running | null = null;
  volume = new Volume();
  /** The number of startups so far. */
  bootCount = 0;
  /** Whether a disk error since the last startup allows a log to reject writes until the next restart. */
  needsRestart = false;
  /** The skew of the host's wall clock. */
  wallOffsetMs = 0;
  /** Called after each change to the disk, before the process sees the operation complete. */
  onEffect: (() => void) | null = null;
  readonly latency: ScheduledLatency;
  readonly #world: HostsRun;

  constructor(world: HostsRun, name: string) {
    this.#world = world;
    this.name = name;
    this.latency = new ScheduledLatency(
      world.scheduler,
      world.random.stream(`disk ${name}`),
      world.configuration.diskTiming,
    );
  }

  /** Whether the host leads a partition that clients use. */
  abstract get isLeading(): boolean;

  protected abstract open(process: SimulatedProcess): Promise<Running>;

  protected abstract close(running: Running): Promise<void>;

  /** Starts a process unless one exists. `running` is set when startup completes. */
  start(): void {
    if (this.process !== null) return;
    const world = this.#world;
    this.bootCount += 1;
    this.needsRestart = this.#isFull;
    const process = startProcess({
      scheduler: world.scheduler,
      networks: world.networks,
      hostName: this.name,
      volume: this.volume,
      latency: this.latency,
      random: world.random.stream(`${this.name} ${this.bootCount}`),
      pieceBytesMax: Infinity,
      onEffect: () => this.onEffect?.(),
    });
    this.process = process;
    process.clock.wallOffsetMs = this.wallOffsetMs;
    process.disk.faults.onTriggered = () => {
      this.needsRestart = true;
      world.probes.sometimes("a sync failed");
    };
    void world.guard(() => this.#boot(process));
  }

  /** Kills the process between two disk operations. Its writes survive in the page cache. */
  kill(): void {
    this.#halt(this.#world.networks.delayUs());
  }

  /** Simulates a power loss, which may discard any unsynced data. */
  losePower(loss: PowerLoss): void {
    this.#halt(SILENCE_US);
    this.#world.probes.sometimes(
      "a power loss occurred with pending disk changes",
      pendingSequences(this.volume).length > 0,
    );
    this.volume = afterPowerLoss(this.volume, loss);
  }

  /** Shuts down gracefully, as on SIGTERM. Resolves when the process has exited, cleanly or not. */
  async stop(): Promise<void> {
    const { process, running } = this;
    if (process === null || running === null) return;
    // A failed log reports its error again when it is closed.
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

  /** Limits the free disk space to `freeBytes`. `Infinity` removes the limit. */
  setFreeSpace(freeBytes: number): void {
    const { volume } = this;
    volume.capacityBytes = freeBytes === Infinity ? 2 ** 40 : volume.capacityBytes - volume.freeBytes + freeBytes;
    // A running process must recover from a full disk by itself (I46). Only a process that starts on a full disk may
    // need a restart.
    if (this.#isFull && this.running === null) this.needsRestart = true;
  }

  /** A startup on a full disk may leave partitions offline until the next restart. */
  get #isFull(): boolean {
    return this.volume.capacityBytes < 2 ** 40;
  }

  #halt(noticeUs: number): void {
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
      // A disk fault may make startup fail. In that case, retry as a process supervisor would.
      if (!this.needsRestart || !(thrown instanceof Error) || ["AssertionError", "Violation"].includes(thrown.name)) {
        throw thrown;
      }
      this.kill();
      await this.#world.sleep(RESTART_MS);
      this.start();
    }
  }
}
