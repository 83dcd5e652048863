/**
 * Throttles writers before they have to stall. If level 0 grows faster than compaction empties it, or memtables fill
 * faster than they are flushed, a writer eventually stalls for an entire compaction, which takes many seconds per
 * gigabyte. Near that point, each write is therefore delayed slightly, so that the remaining capacity lasts until the
 * background work has finished.
 */
import { LIMITS } from "../../base/limits.ts";
import type { BackgroundWork } from "./background_work.ts";
import type { LsmState } from "./state.ts";

/** Shorter delays are accumulated, because timers have millisecond resolution. */
const WAIT_MS_MIN = 2;

export class WriteThrottle {
  readonly #state: LsmState;
  readonly #background: BackgroundWork;
  /** The monotonic time at which the delay owed for past writes ends. */
  #delayUntilMs = 0;
  #wake: () => void = () => {};
  #isListening = false;

  constructor(state: LsmState, background: BackgroundWork) {
    this.#state = state;
    this.#background = background;
  }

  /** Whether writes are currently throttled. */
  get isActive(): boolean {
    const { versions, immutables } = this.#state;
    return immutables.length >= LIMITS.lsmImmutableMemtablesMax ||
      versions.current.levels[0]!.length >= LIMITS.lsmLevel0SlowTables;
  }

  /** Accounts for a write of `bytes`. Returns a promise that delays the next write, or null if no delay is needed. */
  delayAfter(bytes: number): Promise<void> | null {
    if (!this.isActive || this.#background.flushError !== null || this.#background.compactionError !== null) {
      return null;
    }
    const bytesPerMs = Math.min(this.#flushRateLimit(), this.#compactionRateLimit());
    if (bytesPerMs === Infinity) return null;
    const { clock } = this.#state.location;
    const nowMs = clock.monotonicMs();
    const owedMs = bytes / Math.max(bytesPerMs, Number.MIN_VALUE);
    // Cap the delay, so that a wrong estimate cannot block a writer for longer than a stall would.
    this.#delayUntilMs = Math.max(this.#delayUntilMs, nowMs) + Math.min(owedMs, LIMITS.lsmThrottleMsMax);
    const waitMs = Math.min(this.#delayUntilMs - nowMs, LIMITS.lsmThrottleMsMax);
    return waitMs < WAIT_MS_MIN ? null : this.#wait(waitMs);
  }

  /**
   * The write rate, in bytes per millisecond, at which the memtable fills just as the oldest immutable one is flushed.
   */
  #flushRateLimit(): number {
    const { immutables, memtable, settings } = this.#state;
    if (immutables.length < LIMITS.lsmImmutableMemtablesMax) return Infinity;
    return rateLimit(settings.memtableBytes - memtable.list.arenaBytes, this.#background.flushRemainingMs());
  }

  /** The write rate at which level 0 reaches its limit just as the compaction that empties it finishes. */
  #compactionRateLimit(): number {
    const { versions, immutables, memtable, settings } = this.#state;
    const count = versions.current.levels[0]!.length;
    if (count < LIMITS.lsmLevel0SlowTables) return Infinity;
    const tables = LIMITS.lsmLevel0TablesMax - count - immutables.length;
    return rateLimit(
      tables * settings.memtableBytes - memtable.list.arenaBytes,
      this.#background.level0RemainingMs(),
    );
  }

  /** Waits for the delay, or until a flush or compaction finishes, after which the rate is recomputed. */
  #wait(waitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#state.location.clock.after(waitMs, resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
      void this.#listen();
    });
  }

  async #listen(): Promise<void> {
    if (this.#isListening) return;
    this.#isListening = true;
    await this.#background.next();
    this.#isListening = false;
    this.#wake();
  }
}

function rateLimit(availableBytes: number, remainingMs: number | null): number {
  if (remainingMs === null || remainingMs <= 0) return Infinity;
  return Math.max(0, availableBytes) / remainingMs;
}
