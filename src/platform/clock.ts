/** Cancels a scheduled callback. Does nothing if the callback has already run. */
export type Cancel = () => void;

/** Time and timers. The wall clock may jump, so use the monotonic clock for durations and deadlines. */
export interface Clock {
  /** Milliseconds since 1970, an integer. */
  nowMs(): number;
  /** Fractional milliseconds since an arbitrary origin. Never decreases. */
  monotonicMs(): number;
  /**
   * Calls `run` once, after at least `delayMs`. A pending timer does not keep the process alive. With a delay of 0,
   * `run` is called on the next event-loop tick, which is how long-running work yields.
   */
  after(delayMs: number, run: () => void): Cancel;
  /** Implemented by a clock that is checked against other clocks. Null while too few of them are known. */
  bounds?(): TimeBounds | null;
}

/** The range in which the true wall time lies. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

export function timeBoundsOf(clock: Clock): TimeBounds | null {
  if (clock.bounds !== undefined) return clock.bounds();
  const nowMs = clock.nowMs();
  return { earliestMs: nowMs, latestMs: nowMs };
}

/** The time to use for deleting data by age: one that has certainly passed. 0 while unknown, so that nothing expires. */
export function expiryTimeOf(clock: Clock): number {
  return timeBoundsOf(clock)?.earliestMs ?? 0;
}

/** Returns a clock with the wall time of `wall`, and the monotonic time and timers of `timers`. */
export function withWallTimeOf(wall: Clock, timers: Clock): Clock {
  return {
    nowMs: () => wall.nowMs(),
    bounds: () => timeBoundsOf(wall),
    monotonicMs: () => timers.monotonicMs(),
    after: (delayMs, run) => timers.after(delayMs, run),
  };
}
