/** Concurrency primitives built on promises: locks, bounded parallelism, cancellation and timeouts. */
import { SentinelError } from "./errors.ts";

/** Runs tasks one at a time, in FIFO order. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(work);
    // The next task runs even if this one fails. The failure is reported to this task's caller.
    this.#last = result.then(ignore, ignore);
    return result;
  }
}

function ignore(): void {}

/** Limits the number of concurrent tasks. Waiters are served in FIFO order. The caller must bound the queue. */
export class Semaphore {
  /** In arrival order. */
  readonly #waiting = new Set<() => void>();
  #freePermits: number;

  constructor(permits: number) {
    this.#freePermits = permits;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#freePermits > 0) this.#freePermits -= 1;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    try {
      return await work();
    } finally {
      // Pass the permit directly to the oldest waiter, so that a new caller cannot overtake it.
      const [next] = this.#waiting;
      if (next === undefined) this.#freePermits += 1;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }
}

/** A mutex per key: tasks with the same key run one at a time, in FIFO order. */
export class KeyedMutex {
  readonly #last = new Map<string, Promise<void>>();

  /** Queues `work` after the earlier tasks for this key. `work` must not reject. */
  enqueue(name: string, work: () => Promise<void>): void {
    const tail = (this.#last.get(name) ?? Promise.resolve()).then(work).then(() => {
      if (this.#last.get(name) === tail) this.#last.delete(name);
    });
    this.#last.set(name, tail);
  }

  /** Like `enqueue`, but returns the task's result or error to the caller. */
  run<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => this.enqueue(name, () => work().then(resolve, reject)));
  }

  /** True if no task is running or queued. */
  get isIdle(): boolean {
    return this.#last.size === 0;
  }

  /** Resolves when all tasks queued so far for this key have finished. */
  async whenDone(name: string): Promise<void> {
    await this.#last.get(name);
  }

  async whenAllDone(): Promise<void> {
    await Promise.all(this.#last.values());
  }
}

/** The default concurrency of `inParallel`. It leaves I/O threads for the syncs that clients wait for. */
export const DISK_WORKERS = 8;

/**
 * Runs `work` for each index from 0 to `count` − 1, at most `workers` at a time. After a failure no new task
 * starts, and the first error is thrown once the tasks in flight have finished.
 */
export async function inParallel(
  count: number,
  work: (at: number) => Promise<void>,
  workers = DISK_WORKERS,
): Promise<void> {
  let next = 0;
  const failures: unknown[] = [];
  const runner = async (): Promise<void> => {
    while (next < count && failures.length === 0) {
      const at = next;
      next += 1;
      try {
        await work(at);
      } catch (thrown) {
        failures.push(thrown);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(count, workers) }, runner));
  if (failures.length > 0) throw failures[0];
}

/** A condition variable. Waiters must check their condition again after waking up. */
export class Condition {
  #waiting: (() => void)[] = [];

  /** Resolves at the next `notifyAll`. */
  wait(): Promise<void> {
    return new Promise((resolve) => void this.#waiting.push(resolve));
  }

  notifyAll(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }
}

/** A wait that can be ended early. */
export interface Cancelable {
  cancel(): void;
}

/** Tracks waits so that they can be canceled when their connection closes or the broker shuts down. */
export interface WaitTracker {
  track(wait: Cancelable): void;
  untrack(wait: Cancelable): void;
}

/**
 * Resolves with the result of `work`, or with `fallback` if the wait is canceled first. Canceling does not stop `work`:
 * for example, a rebalance keeps waiting for a member after the member's connection has closed.
 */
export function withCancel<Result>(work: Promise<Result>, fallback: Result, waits: WaitTracker): Promise<Result> {
  return new Promise((resolve, reject) => {
    const wait: Cancelable = { cancel: () => resolve(fallback) };
    const settled = () => waits.untrack(wait);
    work.then(resolve, reject).then(settled, settled);
    waits.track(wait);
  });
}

/**
 * Runs `start` and rejects with `timed_out` if it takes longer than `timeoutMs`. As with Kafka's admin APIs, the
 * operation continues after the timeout, and it is not started at all if `timeoutMs` is 0 or negative.
 */
export function withTimeout<Result>(
  clock: { after(delayMs: number, callback: () => void): () => void },
  timeoutMs: number,
  start: () => Result | Promise<Result>,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timedOut = (): void => reject(new SentinelError("timed_out", `Request timed out after ${timeoutMs} ms`));
    if (timeoutMs <= 0) return timedOut();
    const cancel = clock.after(timeoutMs, timedOut);
    Promise.resolve().then(start).then((result) => {
      cancel();
      resolve(result);
    }, (thrown: unknown) => {
      cancel();
      reject(thrown as Error);
    });
  });
}

/** A wait that its caller can cancel. After `cancel()`, `result` resolves with whatever is available. */
export interface Pending<Result> extends Cancelable {
  readonly result: Promise<Result>;
}
