import { asSentinelError, PlatformError, SentinelError } from "../../base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../../base/ids.ts";
import type { Settings } from "../../base/settings.ts";
import { LSM_DIRECTORY, type SharedLsmStore } from "../../cluster/shared_lsm_store.ts";
import { type Cancel, type Clock, expiryTimeOf } from "../../platform/clock.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Topic, TopicRegistry } from "../topic_registry.ts";
import type { BrokerCounters } from "../types.ts";
import { Compactor, type CompactorOptions } from "./compactor.ts";
import { Scrubber, type ScrubSource } from "./scrubber.ts";

/**
 * Runs the broker's periodic background tasks on all partitions. The tasks start when the broker is ready, and start no
 * new work after `stop`. Work in progress ends when its log is closed, so the broker awaits it after closing the logs.
 */

/** Asks the group coordinators from which offset of each partition the topic's queues need its records. */
export type RetainedOffsets = (topic: string) => Promise<(partition: PartitionId) => Offset>;

export interface MaintenanceOptions {
  readonly topics: TopicRegistry;
  readonly lsm: SharedLsmStore;
  readonly counters: BrokerCounters;
  readonly settings: Settings;
  readonly retainedOffsets: RetainedOffsets;
  readonly compactableOffset?: CompactorOptions["compactableOffset"];
  /** Receives background errors that belong to no request. */
  readonly onError: (error: SentinelError) => void;
}

export class Maintenance {
  readonly retention: Retention;
  readonly #tasks: readonly MaintenanceTask[];

  constructor(platform: Platform, options: MaintenanceOptions) {
    const { topics, lsm, counters, settings, retainedOffsets, compactableOffset, onError } = options;
    const { clock } = platform;
    this.retention = new Retention({
      topics,
      clock,
      retainedOffsets: (topic) =>
        retainedOffsets(topic).catch((thrown: unknown) => {
          const { code, message } = asSentinelError(thrown);
          onError(new SentinelError(code, `Retention of ${topic} is postponed until its queues respond: ${message}`));
          throw thrown;
        }),
      everyMs: settings.retentionCheckMs,
      onError: () => counters.errors += 1,
    });
    const tasks: MaintenanceTask[] = [
      this.retention,
      new Compactor(platform, {
        topics,
        counters,
        compactableOffset,
        everyMs: settings.compactionCheckMs,
        onFailure: onError,
      }),
    ];
    if (settings.scrubBytesPerSecond > 0 && !settings.memory) {
      tasks.push(
        new Scrubber(platform, {
          sources: () => scrubSources(topics, lsm),
          counters,
          dataPath: settings.data,
          bytesPerSecond: settings.scrubBytesPerSecond,
          periodMs: settings.scrubPeriodMs,
          checkMs: settings.scrubCheckMs,
          onCorruptionFound: onError,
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

function scrubSources(topics: TopicRegistry, lsm: SharedLsmStore): ScrubSource[] {
  const sources: ScrubSource[] = [];
  if (lsm.scrubbing !== null) {
    sources.push({ name: LSM_DIRECTORY, scrubbing: lsm.scrubbing, onCorruption: () => lsm.onCorruption() });
  }
  for (const replica of [topics.metadataReplica, ...[...topics.values()].flatMap(({ replicas }) => replicas)]) {
    const { topic, partition, scrubbing } = replica;
    const onCorruption = (error: SentinelError): void => replica.onCorruption?.(error);
    if (scrubbing) sources.push({ name: partitionName(topic, partition), scrubbing, onCorruption });
  }
  return sources;
}

/** A periodic background task. */
export interface MaintenanceTask {
  start(): void;
  /** Starts no new work. Idempotent. */
  stop(): void;
  /** Resolves when the work in progress has finished. Await it after all logs are closed. */
  readonly ended: Promise<void>;
}

export interface RetentionOptions {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly everyMs: number;
  readonly retainedOffsets: RetainedOffsets;
  readonly onError: (error: SentinelError) => void;
}

/**
 * Deletes the segments that exceed their topic's retention limits. Runs periodically, and immediately when a topic's
 * config changes.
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

  /** Resolves when the round in progress has finished. */
  get ended(): Promise<void> {
    return this.#round;
  }

  /** Runs an additional round after the one in progress. */
  runNow(): Promise<void> {
    return this.#round = this.#round.then(() => this.#applyAll());
  }

  async #applyAll(): Promise<void> {
    for (const topic of [...this.#options.topics.values()]) await this.#apply(topic);
  }

  #wait(): void {
    const { clock, everyMs } = this.#options;
    this.#cancel = clock.after(everyMs, () => {
      this.#round = this.#round.then(async () => {
        await this.#applyAll();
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

  /** A failure does not stop retention for other partitions. The failed log reports its error on the next write. */
  async #apply({ replicas, entry, settings }: Topic): Promise<void> {
    const { clock, retainedOffsets, onError } = this.#options;
    const mustAsk = settings.replica.retainsUnfinished && !this.#isStopped && replicas.some(({ isLeader }) => isLeader);
    // Without a response from every coordinator, nothing is deleted because of its age.
    const retainedFrom = mustAsk ? await retainedOffsets(entry.name).catch(() => null) : null;
    for (const replica of replicas) {
      try {
        await replica.applyRetention(expiryTimeOf(clock), retainedFrom?.(replica.partition) ?? 0);
      } catch (thrown) {
        if (!(thrown instanceof SentinelError || thrown instanceof PlatformError)) throw thrown;
        onError(asSentinelError(thrown));
      }
    }
  }
}
