/** Wakes waiting reads when their credential may have ended or their permissions may have changed. */
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { type Authorizer, describePrincipal, ownerOf } from "./authorizer.ts";

/** The longest delay that a timer supports. */
const TIMER_MS_MAX = 0x7fff_ffff;

export class CredentialWatchers {
  readonly #clock: Clock;
  readonly #watchers = new Set<() => void>();
  /** The waiting reads of each subject of a minted token, by `ownerOf`. */
  readonly #waitsBySubject = new Map<string, number>();
  #isNotifying = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Implements `Authorizer.watch`. */
  watch({ principal, expiresMs }: Authorizer, onChange: () => void): Cancel {
    const subject = principal.kind === "minted" ? ownerOf(principal) : null;
    const limit = LIMITS.subjectWaitsMax;
    if (subject !== null && (this.#waitsBySubject.get(subject) ?? 0) >= limit) {
      const detail = `${describePrincipal(principal)} has reached the limit of ${limit} waiting reads. Close one first`;
      throw new SentinelError("overloaded", detail, { details: { limit } });
    }
    this.#count(subject, 1);
    this.#watchers.add(onChange);
    const cancelTimer = expiresMs === undefined ? null : this.#at(expiresMs, onChange);
    return () => {
      cancelTimer?.();
      if (this.#watchers.delete(onChange)) this.#count(subject, -1);
    };
  }

  /** Calls every watcher in a microtask, so that they see a batch of metadata records or a snapshot as a whole. */
  notify(): void {
    if (this.#isNotifying || this.#watchers.size === 0) return;
    this.#isNotifying = true;
    void Promise.resolve().then(() => {
      this.#isNotifying = false;
      for (const onChange of [...this.#watchers]) onChange();
    });
  }

  #count(subject: string | null, change: number): void {
    if (subject === null) return;
    const count = (this.#waitsBySubject.get(subject) ?? 0) + change;
    if (count === 0) this.#waitsBySubject.delete(subject);
    else this.#waitsBySubject.set(subject, count);
  }

  /** Calls `run` once the wall clock has reached `timeMs`. Timers follow the monotonic clock, so one may fire too early. */
  #at(timeMs: number, run: () => void): Cancel {
    const arm = (): Cancel =>
      this.#clock.after(Math.max(0, Math.min(timeMs - this.#clock.nowMs(), TIMER_MS_MAX)), () => {
        if (this.#clock.nowMs() < timeMs) cancel = arm();
        else run();
      });
    let cancel = arm();
    return () => cancel();
  }
}
