import type { PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ProduceAck, ProduceOptions } from "../types.ts";

/**
 * A partition takes any sequence from a producer that it does not know, since it may have forgotten it. So when a new
 * producer's first batch is refused, as during an election, its second could overtake it. The first would then be out of
 * order for ever. Therefore a node remembers the first batches that it has seen and not acknowledged.
 */
export class FirstSequenceGuard {
  readonly #clock: Clock;
  /** When each came, the oldest first. */
  readonly #open = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `append` at once, with `followsFirst` where it applies. `baseSequence` is negative without a producer. */
  guard(
    { topic, partition }: { readonly topic: string; readonly partition: PartitionId },
    { producerId, baseSequence }: { readonly producerId: ProducerId; readonly baseSequence: number },
    options: ProduceOptions,
    append: (options: ProduceOptions) => Promise<ProduceAck>,
  ): Promise<ProduceAck> {
    if (baseSequence < 0 || (baseSequence > 0 && this.#open.size === 0)) return append(options);
    const [key, nowMs] = [`${producerId} ${partition} ${topic}`, this.#clock.monotonicMs()];
    for (const [oldest, cameMs] of this.#open) {
      if (this.#open.size < LIMITS.produceWaitsMax && nowMs - cameMs < LIMITS.produceTimeoutMsMax) break;
      this.#open.delete(oldest);
    }
    if (baseSequence > 0) return append(this.#open.has(key) ? { ...options, followsFirst: true } : options);
    this.#open.delete(key);
    this.#open.set(key, nowMs);
    const acknowledged = append(options);
    acknowledged.then(() => this.#open.delete(key), () => {});
    return acknowledged;
  }
}
