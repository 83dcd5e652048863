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
 * The scrubber rereads all cold data in rate-limited passes, to detect corruption before a client requests the data. A
 * corrupt partition continues to serve its intact records; only reads of corrupt ranges fail.
 *
 * - Scope: sealed segments (checksums, offsets, epochs, the compaction summary, and both indexes against the batches),
 *   and every byte of the LSM store's live tables and manifest. Earlier verification never causes data to be skipped.
 *   The active segment and the LSM write-ahead logs are excluded, because they are recent and are read at startup.
 * - Rate: 8 MiB/s by default, or one terabyte in a day and a half, throttled in slices of 256 KiB. A rate of 0 disables
 *   the scrubber. A pass starts one week after the previous one started, as the ZFS guides recommend for consumer
 *   disks. There is no I/O between passes, so an idle broker stays idle. TigerBeetle's scrubber instead spreads its
 *   reads over the entire period, which is gentler but detects corruption half a period later on average.
 * - Order: partitions and LSM stores by name, files by path. The position is saved in `scrub-checkpoint` about once a
 *   minute, so that a broker that restarts daily still completes its passes. The checkpoint is only a hint: losing it
 *   restarts the pass.
 * - Each corrupt range is reported once, in the log, the topic's description and the metrics. The partition stays
 *   online if this is its only replica; otherwise the replica is rebuilt from the leader. A corrupt index is rebuilt
 *   immediately.
 * - Concurrency: a file is opened while the segment list is locked, and read through a separate descriptor. Before
 *   reporting corruption, the scrubber checks that the file was not deleted, compacted or truncated in the meantime. An
 *   SSTable's version is pinned.
 * - Reads use the page cache. A cached page hides corruption on the device, but cold pages are rarely cached.
 */

/** A partition or LSM store with cold files to verify. */
export interface ScrubSource {
  /** `topic-partition`, or the directory of the LSM store. */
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
  /** Called once per corrupt range. */
  readonly onCorruptionFound: (error: SentinelError) => void;
}

export class Scrubber implements MaintenanceTask {
  readonly #options: ScrubberOptions;
  readonly #platform: Pick<Platform, "clock" | "disk">;
  readonly #budget: ScrubBudget;
  /** The ranges that were already reported, oldest first. */
  readonly #reported = new Set<string>();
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

  /** Runs or resumes a pass, if one is due. */
  async #run(): Promise<void> {
    const checkpoint = await this.#nextPass();
    this.#updateGauges();
    if (checkpoint === null || this.#isStopping) return;
    try {
      await this.#pass(checkpoint);
    } catch (thrown) {
      if (!this.#isStopping) throw thrown;
    }
    await this.#saveCheckpoint();
  }

  /** Returns the checkpoint of the pass to resume or start, or null if none is due. */
  async #nextPass(): Promise<ScrubCheckpoint | null> {
    const { clock, disk } = this.#platform;
    if (!this.#isLoaded) {
      this.#checkpoint = await ignoreDiskErrors(() => loadScrubCheckpoint(disk, this.#options.dataPath));
    }
    this.#isLoaded = true;
    const nowMs = clock.nowMs();
    const last = this.#checkpoint;
    // If the clock was set back, the last pass appears to start in the future. Ignore it and start a new one.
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
        if (this.#platform.clock.monotonicMs() - this.#storedMs >= this.#options.checkMs) await this.#saveCheckpoint();
      }
    }
    counters.scrubPasses += 1;
    counters.scrubRemainingBytes = 0;
    this.#checkpoint = { startedMs, coveredMs: startedMs, isFinished: true, source: "", file: "" };
    this.#updateGauges();
  }

  async #scrub(unit: ScrubUnit, onCorruption: ScrubSource["onCorruption"]): Promise<void> {
    const found = await unit.scrub(this.#budget);
    for (const range of found ?? []) this.#report(range);
    if (found !== null && found.length > 0) this.#updateGauges();
    // The other findings are about index files.
    const first = found?.find(({ path }) => path === unit.path);
    if (first !== undefined) onCorruption?.(corruption(first.path, first.position, first.detail));
  }

  #report({ path, position, detail, isRepaired }: CorruptRange): void {
    const rangeKey = `${path}@${position}`;
    if (this.#reported.has(rangeKey)) return;
    // A repaired range is not remembered, so that new corruption there is reported again.
    if (!isRepaired) this.#reported.add(rangeKey);
    for (const oldest of this.#reported) {
      if (this.#reported.size <= LIMITS.scrubReportsMax) break;
      this.#reported.delete(oldest);
    }
    const { counters, onCorruptionFound } = this.#options;
    counters.scrubCorruptions += 1;
    const text = `The scrubber detected corruption. Corrupt file ${path} at position ${position}: ${detail}`;
    const details = { file: path, position };
    onCorruptionFound(
      new SentinelError("storage_error", isRepaired ? `${text}; the file was rebuilt` : text, { details }),
    );
  }

  #updateGauges(): void {
    const { counters, periodMs } = this.#options;
    counters.scrubCorruptRanges = this.#sources().reduce((sum, { scrubbing }) => sum + scrubbing.corruption.length, 0);
    const coveredMs: TimestampMs = this.#checkpoint?.coveredMs ?? this.#platform.clock.nowMs();
    counters.scrubLagMs = Math.max(0, this.#platform.clock.nowMs() - coveredMs - periodMs);
  }

  #sources(): ScrubSource[] {
    return [...this.#options.sources()].sort((left, right) =>
      left.name < right.name ? -1 : left.name > right.name ? 1 : 0
    );
  }

  /** Saves the checkpoint. Disk errors are ignored, because they only lose the position. */
  async #saveCheckpoint(): Promise<void> {
    const checkpoint = this.#checkpoint;
    if (checkpoint === null) return;
    this.#storedMs = this.#platform.clock.monotonicMs();
    await ignoreDiskErrors(() => storeScrubCheckpoint(this.#platform.disk, this.#options.dataPath, checkpoint));
  }
}

function fileNameOf({ path }: ScrubUnit): string {
  return path.slice(path.lastIndexOf("/") + 1);
}

async function ignoreDiskErrors<Result>(work: () => Promise<Result>): Promise<Result | null> {
  try {
    return await work();
  } catch (thrown) {
    if (thrown instanceof PlatformError) return null;
    throw thrown;
  }
}

/**
 * A byte rate limiter for a single reader. Each read is delayed until the rate covers the previous one. Every `acquire`
 * yields to the event loop, even if no delay is needed.
 */
export class ScrubBudget implements ScrubThrottle {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  readonly #onAcquired: (bytes: number) => void;
  /** The monotonic time at which the rate covers all acquired bytes. */
  #paidMs = 0;
  #wake: (() => void) | null = null;
  #isStopped = false;

  constructor(clock: Clock, bytesPerSecond: number, onAcquired: (bytes: number) => void) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#onAcquired = onAcquired;
  }

  async acquire(bytes: number): Promise<void> {
    this.#throwIfStopped();
    const nowMs = this.#clock.monotonicMs();
    const startMs = Math.max(nowMs, this.#paidMs);
    await this.#wait(startMs - nowMs);
    this.#throwIfStopped();
    this.#paidMs = startMs + bytes / this.#bytesPerSecond * 1_000;
    this.#onAcquired(bytes);
  }

  /** Fails the current and all later `acquire` calls with `shutting_down`. */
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

  #throwIfStopped(): void {
    if (this.#isStopped) throw new SentinelError("shutting_down", "The scrubber was stopped");
  }
}
