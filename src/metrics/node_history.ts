/**
 * The last hour of this node's throughput and latency, sampled every two seconds. The dashboard loads it when it opens.
 */
import { LIMITS } from "../base/limits.ts";
import type { TimestampMs } from "../base/ids.ts";
import type { NodeStats } from "../broker/operations/cluster.ts";
import type { LatencyHistogram } from "../partitions/counters.ts";
import type { BrokerCounters } from "../partitions/types.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { EventLoopDelay } from "./event_loop_delay.ts";

/** One sample. Rates are per second. */
export interface HistoryStep {
  readonly timeMs: TimestampMs;
  readonly recordsIn: number;
  readonly recordsOut: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly errors: number;
  /** The 99th percentile of produce latency, or null if there were no produce requests. */
  readonly produceMs: number | null;
  /** The maximum event loop delay. */
  readonly delayMs: number;
}

export interface NodeHistoryOptions {
  readonly clock: Clock;
  readonly broker: Pick<NodeStats, "counters" | "produceLatency">;
  readonly eventLoop: EventLoopDelay;
}

type CounterName = keyof Pick<
  BrokerCounters,
  "recordsProduced" | "recordsConsumed" | "bytesProduced" | "bytesConsumed" | "errors"
>;

/** The number of samples that `recentDelayMs` covers: ten seconds. */
const RECENT_STEPS = 5;

export class NodeHistory {
  readonly #options: NodeHistoryOptions;
  readonly #steps: HistoryStep[] = [];
  #last: Readonly<Record<CounterName, number>>;
  #lastCounts: readonly number[];
  #lastMs: number;

  constructor(options: NodeHistoryOptions) {
    this.#options = options;
    this.#last = { ...options.broker.counters };
    this.#lastCounts = [...options.broker.produceLatency.counts];
    this.#lastMs = options.clock.monotonicMs();
  }

  /** Records a sample every `nodeHistoryStepMs` until cancelled. */
  start(): Cancel {
    let cancel = this.#options.clock.after(LIMITS.nodeHistoryStepMs, () => {
      this.#recordSample();
      cancel = this.start();
    });
    return () => cancel();
  }

  /** Returns the samples taken after `timeMs`, oldest first. */
  since(timeMs: TimestampMs): readonly HistoryStep[] {
    return this.#steps.filter((step) => step.timeMs > timeMs);
  }

  /** The maximum event loop delay in the last ten seconds. */
  get recentDelayMs(): number {
    return this.#steps.slice(-RECENT_STEPS).reduce((longest, { delayMs }) => Math.max(longest, delayMs), 0);
  }

  #recordSample(): void {
    const { clock, broker: { counters, produceLatency }, eventLoop } = this.#options;
    const nowMs = clock.monotonicMs();
    const seconds = Math.max(0.001, (nowMs - this.#lastMs) / 1_000);
    const rate = (name: CounterName): number => Math.round(10 * (counters[name] - this.#last[name]) / seconds) / 10;
    const newCounts = produceLatency.counts.map((count, bucket) => count - this.#lastCounts[bucket]!);
    this.#steps.push({
      timeMs: clock.nowMs(),
      recordsIn: rate("recordsProduced"),
      recordsOut: rate("recordsConsumed"),
      bytesIn: rate("bytesProduced"),
      bytesOut: rate("bytesConsumed"),
      errors: rate("errors"),
      produceMs: quantileMs(newCounts, produceLatency.boundsMs, 0.99),
      delayMs: eventLoop.readAndResetMaxMs(),
    });
    if (this.#steps.length > LIMITS.nodeHistoryStepsMax) this.#steps.shift();
    this.#last = { ...counters };
    this.#lastCounts = [...produceLatency.counts];
    this.#lastMs = nowMs;
  }
}

/**
 * Estimates a quantile by interpolating within its bucket, like Prometheus' `histogram_quantile`. Returns the highest
 * bucket bound if the quantile is above it, and null if there are no samples.
 */
export function quantileMs(
  counts: LatencyHistogram["counts"],
  boundsMs: LatencyHistogram["boundsMs"],
  quantile: number,
): number | null {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  let remaining = quantile * total;
  for (const [bucket, boundMs] of boundsMs.entries()) {
    const count = counts[bucket]!;
    const lowerBoundMs = boundsMs[bucket - 1] ?? 0;
    if (remaining <= count && count > 0) {
      return Math.round(1_000 * (lowerBoundMs + (boundMs - lowerBoundMs) * remaining / count)) / 1_000;
    }
    remaining -= count;
  }
  return boundsMs.at(-1)!;
}
