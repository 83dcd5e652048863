/** Implements `LeasesApi`: repeats a `Poll` until it finds records or its time is up, and applies workers' changes. */
import { KeyedMutex } from "../../../base/async.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Replica } from "../../../cluster/replica.ts";
import { assertNotInternal } from "../../../metadata/internal_topics.ts";
import type { Clock } from "../../../platform/clock.ts";
import { leaderLogs, watchLeaderLogs } from "../../runtime/partition_client.ts";
import { isNoOp } from "./lease_changes.ts";
import type { AcquiredLease, AcquireRequest, LeasesApi, PendingLeases } from "./leases_api.ts";
import { Poll } from "./poll.ts";
import { QueueHandle, type QueueOptions } from "./queue_context.ts";
import { QueueTimers } from "./queue_timers.ts";
import type { ChangeOutcome, LeaseChange } from "./types.ts";

/** The long poll of one request. */
class LongPoll {
  #wake: (() => void) | null = null;
  #isWoken = false;
  isCancelled = false;
  readonly topics: readonly string[];
  /** Equal for polls that can take the same records. */
  readonly topicsKey: string;

  constructor(topics: readonly string[]) {
    this.topics = topics;
    this.topicsKey = topics.join();
  }

  readonly wake = (): void => {
    this.#isWoken = true;
    this.#wake?.();
  };

  end(): void {
    this.isCancelled = true;
    this.wake();
  }

  /** Waits up to `msMax` for `wake`. Returns immediately if `wake` was called since the previous wait. */
  async waitForWake(clock: Clock, msMax: number): Promise<void> {
    if (!this.#isWoken) {
      const cancel = clock.after(msMax, this.wake);
      await new Promise<void>((resolve) => this.#wake = resolve);
      cancel();
    }
    this.#wake = null;
    this.#isWoken = false;
  }
}

export class LeaseService implements LeasesApi {
  readonly timers = new QueueTimers((groupId) => this.wake(groupId));
  readonly #options: QueueOptions;
  readonly #locks = new KeyedMutex();
  /** The long polls of each group, oldest first. */
  readonly #waits = new Map<string, Set<LongPoll>>();
  #rotation = 0;
  #isStopping = false;

  constructor(options: QueueOptions) {
    this.#options = options;
  }

  acquire(groupId: string, request: AcquireRequest): PendingLeases {
    const wait = new LongPoll(request.topics);
    return { result: this.#acquire(groupId, request, wait), cancel: () => wait.end() };
  }

  async change(groupId: string, changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]> {
    const queue = await QueueHandle.open(this.#options, groupId);
    // An unknown group has no leases.
    if (queue.group === undefined) return changes.map((change) => ({ error: isNoOp(change) ? null : "lease_fenced" }));
    let outcomes: readonly ChangeOutcome[] = [];
    const stored = queue.submit((leases, requestId, now) => outcomes = leases.change(changes, requestId, now));
    // A grant is written after these changes, so the next poll can read its records during this write.
    if (changes.some(({ kind }) => kind !== "extend")) this.wake(groupId);
    this.timers.schedule(queue);
    await stored;
    return outcomes;
  }

  /** Wakes the oldest long poll for each list of topics. It wakes the next one when it ends. */
  wake(groupId: string): void {
    const woken = new Set<string>();
    for (const wait of this.#waits.get(groupId) ?? []) {
      if (!woken.has(wait.topicsKey)) wait.wake();
      woken.add(wait.topicsKey);
    }
  }

  /** Wakes the long polls that wait for a topic, because it was created or has new partitions. */
  onTopicChanged(name: string): void {
    for (const waits of this.#waits.values()) for (const wait of waits) if (wait.topics.includes(name)) wait.wake();
    this.timers.onTopicChanged(name);
  }

  /** Completes all long polls. Later requests return without waiting. */
  stop(): void {
    this.#isStopping = true;
    this.timers.stop();
    for (const waits of this.#waits.values()) for (const wait of waits) wait.end();
  }

  // -- Internals ------------------------------------------------------------------------------------------------------

  async #acquire(groupId: string, request: AcquireRequest, wait: LongPoll): Promise<readonly AcquiredLease[]> {
    const { clock } = this.#options;
    for (const topic of request.topics) assertNotInternal(topic);
    const queue = await QueueHandle.open(this.#options, groupId);
    const deadlineMs = clock.monotonicMs() + request.waitMs;
    let watch: Watch | null = null;
    // An empty response would make a draining worker stop, although the next job is about to become ready.
    let awaitsMove = request.waitMs === 0 && queue.leases?.isBlockedByDeadRecords(queue.now) === true;
    try {
      while (true) {
        const poll = new Poll(queue, request, this.#locks);
        const acquired = await poll.run(this.#rotation++);
        if (acquired.length > 0 || wait.isCancelled || this.#isStopping) return acquired;
        if (poll.shouldRepeat) continue;
        this.timers.schedule(queue);
        if (awaitsMove) {
          awaitsMove = false;
          void this.timers.whenMoved(queue).then(wait.wake);
          await wait.waitForWake(clock, LIMITS.deadLetterWaitMsMax);
          if (wait.isCancelled) return [];
          continue;
        }
        const leftMs = deadlineMs - clock.monotonicMs();
        if (leftMs <= 0) return [];
        const replicas = queue.replicas(request.topics);
        if (watch?.replicas.length !== replicas.length || replicas.some((each, at) => each !== watch!.replicas[at])) {
          // Poll once more before sleeping, because records may have arrived before the listeners were registered.
          if (watch === null) this.#listen(queue, wait);
          watch?.cancel();
          watch = { replicas, cancel: () => {} };
          watch = await this.#watch(replicas, leftMs, wait);
          continue;
        }
        await wait.waitForWake(clock, leftMs);
        if (wait.isCancelled) return [];
      }
    } finally {
      this.timers.schedule(queue);
      watch?.cancel();
      if (watch !== null) this.#unlisten(queue, wait);
    }
  }

  /** Wakes the poll when one of the partitions grows. */
  async #watch(replicas: readonly Replica[], waitMs: number, { wake }: LongPoll): Promise<Watch> {
    const client = this.#options.partitionClient();
    const unwatch = watchLeaderLogs(client, await leaderLogs(client, replicas), waitMs, wake);
    for (const replica of replicas) replica.onAdvance.add(wake);
    const cancel = (): void => {
      unwatch();
      for (const replica of replicas) replica.onAdvance.delete(wake);
    };
    return { replicas, cancel };
  }

  #listen({ groupId, machine }: QueueHandle, wait: LongPoll): void {
    machine.unloadListeners.add(wait.wake);
    const waits = this.#waits.get(groupId);
    if (waits === undefined) this.#waits.set(groupId, new Set([wait]));
    else waits.add(wait);
  }

  #unlisten({ groupId, machine }: QueueHandle, wait: LongPoll): void {
    machine.unloadListeners.delete(wait.wake);
    const waits = this.#waits.get(groupId)!;
    waits.delete(wait);
    if (waits.size === 0) this.#waits.delete(groupId);
    else this.wake(groupId);
  }
}

interface Watch {
  readonly replicas: readonly Replica[];
  readonly cancel: () => void;
}
