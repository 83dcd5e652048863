import { PlatformError, SentinelError } from "../../base/errors.ts";
import type { TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Platform } from "../../platform/platform.ts";
import { corruption } from "../../storage/corruption.ts";
import {
  type CorruptRange,
  loadScrubCheckpoint,
  type Scrubbing,
  type ScrubCheckpoint,
  type ScrubThrottle,
  type ScrubUnit,
  storeScrubCheckpoint,
} from "../../storage/scrub.ts";
import type { BrokerCounters } from "../types.ts";
import type { MaintenanceTask } from "./maintenance.ts";

/**
 * The scrub: reads everything cold again, in passes, at a budget of bytes a second, and tells of damage before anybody asks
 * for the data. A partition goes on serving its sound records. A read of damaged ones fails.
 *
 * A pass begins a week after the last one did, and goes through partitions and trees by name and their files by path. How
 * far it is lies in a file, so that the next start goes on there. Between two passes nothing is read or written.
 *
 * - What: sealed segments (checksums, offsets, epochs, compaction's summary, both indexes against the batches), and of
 *   the node's tree every byte of the live tables and the manifest. No byte is skipped because it was checked
 *   before. The active segment and the tree's logs are young, and a start reads them.
 * - How fast: 8 MiB/s by default, a terabyte in a day and a half, in slices of 256 KiB that are each paid for before
 *   the next; 0 is off. A pass begins a week after the last one began, as ZFS's guides advise for plain disks; between
 *   two passes nothing is read or written, so that an idle broker is idle. TigerBeetle's scrubber spreads its reads
 *   over the whole period instead: gentler, but then damage is on average found half a period later.
 * - In which order: partitions and trees by name, files by path. The place lies in `scrub-checkpoint`, a minute old at
 *   most, so that a broker which is restarted each day gets everywhere. It is a hint: losing it costs a pass from the
 *   beginning.
 * - Each corrupt range is reported once, in the log, the topic's description (`damaged`) and the metrics. The
 *   partition stays online if this is its only replica; otherwise the replica is rebuilt from the leader. A corrupt
 *   index is rebuilt immediately.
 * - A file is opened while the list of segments is locked, and read through a descriptor of its own; what was
 *   deleted, compacted or cut meanwhile is asked again before anything is called damage. A table's version is pinned.
 * - It reads through the page cache. A page that is still there hides the device below it; cold ones mostly are not.
 */

/** Something that has cold files. */
export interface ScrubSource {
  /** `topic-partition`, or a tree's directory. */
  readonly name: string;
  readonly scrubbing: Scrubbing;
  /** Notified of corruption that cannot be repaired locally. */
  readonly onCorruption?: (error: SentinelError) => void;
}

export interface ScrubberOptions {
  readonly sources: () => readonly ScrubSource[];
  readonly counters: BrokerCounters;
  readonly dataPath: string;
  readonly bytesPerSecond: number;
  readonly periodMs: number;
  readonly checkMs: number;
  /** Told once of each place. */
  readonly onDamage: (error: SentinelError) => void;
}

export class Scrubber implements MaintenanceTask {
  readonly #options: ScrubberOptions;
  readonly #platform: Pick<Platform, "clock" | "disk">;
  readonly #budget: ScrubBudget;
  /** Places that were told, the oldest first. */
  readonly #told = new Set<string>();
  #checkpoint: ScrubCheckpoint | null = null;
  #isLoaded = false;
  #storedMs = 0;
  #cancel: Cancel | null = null;
  #round: Promise<void> = Promise.resolve();
  #isStopping = false;

