/**
 * The background log cleaner. It periodically finds the partitions that are due for compaction, compacts them in order
 * of dirty ratio (the "filthiest" first, as in Kafka's LogCleaner), and repeats until none is due. It compacts one
 * partition at a time, because a pass reads and writes entire segments and its key map is the broker's largest
 * allocation.
 */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { type Offset, partitionName } from "../../base/ids.ts";
import type { Replica } from "../../cluster/replica.ts";
import { type Cancel, type Clock, expiryTimeOf, timeBoundsOf } from "../../platform/clock.ts";
import type { Platform } from "../../platform/platform.ts";
import type { CompactionTools } from "../../storage/log_compaction.ts";
import type { MaintenanceTask } from "./maintenance.ts";
import type { TopicRegistry } from "../topic_registry.ts";
import type { BrokerCounters } from "../types.ts";

export interface CompactorOptions {
  readonly topics: TopicRegistry;
  readonly counters: BrokerCounters;
  readonly everyMs: number;
  /** The offset below which a replica may be compacted. Default: no limit. */
  readonly compactableOffset?: ((replica: Replica) => Offset) | undefined;
  /** Called when a partition cannot be compacted. The partition is retried after a backoff. */
  readonly onFailure: (error: SentinelError) => void;
}

export class Compactor implements MaintenanceTask {
  readonly #options: CompactorOptions;
  readonly #clock: Clock;
  readonly #tools: CompactionTools;
  /** The partitions that failed, with the monotonic time of their next attempt. */
  readonly #failed = new Map<Replica, number>();
  #cancel: Cancel | null = null;
  #round: Promise<void> = Promise.resolve();
  #isStopping = false;

  constructor(
    { clock, compression, random }: Pick<Platform, "clock" | "compression" | "random">,
    options: CompactorOptions,
  ) {
    this.#options = options;
    this.#clock = clock;
    const seed = new DataView(new ArrayBuffer(8));
    random.fill(new Uint8Array(seed.buffer));
    this.#tools = { compression, seed: [seed.getUint32(0), seed.getUint32(4)] };
  }

  start(): void {
    if (this.#isStopping) return;
    this.#cancel = this.#clock.after(this.#options.everyMs, () => {
      this.#round = this.#run().then(() => this.start());
    });
  }

  /** Starts no new work. A pass in progress ends when its log is closed, so close the logs and then await `ended`. */
  stop(): void {
    this.#isStopping = true;
    this.#cancel?.();
  }

  /** Resolves when the round in progress has finished. */
  get ended(): Promise<void> {
    return this.#round;
  }

  /** Compacts until nothing is due. A partition is revisited only while its passes make progress. */
  async #run(): Promise<void> {
    const done = new Set<Replica>();
    this.#forgetClosed();
    for (let due = await this.#findDue(done); due.length > 0; due = await this.#findDue(done)) {
      for (const replica of due) {
        if (!this.#isStopping && !await this.#compact(replica)) done.add(replica);
      }
    }
    this.#options.counters.compactionFailedPartitions = this.#failed.size;
  }

  /** Returns the partitions that are due, dirtiest first. Returns none during shutdown. */
  async #findDue(done: ReadonlySet<Replica>): Promise<Replica[]> {
    const nowMs = expiryTimeOf(this.#clock);
    const found: { readonly replica: Replica; readonly dirtyRatio: number }[] = [];
    for (const replica of this.#compacted()) {
      if (this.#isStopping) return [];
      if (done.has(replica) || this.#isBackingOff(replica)) continue;
      try {
        const need = await replica.compaction?.need(nowMs, this.#options.compactableOffset?.(replica)) ?? null;
        if (need?.isDue && need.dirtyRatio > 0) found.push({ replica, dirtyRatio: need.dirtyRatio });
      } catch (thrown) {
        this.#recordFailure(replica, thrown);
      }
    }
    return found.sort((left, right) => right.dirtyRatio - left.dirtyRatio).map(({ replica }) => replica);
  }

  *#compacted(): Generator<Replica> {
    for (const topic of [...this.#options.topics.values()]) {
      if (topic.settings.isCompacted) yield* topic.replicas;
    }
  }

  /** Returns false if the partition can make no further progress in this round. */
  async #compact(replica: Replica): Promise<boolean> {
    const { counters } = this.#options;
    const clock = this.#clock;
    const time = timeBoundsOf(clock);
    // Without the time, a pass can neither expire tombstones nor set their delete horizon.
    if (time === null) return false;
    const startedMs = clock.monotonicMs();
    try {
      const upTo = this.#options.compactableOffset?.(replica);
      const result = await replica.compaction!.compact(time.earliestMs, this.#tools, time.latestMs, upTo);
      counters.compactionReadBytes += result.readBytes;
      counters.compactionWrittenBytes += result.writtenBytes;
      counters.compactionRemovedRecords += result.removedRecords;
      if (result.outcome !== "compacted") return false;
      counters.compactionPasses += 1;
      this.#failed.delete(replica);
      return true;
    } catch (thrown) {
      this.#recordFailure(replica, thrown);
      return false;
    } finally {
      counters.compactionMs += clock.monotonicMs() - startedMs;
    }
  }

  #isBackingOff(replica: Replica): boolean {
    const untilMs = this.#failed.get(replica);
    return untilMs !== undefined && this.#clock.monotonicMs() < untilMs;
  }

  #recordFailure(replica: Replica, thrown: unknown): void {
    if (!(thrown instanceof SentinelError)) throw thrown;
    const isNew = !this.#failed.has(replica);
    this.#failed.set(replica, this.#clock.monotonicMs() + LIMITS.compactionRetryMs);
    this.#options.counters.compactionFailures += 1;
    // Report only the first failure, because retries usually fail in the same way.
    if (isNew) {
      const name = partitionName(replica.topic, replica.partition);
      this.#options.onFailure(
        new SentinelError(thrown.code, `${name} cannot be compacted: ${thrown.message}`, { cause: thrown }),
      );
    }
  }

  #forgetClosed(): void {
    const open = new Set(this.#compacted());
    for (const replica of [...this.#failed.keys()]) if (!open.has(replica)) this.#failed.delete(replica);
  }
}
