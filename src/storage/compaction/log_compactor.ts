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

const EMPTY_STATS = { compactedOffset: 0, readBytes: 0, writtenBytes: 0, removedRecords: 0 };

/** Compacts one open log. Runs one pass at a time, and aborts the pass if the log is trimmed, reset or closed. */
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
    assert(this.#running === null, () => `compaction of ${this.#log.name} is already running`);
    if (this.#isStopping) return { outcome: "stopped", ...EMPTY_STATS };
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
    if (compaction === undefined || log.log.failure !== null) return { outcome: "nothing", ...EMPTY_STATS };
    const isSame = this.#sameLog();
    const shouldContinue = (): boolean => log.log.failure === null && isSame();
    const plan = await this.#plan(compaction, bounds);
    if (plan === null) return { outcome: "nothing", ...EMPTY_STATS };
    const throttle = new CompactionThrottle(clock, shouldContinue);
    const producers = log.log.producers.lastOffsets(clock.monotonicMs());
    const pass = new CompactionPass({ log, settings: compaction, plan, bounds, producers, tools, throttle });
    try {
      const { endOffset } = plan.segments.at(-1)!;
      await log.prepare(endOffset);
      // This pass can remove the markers of records that an earlier pass removed, so no reader may still hold those.
      log.log.invalidateCache(endOffset);
      log.log.committed.invalidate();
      await pass.run();
      return pass.result("compacted");
    } catch (thrown) {
      // A source segment that was deleted during the pass is not corruption.
      if (throttle.isStopped || !shouldContinue()) return pass.result("stopped");
      throw thrown instanceof SentinelError ? thrown : appendError(log.name, thrown);
    }
  }

  /** Returns a function that is true as long as the log has not been trimmed, reset or closed since this call. */
  #sameLog(): () => boolean {
    const { startOffset, log: { resets } } = this.#log;
    return () => !this.#isStopping && startOffset === this.#log.startOffset && resets === this.#log.log.resets;
  }

  /** Also returns null if the segments were deleted during planning. */
  async #plan(compaction: CompactionSettings, bounds: CompactionBounds): Promise<CompactionPlan<Kind> | null> {
    const { name } = this.#log;
    const isSame = this.#sameLog();
    try {
      return await planCompaction(this.#log, compaction, bounds);
    } catch (thrown) {
      if (!isSame()) return null;
      if (!(thrown instanceof PlatformError)) throw thrown;
      const detail = `Cannot read log ${name}: ${thrown.message}`;
      throw new SentinelError("storage_error", detail, { cause: thrown });
    }
  }
}

function ignore(): void {}

/** Splits compaction into slices, yields to the event loop between them, and aborts the pass when it is canceled. */
export class CompactionThrottle {
  readonly #clock: Clock;
  readonly #shouldContinue: () => boolean;
  #spentBytes = 0;
  /** True if the pass was canceled, in which case the error that it throws is not a failure. */
  isStopped = false;

  constructor(clock: Clock, shouldContinue: () => boolean) {
    this.#clock = clock;
    this.#shouldContinue = shouldContinue;
  }

  /** Accounts for processed bytes. Returns a promise to await if the current slice is used up, otherwise null. */
  spend(bytes: number): Promise<void> | null {
    this.#spentBytes += bytes;
    if (this.#spentBytes < LIMITS.compactionSliceBytes) return null;
    this.#spentBytes = 0;
    return this.#yield();
  }

  /** Throws `shutting_down` if the pass was canceled. */
  check(): void {
    if (this.#shouldContinue()) return;
    this.isStopped = true;
    throw new SentinelError("shutting_down", "Compaction was aborted because the log was closed, trimmed or reset");
  }

  async #yield(): Promise<void> {
    await new Promise<void>((resolve) => void this.#clock.after(0, resolve));
    this.check();
  }
}
