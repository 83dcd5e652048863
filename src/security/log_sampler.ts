import { FairShare } from "../base/fair_share.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";

/** Decides which events of one type are logged: each once per interval, within a fair share of the lines per source. */
export class LogSampler {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #report: (omitted: number) => void;
  readonly #reportsRepeats: boolean;
  /** The keys that were logged in this interval, by source. */
  readonly #logged = new Map<string, Set<string>>();
  #lines = new FairShare(LIMITS.auditLinesMax, "log lines");
  #endMs = -Infinity;
  #omitted = 0;
  #cancelReport: Cancel | null = null;

  constructor(clock: Clock, intervalMs: number, report: (omitted: number) => void, reportsRepeats: boolean) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#report = report;
    this.#reportsRepeats = reportsRepeats;
  }

  /** Returns whether to log the event. Events with the same source and key are identical. */
  admit(source: string, key: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#endMs) {
      this.#logged.clear();
      this.#lines = new FairShare(LIMITS.auditLinesMax, "log lines");
      this.#endMs = nowMs + this.#intervalMs;
    }
    const keys = this.#logged.get(source);
    const isRepeat = keys?.has(key) === true;
    if (!isRepeat && this.#lines.tryAdd(source)) {
      this.#logged.set(source, (keys ?? new Set<string>()).add(key));
      return true;
    }
    if (isRepeat && !this.#reportsRepeats) return false;
    this.#omitted += 1;
    this.#cancelReport ??= this.#clock.after(this.#endMs - nowMs, () => this.flush());
    return false;
  }

  flush(): void {
    this.#cancelReport?.();
    this.#cancelReport = null;
    if (this.#omitted > 0) this.#report(this.#omitted);
    this.#omitted = 0;
  }
}
