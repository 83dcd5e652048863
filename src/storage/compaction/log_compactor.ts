import { assert } from "../../base/assert.ts";
import { PlatformError, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type {
  CompactionBounds,
  CompactionNeed,
  CompactionResult,
  CompactionSettings,
  CompactionTools,
  LogCompaction,
} from "../log_compaction.ts";
import { appendError } from "../write_errors.ts";
import type { CompactableLog, CompactableSegment } from "./compactable_log.ts";
import { CompactionPass } from "./compaction_pass.ts";
import { type CompactionPlan, planCompaction } from "./compaction_plan.ts";

/** Compaction of one open log: plans, runs one pass at a time, and steps aside when the log is trimmed or closed. */

const NOTHING = { compactedOffset: 0, readBytes: 0, writtenBytes: 0, removedRecords: 0 };

export class LogCompactor<Kind extends CompactableSegment> implements LogCompaction {
  readonly #log: CompactableLog<Kind>;
  #running: Promise<unknown> | null = null;
  #isStopping = false;

  constructor(log: CompactableLog<Kind>) {
    this.#log = log;
  }

  get mayHaveGaps(): boolean {
    return this.#log.settings.compaction !== undefined || this.#log.compactedOffset > 0;
  }

  async need(bounds: CompactionBounds): Promise<CompactionNeed | null> {
    const { settings: { compaction }, log } = this.#log;
    if (compaction === undefined || this.#isStopping || log.failure !== null) return null;
    return (await this.#plan(compaction, bounds))?.need ?? null;
  }

  async compact(bounds: CompactionBounds, tools: CompactionTools): Promise<CompactionResult> {
    assert(this.#running === null, () => `${this.#log.name} is being compacted already`);
    if (this.#isStopping) return { outcome: "stopped", ...NOTHING };
    const running = this.#compact(bounds, tools);
    this.#running = running.then(ignore, ignore);
    try {
      return await running;
    } finally {
      this.#running = null;
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
    await this.#log.settle();
  }

  async #compact(bounds: CompactionBounds, tools: CompactionTools): Promise<CompactionResult> {
    const log = this.#log;
    const { settings: { compaction }, log: { clock } } = log;
    if (compaction === undefined || log.log.failure !== null) return { outcome: "nothing", ...NOTHING };
    const isSame = this.#sameLog();
    const isWanted = (): boolean => log.log.failure === null && isSame();
    const plan = await this.#plan(compaction, bounds);
    if (plan === null) return { outcome: "nothing", ...NOTHING };
    const pace = new CompactionThrottle(clock, isWanted);
    const producers = log.log.producers.lastOffsets(clock.monotonicMs());
    const pass = new CompactionPass({ log, settings: compaction, plan, bounds, producers, tools, pace });
    try {
      await log.prepare(plan.segments.at(-1)!.endOffset);
      await pass.run();
      return pass.result("compacted");
    } catch (thrown) {
      // Sources that went away under it are no damage.
      if (pace.isStopped || !isWanted()) return pass.result("stopped");
      throw thrown instanceof SentinelError ? thrown : appendError(log.name, thrown);
    }
  }

  /** Says later whether the log has neither been trimmed, nor begun anew, nor closed since this call. */
  #sameLog(): () => boolean {
    const { startOffset, log: { resets } } = this.#log;
    return () => !this.#isStopping && startOffset === this.#log.startOffset && resets === this.#log.log.resets;
  }

  /** Null also when the segments that it looked at were taken away meanwhile. */
  async #plan(compaction: CompactionSettings, bounds: CompactionBounds): Promise<CompactionPlan<Kind> | null> {
    const { name } = this.#log;
    const isSame = this.#sameLog();
    try {
      return await planCompaction(this.#log, compaction, bounds);
    } catch (thrown) {
      if (!isSame()) return null;
      if (!(thrown instanceof PlatformError)) throw thrown;
      const detail = `The log ${name} could not be read: ${thrown.message}`;
      throw new SentinelError("storage_error", detail, { cause: thrown });
    }
  }
}

function ignore(): void {}

/** Cuts compaction's work into slices, lets others have the event loop between them, and ends it when it is not wanted. */
export class CompactionThrottle {
  readonly #clock: Clock;
  readonly #isWanted: () => boolean;
  #spentBytes = 0;
  /** Somebody ended the work: its failure is none. */
  isStopped = false;

  constructor(clock: Clock, isWanted: () => boolean) {
    this.#clock = clock;
    this.#isWanted = isWanted;
  }

  /** Notes work. A promise: the slice is over, and the next one begins when it resolves. */
  spend(bytes: number): Promise<void> | null {
    this.#spentBytes += bytes;
    if (this.#spentBytes < LIMITS.compactionSliceBytes) return null;
    this.#spentBytes = 0;
    return this.#yield();
  }

  /** Fails when the pass was stopped. */
  check(): void {
    if (this.#isWanted()) return;
    this.isStopped = true;
    throw new SentinelError("shutting_down", "The log was closed or cut while it was compacted");
  }

  async #yield(): Promise<void> {
    await new Promise<void>((resolve) => void this.#clock.after(0, resolve));
    this.check();
  }
}
