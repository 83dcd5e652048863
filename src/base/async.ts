import { SentinelError } from "./errors.ts";

/** Runs one piece of work at a time, in the order of asking. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(work);
    // The next one runs whatever became of this one; its own caller hears of a failure.
    this.#last = result.then(ignore, ignore);
    return result;
  }
}

function ignore(): void {}

/** Runs a few pieces of work at a time, in the order of asking. The caller must bound the queue. */
export class Semaphore {
  /** The longest waiting first. */
  readonly #waiting = new Set<() => void>();
  #freePlaces: number;

  constructor(places: number) {
    this.#freePlaces = places;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#freePlaces > 0) this.#freePlaces -= 1;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    try {
      return await work();
    } finally {
      // The place goes straight to the longest waiting: nobody can slip in between.
      const [next] = this.#waiting;
      if (next === undefined) this.#freePlaces += 1;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }
}

/** Work on things that have names: for each name one piece after another. */
export class Turns {
  readonly #last = new Map<string, Promise<void>>();

  /** Runs `work` when all that was asked for before under this name has ended. `work` must not fail. */
  take(name: string, work: () => Promise<void>): void {
    const mine = (this.#last.get(name) ?? Promise.resolve()).then(work).then(() => {
      if (this.#last.get(name) === mine) this.#last.delete(name);
    });
    this.#last.set(name, mine);
  }

  /** The same for work whose caller hears what became of it. */
  run<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => this.take(name, () => work().then(resolve, reject)));
  }

  /** Whether nothing is under way. */
  get isIdle(): boolean {
    return this.#last.size === 0;
  }

  /** Resolves when all that was asked for under this name has ended. */
  async whenDone(name: string): Promise<void> {
    await this.#last.get(name);
  }

  async whenAllDone(): Promise<void> {
    await Promise.all(this.#last.values());
  }
}

/** More would only queue for the disk. */
export const DISK_WORKERS = 8;

/** Runs `work` for 0 … count − 1, a few at a time; after a failure nothing is begun, and it fails when all under way has ended. */
export async function inParallel(count: number, work: (at: number) => Promise<void>): Promise<void> {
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
  await Promise.all(Array.from({ length: Math.min(count, DISK_WORKERS) }, runner));
  if (failures.length > 0) throw failures[0];
}

/** Waiting for the next step of somebody else's work, whatever it brought. */
export class Condition {
  #waiting: (() => void)[] = [];

  /** Resolves at the next `note`; the caller then checks again. */
  wait(): Promise<void> {
    return new Promise((resolve) => void this.#waiting.push(resolve));
  }

  note(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }
}

/** Something that waits, and answers with what there is when it is told to. */
export interface Cancelable {
  cancel(): void;
}

/** Where waits are kept, so that the end of a connection or a stop of the broker ends them. */
export interface WaitKeeper {
  track(wait: Cancelable): void;
  untrack(wait: Cancelable): void;
}

/**
 * The answer that `work` comes to, or `ended` when the connection ends or the broker stops before. The request itself
 * goes on: a group waits for its members as long as it has promised, whatever becomes of their connections.
 */
export function untilEnd<Answer>(work: Promise<Answer>, ended: Answer, waits: WaitKeeper): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const wait: Cancelable = { cancel: () => resolve(ended) };
    const settled = () => waits.untrack(wait);
    work.then(resolve, reject).then(settled, settled);
    waits.track(wait);
  });
}

/**
 * Kafka's administrative requests say how long they wait for what they begin. When the time is over the answer is
 * `timed_out`, and the work goes on: a client that asks again finds out how it ended. With no time at all, the work is
 * not started.
 */
export function withinTimeout<Result>(
  clock: { after(delayMs: number, callback: () => void): () => void },
  timeoutMs: number,
  begin: () => Result | Promise<Result>,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timedOut = (): void => reject(new SentinelError("timed_out", `It was not done within ${timeoutMs} ms`));
    if (timeoutMs <= 0) return timedOut();
    const cancel = clock.after(timeoutMs, timedOut);
    Promise.resolve().then(begin).then((result) => {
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