  constructor(platform: Pick<Platform, "clock" | "disk">, options: ScrubberOptions) {
    this.#platform = platform;
    this.#options = options;
    const { counters, bytesPerSecond } = options;
    this.#budget = new ScrubBudget(platform.clock, bytesPerSecond, (bytes) => {
      counters.scrubReadBytes += bytes;
      counters.scrubRemainingBytes = Math.max(0, counters.scrubRemainingBytes - bytes);
    });
  }

  start(): void {
    if (this.#isStopping) return;
    this.#cancel = this.#platform.clock.after(this.#options.checkMs, () => {
      this.#round = this.#run().then(() => this.start());
    });
  }

  stop(): void {
    this.#isStopping = true;
    this.#cancel?.();
    this.#budget.stop();
  }

  get ended(): Promise<void> {
    return this.#round;
  }

  /** One pass, or the rest of one, if it is due. */
  async #run(): Promise<void> {
    const begun = await this.#begun();
    this.#noteGauges();
    if (begun === null || this.#isStopping) return;
    try {
      await this.#pass(begun);
    } catch (thrown) {
      if (!this.#isStopping) throw thrown;
    }
    await this.#store();
  }

  /** The pass that is to go on, or begin; null: none is due. */
  async #begun(): Promise<ScrubCheckpoint | null> {
    const { clock, disk } = this.#platform;
    if (!this.#isLoaded) {
      this.#checkpoint = await unlessDiskFails(() => loadScrubCheckpoint(disk, this.#options.dataPath));
    }
    this.#isLoaded = true;
    const nowMs = clock.nowMs();
    const last = this.#checkpoint;
    // A clock that was set back makes the last pass one of the future: then nothing is known of it.
    if (last !== null && last.startedMs <= nowMs) {
      if (!last.isFinished) return last;
      if (nowMs - last.startedMs < this.#options.periodMs) return null;
    }
    const coveredMs = last === null ? nowMs : Math.min(last.coveredMs, nowMs);
    return this.#checkpoint = { startedMs: nowMs, coveredMs, isFinished: false, source: "", file: "" };
  }

  async #pass({ startedMs, source: lastSource, file: lastFile }: ScrubCheckpoint): Promise<void> {
    const sources = this.#sources().filter(({ name }) => name >= lastSource);
    const { counters } = this.#options;
    counters.scrubRemainingBytes = sources.reduce((sum, { scrubbing }) => sum + scrubbing.coldBytes, 0);
    for (const { name, scrubbing, onCorruption } of sources) {
      for (const unit of scrubbing.units()) {
        const file = fileNameOf(unit);
        if (name === lastSource && file <= lastFile) continue;
        await this.#scrub(unit, onCorruption);
        this.#checkpoint = { ...this.#checkpoint!, source: name, file };
        if (this.#platform.clock.monotonicMs() - this.#storedMs >= this.#options.checkMs) await this.#store();
      }
    }
    counters.scrubPasses += 1;
    counters.scrubRemainingBytes = 0;
    this.#checkpoint = { startedMs, coveredMs: startedMs, isFinished: true, source: "", file: "" };
    this.#noteGauges();
  }

  async #scrub(unit: ScrubUnit, onCorruption: ScrubSource["onCorruption"]): Promise<void> {
    const found = await unit.scrub(this.#budget);
    for (const damage of found ?? []) this.#tell(damage);
    if (found !== null && found.length > 0) this.#noteGauges();
    // The other findings are about index files.
    const first = found?.find(({ path }) => path === unit.path);
    if (first !== undefined) onCorruption?.(corruption(first.path, first.position, first.detail));
  }

  #tell({ path, position, detail, isRepaired }: CorruptRange): void {
    const place = `${path}@${position}`;
    if (this.#told.has(place)) return;
    // New damage at a repaired place is reported again.
    if (!isRepaired) this.#told.add(place);
    for (const oldest of this.#told) {
      if (this.#told.size <= LIMITS.scrubReportsMax) break;
      this.#told.delete(oldest);
    }
    const { counters, onDamage } = this.#options;
    counters.scrubDamage += 1;
    const text = `The scrub found rot. Corrupt file ${path} at position ${position}: ${detail}`;
    const facts = { file: path, position };
    onDamage(new SentinelError("storage_error", isRepaired ? `${text}; it was made anew` : text, { facts }));
  }

  #noteGauges(): void {
    const { counters, periodMs } = this.#options;
    counters.scrubDamagedPlaces = this.#sources().reduce((sum, { scrubbing }) => sum + scrubbing.corruption.length, 0);
    const coveredMs: TimestampMs = this.#checkpoint?.coveredMs ?? this.#platform.clock.nowMs();
    counters.scrubLagMs = Math.max(0, this.#platform.clock.nowMs() - coveredMs - periodMs);
  }

  #sources(): ScrubSource[] {
    return [...this.#options.sources()].sort((left, right) =>
      left.name < right.name ? -1 : left.name > right.name ? 1 : 0
    );
  }

  /** A disk that does not take it loses the place, and nothing else. */
  async #store(): Promise<void> {
    const checkpoint = this.#checkpoint;
    if (checkpoint === null) return;
    this.#storedMs = this.#platform.clock.monotonicMs();
    await unlessDiskFails(() => storeScrubCheckpoint(this.#platform.disk, this.#options.dataPath, checkpoint));
  }
}

function fileNameOf({ path }: ScrubUnit): string {
  return path.slice(path.lastIndexOf("/") + 1);
}

async function unlessDiskFails<Result>(work: () => Promise<Result>): Promise<Result | null> {
  try {
    return await work();
  } catch (thrown) {
    if (thrown instanceof PlatformError) return null;
    throw thrown;
  }
}

/**
 * Bytes a second: each read is paid for before the next one begins. One reader at a time. Every `take` gives the event
 * loop away, also where there is enough.
 */
export class ScrubBudget implements ScrubThrottle {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  readonly #onTaken: (bytes: number) => void;
  /** When everything that was taken is paid (monotonic). */
  #paidMs = 0;
  #wake: (() => void) | null = null;
  #isStopped = false;

  constructor(clock: Clock, bytesPerSecond: number, onTaken: (bytes: number) => void) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#onTaken = onTaken;
  }

  async acquire(bytes: number): Promise<void> {
    this.#mustGoOn();
    const nowMs = this.#clock.monotonicMs();
    const startMs = Math.max(nowMs, this.#paidMs);
    await this.#wait(startMs - nowMs);
    this.#mustGoOn();
    this.#paidMs = startMs + bytes / this.#bytesPerSecond * 1_000;
    this.#onTaken(bytes);
  }

  /** Ends the wait that is under way, and all that follow, with `shutting_down`. */
  stop(): void {
    this.#isStopped = true;
    this.#wake?.();
  }

  #wait(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel: Cancel = this.#clock.after(delayMs, resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
    });
  }

  #mustGoOn(): void {
    if (this.#isStopped) throw new SentinelError("shutting_down", "The scrub was stopped");
  }
}
