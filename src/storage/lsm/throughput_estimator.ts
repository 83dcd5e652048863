import type { Clock } from "../../platform/clock.ts";

/** The weight of the newest sample in the moving average. */
const SAMPLE_WEIGHT = 0.3;
/** Shorter runs are too noisy to be used as samples. */
const MEASURED_MS_MIN = 20;

/** Measures the throughput of one kind of background work and estimates its remaining time. */
export class ThroughputEstimator {
  readonly #clock: Clock;
  /** Null until the first sample. */
  #bytesPerMs: number | null = null;
  #startMs = 0;
  #totalBytes = 0;
  #doneBytes = 0;
  isRunning = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Starts measuring a job of approximately `totalBytes`. */
  start(totalBytes: number): void {
    this.#startMs = this.#clock.monotonicMs();
    this.#totalBytes = totalBytes;
    this.#doneBytes = 0;
    this.isRunning = true;
  }

  recordProgress(bytes: number): void {
    this.#doneBytes += bytes;
  }

  end(): void {
    const speed = this.#speedNow();
    if (speed !== null) {
      this.#bytesPerMs = this.#bytesPerMs === null
        ? speed
        : (1 - SAMPLE_WEIGHT) * this.#bytesPerMs + SAMPLE_WEIGHT * speed;
    }
    this.isRunning = false;
  }

  /** Estimates the time to finish the running job plus `moreBytes`. Returns null if the throughput is unknown. */
  remainingMs(moreBytes: number): number | null {
    const bytesPerMs = this.#bytesPerMs ?? this.#speedNow();
    if (bytesPerMs === null) return null;
    const remainingBytes = this.isRunning ? Math.max(0, this.#totalBytes - this.#doneBytes) : 0;
    return (remainingBytes + moreBytes) / bytesPerMs;
  }

  #speedNow(): number | null {
    const elapsedMs = this.#clock.monotonicMs() - this.#startMs;
    return elapsedMs < MEASURED_MS_MIN || this.#doneBytes === 0 ? null : this.#doneBytes / elapsedMs;
  }
}
