/** What this node did in the last hour, in steps of two seconds: what a dashboard draws when it is opened. */
import { LIMITS } from "../base/limits.ts";
import type { TimestampMs } from "../base/ids.ts";
import type { NodeStats } from "../broker/operations/cluster.ts";
import type { LatencyHistogram } from "../partitions/counters.ts";
import type { BrokerCounters } from "../partitions/types.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { EventLoopDelay } from "./event_loop_delay.ts";

/** One step. Rates are per second. */
export interface HistoryStep {
  readonly timeMs: TimestampMs;
  readonly recordsIn: number;
  readonly recordsOut: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly errors: number;
  /** Of a hundred produce requests, 99 were answered within this time; null: there were none. */
  readonly produceMs: number | null;
  /** The longest time for which the event loop was held up. */
  readonly delayMs: number;
}

export interface NodeHistoryOptions {
  readonly clock: Clock;
  readonly broker: Pick<NodeStats, "counters" | "produceLatency">;
  readonly eventLoop: EventLoopDelay;
}

type Counted = keyof Pick<
  BrokerCounters,
  "recordsProduced" | "recordsConsumed" | "bytesProduced" | "bytesConsumed" | "errors"
>;

/** Steps whose delays are looked at together: ten seconds. */
const RECENT_STEPS = 5;

export class NodeHistory {
  readonly #options: NodeHistoryOptions;
  readonly #steps: HistoryStep[] = [];
  #last: Readonly<Record<Counted, number>>;
  #lastCounts: readonly number[];
  #lastMs: number;

  constructor(options: NodeHistoryOptions) {
    this.#options = options;
    this.#last = { ...options.broker.counters };
    this.#lastCounts = [...options.broker.produceLatency.counts];
    this.#lastMs = options.clock.monotonicMs();
  }

  /** Notes a step every `nodeHistoryStepMs`, until it is cancelled. */
  start(): Cancel {
    let cancel = this.#options.clock.after(LIMITS.nodeHistoryStepMs, () => {
      this.#note();
      cancel = this.start();
    });
    return () => cancel();
  }

  /** The steps after a time, the oldest first. */
  since(timeMs: TimestampMs): readonly HistoryStep[] {
    return this.#steps.filter((step) => step.timeMs > timeMs);
  }

  /** The longest time for which the event loop was held up in the last ten seconds. */
  get recentDelayMs(): number {
    return this.#steps.slice(-RECENT_STEPS).reduce((longest, { delayMs }) => Math.max(longest, delayMs), 0);
  }

  #note(): void {
    const { clock, broker: { counters, produceLatency }, eventLoop } = this.#options;
    const nowMs = clock.monotonicMs();
    const seconds = Math.max(0.001, (nowMs - this.#lastMs) / 1_000);
    const rate = (name: Counted): number => Math.round(10 * (counters[name] - this.#last[name]) / seconds) / 10;
    const fresh = produceLatency.counts.map((count, bucket) => count - this.#lastCounts[bucket]!);
    this.#steps.push({
      timeMs: clock.nowMs(),
      recordsIn: rate("recordsProduced"),
      recordsOut: rate("recordsConsumed"),
      bytesIn: rate("bytesProduced"),
      bytesOut: rate("bytesConsumed"),
      errors: rate("errors"),
      produceMs: quantileMs(fresh, produceLatency.boundsMs, 0.99),
      delayMs: eventLoop.takeLongestMs(),
    });
    if (this.#steps.length > LIMITS.nodeHistoryStepsMax) this.#steps.shift();
    this.#last = { ...counters };
    this.#lastCounts = [...produceLatency.counts];
    this.#lastMs = nowMs;
  }
}

/**
 * The time below which a share of the samples lies, between the bounds of its bucket as Prometheus' `histogram_quantile`
 * places it; above the last bound it is that bound. Null without samples.
 */
export function quantileMs(
  counts: LatencyHistogram["counts"],
  boundsMs: LatencyHistogram["boundsMs"],
  share: number,
): number | null {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  let left = share * total;
  for (const [bucket, boundMs] of boundsMs.entries()) {
    const count = counts[bucket]!;
    const belowMs = boundsMs[bucket - 1] ?? 0;
    if (left <= count && count > 0) return Math.round(1_000 * (belowMs + (boundMs - belowMs) * left / count)) / 1_000;
    left -= count;
  }
  return boundsMs.at(-1)!;
}
