/**
 * Delivers timers, disk completions and network data to a simulated process. While the process is paused (SIGSTOP), its
 * kernel keeps working and events are queued. They are delivered in order when it resumes.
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

  /** Runs the callback now, or when the process resumes. */
  sleep(callback: () => void): void {
    if (this.#held === null) callback();
    else this.#held.push(callback);
  }

  stop(): void {
    this.#held ??= [];
  }

  resume(): void {
    const held = this.#held ?? [];
    this.#held = null;
    // One event per callback, so that the promises settled by each one run before the next.
    for (const [at, callback] of held.entries()) this.#scheduler.after(at, "held", () => this.sleep(callback));
  }
}
