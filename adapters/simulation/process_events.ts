/**
 * What a process hears of the world: timers, answers of its disk, bytes of its connections. A stopped process (SIGSTOP)
 * hears all of it when it goes on, in its order; meanwhile its kernel works on.
 */
import type { Scheduler } from "./scheduler.ts";

export class ProcessEventQueue {
  readonly #scheduler: Scheduler;
  /** Callbacks that wait until the process resumes; null while it runs. */
  #held: (() => void)[] | null = null;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get isStopped(): boolean {
    return this.#held !== null;
  }

  /** Now, or when the process goes on. */
  pass(hear: () => void): void {
    if (this.#held === null) hear();
    else this.#held.push(hear);
  }

  stop(): void {
    this.#held ??= [];
  }

  goOn(): void {
    const held = this.#held ?? [];
    this.#held = null;
    // One event each: all promises that one of them settles have their say before the next.
    for (const [at, hear] of held.entries()) this.#scheduler.after(at, "held", () => this.pass(hear));
  }
}
