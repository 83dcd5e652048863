import { FairShare, type Owner } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import { Mutex, Semaphore } from "../../base/async.ts";
import type { Topic, TopicRegistry } from "../topic_registry.ts";

/**
 * Preserves produce order during topic auto-creation. While any request is waiting for a topic to be created, later
 * requests for that topic queue behind it. They queue even if the topic already exists, because the waiting requests
 * resume asynchronously and could otherwise be overtaken.
 */
export class TopicCreationQueue {
  readonly #topics: TopicRegistry;
  /** The number of waiting requests per topic name. */
  readonly #waiting = new Map<string, number>();

  constructor(topics: TopicRegistry) {
    this.#topics = topics;
  }

  /**
   * Calls `start` with the topic, synchronously if the topic exists and its queue is empty. The next request proceeds
   * when `start` returns, without waiting for its promise. A topic that has to be created belongs to `owner`.
   */
  run<Result>(name: string, start: (topic: Topic) => Promise<Result>, owner?: string): Promise<Result> {
    const topic = this.#waiting.has(name) ? undefined : this.#topics.get(name);
    return topic === undefined ? this.#enqueue(name, start, owner) : start(topic);
  }

  async #enqueue<Result>(name: string, start: (topic: Topic) => Promise<Result>, owner?: string): Promise<Result> {
    this.#waiting.set(name, (this.#waiting.get(name) ?? 0) + 1);
    let started: Promise<Result>;
    try {
      started = start(await this.#topics.getOrCreateQueued(name, owner === undefined ? {} : { owner }));
    } finally {
      const remaining = this.#waiting.get(name)! - 1;
      if (remaining === 0) this.#waiting.delete(name);
      else this.#waiting.set(name, remaining);
    }
    return await started;
  }
}

/** The queue of one partition. `count` includes the running conversion. */
interface PartitionQueue {
  readonly mutex: Mutex;
  count: number;
}

/**
 * Schedules the decompression and recompression of batches before they are appended. Each partition's batches are
 * converted in FIFO order, which preserves their append order. Total concurrency is limited, because each conversion
 * can use as much memory as its batch expands to. A partition requests a slot only after its previous batch is done, so
 * it cannot occupy all slots.
 */
export class ConversionQueue {
  readonly #queues = new Map<string, PartitionQueue>();
  readonly #slots = new Semaphore(LIMITS.produceConversionsMax);
  readonly #waits = new FairShare(LIMITS.produceWaitsMax, "produce requests waiting for compression or decompression");

  /** Whether batches of this partition are being prepared: new batches must queue behind them. */
  isBusy(partition: string): boolean {
    return this.#waits.used > 0 && this.#queues.has(partition);
  }

  /**
   * Runs `start` after the partition's earlier conversions. The next one proceeds when `start` resolves, without
   * waiting for `started`.
   */
  async run<Result>(
    partition: string,
    start: () => Promise<{ readonly started: Promise<Result> }>,
    owner: Owner = null,
  ): Promise<Result> {
    if (!this.#waits.tryAdd(owner)) throw this.#waits.error(owner, "Retry later");
    let queue = this.#queues.get(partition);
    if (queue === undefined) this.#queues.set(partition, queue = { mutex: new Mutex(), count: 0 });
    queue.count += 1;
    try {
      const { started } = await queue.mutex.run(() => this.#slots.run(start));
      return await started;
    } finally {
      this.#waits.release(owner);
      queue.count -= 1;
      if (queue.count === 0) this.#queues.delete(partition);
    }
  }
}
