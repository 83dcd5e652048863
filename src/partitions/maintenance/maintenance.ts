import { asSentinelError, PlatformError, SentinelError } from "../../base/errors.ts";
import { partitionName } from "../../base/ids.ts";
import type { Settings } from "../../base/settings.ts";
import { LSM_DIRECTORY, type SharedLsmStore } from "../../cluster/shared_lsm_store.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Topic, TopicRegistry } from "../topic_registry.ts";
import type { BrokerCounters } from "../types.ts";
import { Compactor } from "./compactor.ts";
import { Scrubber, type ScrubSource } from "./scrubber.ts";

/**
 * The broker's periodic background work on all partitions. Everything begins when the broker is ready
 * and begins nothing more when it stops; what is under way then ends with the logs that it works on, and is waited for
 * behind them.
 */

export interface MaintenanceOptions {
  readonly topics: TopicRegistry;
  readonly tree: SharedLsmStore;
  readonly counters: BrokerCounters;
  readonly settings: Settings;
  /** Told what no request can be answered with. */
  readonly onError: (error: SentinelError) => void;
}

export class Maintenance {
  readonly #tasks: readonly MaintenanceTask[];

  constructor(platform: Platform, { topics, tree, counters, settings, onError }: MaintenanceOptions) {
    const { clock } = platform;
    const tasks: MaintenanceTask[] = [
      new Retention({ topics, clock, everyMs: settings.retentionCheckMs, onError: () => counters.errors += 1 }),
      new Compactor(platform, { topics, counters, everyMs: settings.compactionCheckMs, onFailure: onError }),
    ];
    if (settings.scrubBytesPerSecond > 0 && !settings.memory) {
      tasks.push(
        new Scrubber(platform, {
          sources: () => scrubSources(topics, tree),
          counters,
          dataPath: settings.data,
          bytesPerSecond: settings.scrubBytesPerSecond,
          periodMs: settings.scrubPeriodMs,
          checkMs: settings.scrubCheckMs,
          onDamage: onError,
        }),
      );
    }
    this.#tasks = tasks;
  }

  start(): void {
    for (const task of this.#tasks) task.start();
  }

  stop(): void {
    for (const task of this.#tasks) task.stop();
  }

  get ended(): Promise<void> {
    return Promise.all(this.#tasks.map((task) => task.ended)).then(() => {});
  }
}

function scrubSources(topics: TopicRegistry, tree: SharedLsmStore): ScrubSource[] {
  const sources: ScrubSource[] = [];
  if (tree.scrubbing !== null) {
    sources.push({ name: LSM_DIRECTORY, scrubbing: tree.scrubbing, onCorruption: () => tree.onCorruption() });
  }
  for (const replica of [topics.metadataReplica, ...[...topics.values()].flatMap(({ replicas }) => replicas)]) {
    const { topic, partition, scrubbing } = replica;
    const onCorruption = (error: SentinelError): void => replica.onCorruption?.(error);
    if (scrubbing) sources.push({ name: partitionName(topic, partition), scrubbing, onCorruption });
  }
  return sources;
}

/** What runs beside a broker's callers, again and again. */
export interface MaintenanceTask {
  start(): void;
  /** Begins nothing more. Idempotent. */
  stop(): void;
  /** Resolves when what was under way is over; asked when every log is closed. */
  readonly ended: Promise<void>;
}

export interface RetentionOptions {
  readonly topics: TopicRegistry;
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
