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
}
