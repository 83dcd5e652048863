import { FairShare, type Owner } from "../../base/fair_share.ts";
import type { PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ProduceAck, ProduceOptions } from "../types.ts";

/**
 * Prevents a new producer's second batch from overtaking its first. A partition accepts any sequence number from an
 * unknown producer, because the producer's state may have expired. If the first batch is rejected, for example during
 * an election, the second could be accepted, and the first would then be permanently out of order. The node therefore
 * tracks the first batches that it has received but not acknowledged.
 */
export class FirstSequenceGuard {
  readonly #clock: Clock;
  /** The arrival time of each unacknowledged first batch, oldest first. */
  readonly #unacknowledged = new Map<string, { readonly arrivedMs: number; readonly owner: Owner }>();
  readonly #share = new FairShare(LIMITS.produceWaitsMax, "unacknowledged first batches");

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Calls `append` synchronously, setting `followsFirst` if the producer's first batch is unacknowledged.
   * `baseSequence` is negative for a non-idempotent producer.
   */
  guard(
    { topic, partition }: { readonly topic: string; readonly partition: PartitionId },
    { producerId, baseSequence }: { readonly producerId: ProducerId; readonly baseSequence: number },
    options: ProduceOptions,
    append: (options: ProduceOptions) => Promise<ProduceAck>,
  ): Promise<ProduceAck> {
    if (baseSequence < 0 || (baseSequence > 0 && this.#unacknowledged.size === 0)) return append(options);
    const [key, nowMs] = [`${producerId} ${partition} ${topic}`, this.#clock.monotonicMs()];
    for (const [oldest, { arrivedMs }] of this.#unacknowledged) {
      if (this.#unacknowledged.size < LIMITS.produceWaitsMax && nowMs - arrivedMs < LIMITS.produceTimeoutMsMax) break;
      this.#forget(oldest);
    }
    if (baseSequence > 0) return append(this.#unacknowledged.has(key) ? { ...options, followsFirst: true } : options);
    this.#forget(key);
    // An owner above its share loses the protection for its own producers, and cannot evict those of others.
    const owner = options.owner ?? null;
    if (this.#share.tryAdd(owner)) this.#unacknowledged.set(key, { arrivedMs: nowMs, owner });
    const acknowledged = append(options);
    acknowledged.then(() => this.#forget(key), () => {});
    return acknowledged;
  }

  #forget(key: string): void {
    const entry = this.#unacknowledged.get(key);
    if (entry === undefined) return;
    this.#unacknowledged.delete(key);
    this.#share.release(entry.owner);
  }
}
