import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { Mutex, Semaphore } from "../../base/async.ts";
import type { Topic, TopicRegistry } from "../topic_registry.ts";

/**
 * The topic that a produce request writes to, made now where it is not there. Requests of one connection are appended in
 * the order in which they came: so what comes while others wait for their topic goes behind them, also when the topic is
 * there by now. Between the moment in which it is and that in which the last of them has appended lie a few turns.
 */
export class TopicCreationQueue {
  readonly #topics: TopicRegistry;
  /** Those that wait, by the topic's name. */
  readonly #waiting = new Map<string, number>();

  constructor(topics: TopicRegistry) {
    this.#topics = topics;
  }

  /**
   * Runs `begin` at once if the queue is empty. The turn ends when `begin` has returned, not when what it has begun
   * has.
   */
  run<Result>(name: string, begin: (topic: Topic) => Promise<Result>): Promise<Result> {
    const topic = this.#waiting.has(name) ? undefined : this.#topics.get(name);
    return topic === undefined ? this.#behindOthers(name, begin) : begin(topic);
  }

  async #behindOthers<Result>(name: string, begin: (topic: Topic) => Promise<Result>): Promise<Result> {
    this.#waiting.set(name, (this.#waiting.get(name) ?? 0) + 1);
    let begun: Promise<Result>;
    try {
      begun = begin(await this.#topics.getInTurn(name));
    } finally {
      const left = this.#waiting.get(name)! - 1;
      if (left === 0) this.#waiting.delete(name);
      else this.#waiting.set(name, left);
    }
    return await begun;
  }
}

/** A partition's batches that wait for their turn or have it. */
interface Lane {
  readonly turns: Mutex;
  count: number;
}

/**
 * Where batches are opened and compressed before they are appended. Those of one partition take turns, so that they are
 * appended in the order in which they came. Of all partitions a few work at once, since each may take as much memory as
 * its batch expands to; a partition asks for its next batch when the one before is done, so that none can take all places.
 */
export class ConversionQueue {
  readonly #lanes = new Map<string, Lane>();
  readonly #places = new Semaphore(LIMITS.produceConversionsMax);
  #count = 0;

  /** Whether batches of this partition are being prepared: new batches must queue behind them. */
  isBusy(partition: string): boolean {
    return this.#count > 0 && this.#lanes.has(partition);
  }

  /** Runs `begin` in the partition's turn. The turn ends when `begin` has, not when what it has begun has. */
  async run<Result>(partition: string, begin: () => Promise<{ readonly begun: Promise<Result> }>): Promise<Result> {
    if (this.#count >= LIMITS.produceWaitsMax) {
      throw new SentinelError("overloaded", `${this.#count} produce requests wait to be prepared, which is the limit`);
    }
    let lane = this.#lanes.get(partition);
    if (lane === undefined) this.#lanes.set(partition, lane = { turns: new Mutex(), count: 0 });
    this.#count += 1;
    lane.count += 1;
    try {
      const { begun } = await lane.turns.run(() => this.#places.run(begin));
      return await begun;
    } finally {
      this.#count -= 1;
      lane.count -= 1;
      if (lane.count === 0) this.#lanes.delete(partition);
    }
  }
}
