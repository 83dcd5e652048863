import { asSentinelError, PlatformError, SentinelError } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { MaintenanceTask } from "./maintenance.ts";
import type { Topic, Topics } from "../topic_registry.ts";

export interface RetentionOptions {
  readonly topics: Topics;
  readonly clock: Clock;
  readonly everyMs: number;
  readonly onError: (error: SentinelError) => void;
}

/**
 * Lets every partition remove the segments that its topic's settings no longer keep: again and again, and at once when the
 * settings of a topic change.
 */
export class Retention implements MaintenanceTask {
  readonly #options: RetentionOptions;
  #cancel: Cancel | null = null;
  #round: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(options: RetentionOptions) {
    this.#options = options;
  }

  start(): void {
    this.#options.topics.onChange.add(this.#applyChange);
    this.#wait();
  }

  stop(): void {
    this.#isStopped = true;
    this.#options.topics.onChange.delete(this.#applyChange);
    this.#cancel?.();
  }

  /** Resolves when the round that was under way is over. */
  get ended(): Promise<void> {
    return this.#round;
  }

  #wait(): void {
    const { topics, clock, everyMs } = this.#options;
    this.#cancel = clock.after(everyMs, () => {
      this.#round = this.#round.then(async () => {
        for (const topic of [...topics.values()]) await this.#apply(topic);
        if (!this.#isStopped) this.#wait();
      });
    });
  }

  readonly #applyChange = (name: string): void => {
    this.#round = this.#round.then(async () => {
      const topic = this.#options.topics.get(name);
      if (topic !== undefined) await this.#apply(topic);
    });
  };

  /** A log that cannot remove its old segments says so when it is written to; the others' turn comes all the same. */
  async #apply({ replicas }: Topic): Promise<void> {
    const { clock, onError } = this.#options;
    for (const replica of replicas) {
      try {
        await replica.applyRetention(clock.nowMs());
      } catch (thrown) {
        if (!(thrown instanceof SentinelError || thrown instanceof PlatformError)) throw thrown;
        onError(asSentinelError(thrown));
      }
    }
  }
}
