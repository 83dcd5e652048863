/** Decides how many requests a subscription may start: its concurrency, its rate, `Retry-After` and a circuit breaker. */
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import type { PushOutcome } from "./push_outcome.ts";

/** Unused rate is kept for this long, which lets one acquire serve several requests. */
const BURST_MS = 100;

export interface SendLimits {
  readonly concurrency: number;
  readonly ratePerSecond: number | null;
}

/** All times are monotonic milliseconds. */
export class SendWindow {
  readonly #concurrency: number;
  readonly #intervalMs: number;
  #nextByRateMs = -Infinity;
  #suspendedUntilMs = -Infinity;
  #retriesSuspendedUntilMs = -Infinity;
  #failures = 0;
  #probeMs: number = PUSH_LIMITS.probeMsMin;
  #retryProbeMs: number = PUSH_LIMITS.probeMsMin;

  constructor({ concurrency, ratePerSecond }: SendLimits) {
    this.#concurrency = concurrency;
    this.#intervalMs = ratePerSecond === null ? 0 : 1_000 / ratePerSecond;
  }

  /** Whether the endpoint is considered down, and only gets one request at a time as a probe. */
  get isProbing(): boolean {
    return this.#failures >= PUSH_LIMITS.failuresMax;
  }

  /** No request may start before this time. */
  get opensMs(): number {
    return Math.max(this.#nextByRateMs, this.#suspendedUntilMs);
  }

  /** While probing, jobs that have failed before must also wait for this time. */
  get opensForRetriesMs(): number {
    return this.#retriesSuspendedUntilMs;
  }

  /** How many more requests may start while `busy` are in flight. */
  available(busy: number, nowMs: number): number {
    if (nowMs < this.opensMs) return 0;
    const savedMs = Math.min(nowMs - this.#nextByRateMs, BURST_MS);
    const byRate = this.#intervalMs === 0 ? Infinity : Math.floor(savedMs / this.#intervalMs) + 1;
    return Math.max(0, Math.min(byRate, (this.isProbing ? 1 : this.#concurrency) - busy));
  }

  onSent(nowMs: number): void {
    this.#nextByRateMs = Math.max(this.#nextByRateMs, nowMs - BURST_MS) + this.#intervalMs;
  }

  onOutcome(outcome: PushOutcome, request: { isProbe: boolean; attempt: number }, nowMs: number): void {
    if (outcome.health === "up") {
      this.#failures = 0;
      this.#probeMs = this.#retryProbeMs = PUSH_LIMITS.probeMsMin;
      this.#retriesSuspendedUntilMs = -Infinity;
      return;
    }
    // A job that fails again says little about the endpoint.
    if (outcome.health === "down" || request.attempt === 1) this.#failures += 1;
    if (request.attempt > 1 && outcome.jobs.some(({ kind }) => kind === "nack")) {
      // These jobs may be at fault, so their failure delays only other retries, and never a new job.
      if (request.isProbe) this.#retryProbeMs = Math.min(2 * this.#retryProbeMs, PUSH_LIMITS.probeMsMax);
      if (this.isProbing) this.#retriesSuspendedUntilMs = nowMs + this.#retryProbeMs;
      return;
    }
    if (request.isProbe) this.#probeMs = Math.min(2 * this.#probeMs, PUSH_LIMITS.probeMsMax);
    const pauseMs = outcome.suspendMs ?? (this.isProbing ? this.#probeMs : 0);
    this.#suspendedUntilMs = Math.max(this.#suspendedUntilMs, nowMs + pauseMs);
  }
}
