/** Acts when a lease expires or becomes due: wakes the waiting polls, and moves dead letters without waiting for one. */
import { asSentinelError, SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Cancel } from "../../../platform/clock.ts";
import type { GroupStateMachine } from "../group_state_machine.ts";
import { moveDeadLetters } from "./dead_letter_mover.ts";
import { deadLetterTopic } from "./dead_letters.ts";
import type { QueueHandle } from "./queue_context.ts";

const PROBLEM = "dead-letters";

/** Exists only while the group has a timer, dead records or parked records. */
interface Task {
  readonly queue: QueueHandle;
  cancel: Cancel | null;
  dueMs: number;
  isMoving: boolean;
  /** Called after the next step of the move, or when it ends. */
  readonly waiters: (() => void)[];
  /** After a failed move: the current backoff, and when to try again. */
  backoffMs: number;
  retryAtMs: number;
}

export class QueueTimers {
  readonly #wake: (groupId: string) => void;
  readonly #tasks = new Map<string, Task>();
  #isStopped = false;

  constructor(wake: (groupId: string) => void) {
    this.#wake = wake;
  }

  /** Call this after every change to the group's leases. */
  schedule(queue: QueueHandle): void {
    if (this.#isStopped || queue.machine.isUnloaded) return;
    const { groupId, leases, now } = queue;
    const task = this.#tasks.get(groupId) ??
      { queue, cancel: null, dueMs: Infinity, isMoving: false, waiters: [], backoffMs: 0, retryAtMs: 0 };
    this.#tasks.set(groupId, task);
    let dueMs = leases?.nextChangeMs(now) ?? Infinity;
    let [dead, parked] = [0, 0];
    for (const leased of leases?.all() ?? []) {
      dead += leased.counts(now).dead;
      parked += leased.counts(now).parked;
    }
    if (dead === 0) leases?.problems.delete(PROBLEM);
    if (parked === 0) leases?.problems.delete("rejected");
    if (dead > 0 && !task.isMoving) {
      if (task.retryAtMs <= now.monotonicMs) void this.#move(task);
      else dueMs = Math.min(dueMs, task.retryAtMs);
    }
    if (dueMs < task.dueMs) this.#arm(task, dueMs);
    // A timer that is due must still wake the polls.
    const isIdle = dueMs === Infinity && task.dueMs > now.monotonicMs && !task.isMoving && parked === 0;
    if (isIdle) this.#remove(task);
  }

  /** Waits until the records that are dead now have been moved, or the current move has ended. */
  async whenMoved({ groupId, leases, now }: QueueHandle): Promise<void> {
    const task = this.#tasks.get(groupId);
    if (task === undefined || leases === undefined) return;
    let target = leases.deliveries.deadLettered;
    for (const leased of leases.all()) target += leased.counts(now).dead;
    while (task.isMoving && leases.deliveries.deadLettered < target) {
      await new Promise<void>((resolve) => task.waiters.push(resolve));
    }
  }

  /** Retries a failed move immediately, because the owner has changed. */
  retryNow(queue: QueueHandle): void {
    const task = this.#tasks.get(queue.groupId);
    if (task !== undefined) task.retryAtMs = 0;
    this.schedule(queue);
  }

  /** Retries the records that this topic has rejected. */
  onTopicChanged(name: string): void {
    for (const { queue } of [...this.#tasks.values()]) {
      if (queue.leases?.problems.has("rejected") !== true) continue;
      for (const leased of queue.leases.all()) {
        if (deadLetterTopic(leased.redrive?.source ?? leased.topic, queue.groupId) === name) leased.unpark(true);
      }
      this.schedule(queue);
    }
  }

  onUnloaded(machine: GroupStateMachine): void {
    for (const task of [...this.#tasks.values()]) if (task.queue.machine === machine) this.#remove(task);
  }

  stop(): void {
    this.#isStopped = true;
    for (const task of [...this.#tasks.values()]) this.#remove(task);
  }

  #arm(task: Task, dueMs: number): void {
    const { queue } = task;
    task.cancel?.();
    task.dueMs = dueMs;
    task.cancel = queue.options.clock.after(Math.max(1, Math.ceil(dueMs - queue.now.monotonicMs)), () => {
      task.cancel = null;
      task.dueMs = Infinity;
      this.#wake(queue.groupId);
      this.schedule(queue);
    });
  }

  #remove(task: Task): void {
    task.cancel?.();
    this.#tasks.delete(task.queue.groupId);
  }

  async #move(task: Task): Promise<void> {
    const { queue } = task;
    task.isMoving = true;
    let failure: SentinelError | null = null;
    const notify = (): void => task.waiters.splice(0).forEach((resolve) => resolve());
    for (const leased of [...queue.leases?.all() ?? []]) {
      try {
        await moveDeadLetters(queue, leased, () => {
          this.#wake(queue.groupId);
          notify();
        });
      } catch (thrown) {
        failure ??= asSentinelError(thrown);
      }
    }
    task.isMoving = false;
    notify();
    // The next coordinator moves the rest.
    if (this.#isStopped || queue.machine.isUnloaded) return;
    const { deadLetterRetryMsMin, deadLetterRetryMs } = LIMITS;
    task.backoffMs = failure === null ? 0 : Math.min(deadLetterRetryMs, 2 * task.backoffMs || deadLetterRetryMsMin);
    task.retryAtMs = queue.now.monotonicMs + task.backoffMs;
    const problems = queue.leases?.problems;
    if (failure === null) problems?.delete(PROBLEM);
    else {
      const detail = `Cannot move the dead letters of group ${queue.name}: ${failure.message}`;
      if (problems?.has(PROBLEM) === false) {
        queue.options.onError(new SentinelError(failure.code, detail, { cause: failure }));
      }
      problems?.set(PROBLEM, detail);
    }
    this.schedule(queue);
  }
}
