/**
 * Virtual time. Everything in a simulation is an event in one heap, ordered by time and then by scheduling order. Each
 * event runs in its own macrotask, so all promises that it settles run before the next event, in the same order on
 * every runtime.
 */
import type { Cancel } from "../../src/platform/clock.ts";
import { Trace } from "./trace.ts";

/** Resolves in a later macrotask, after the microtask queue is empty. Supplied by the driver for its runtime. */
export type Macrotask = () => Promise<void>;

interface ScheduledEvent {
  readonly timeUs: number;
  readonly sequence: number;
  readonly kind: string;
  readonly payload: number;
  /** Null if the event was canceled. */
  run: (() => void) | null;
}

const isBefore = (a: ScheduledEvent, b: ScheduledEvent): boolean =>
  a.timeUs < b.timeUs || (a.timeUs === b.timeUs && a.sequence < b.sequence);

export class Scheduler {
  readonly trace = new Trace();
  /** Called when an event is added. `runLive` uses it to wake up. */
  onScheduled: (() => void) | null = null;
  readonly #heap: ScheduledEvent[] = [];
  #nowUs = 0;
  #sequence = 0;

  get nowUs(): number {
    return this.#nowUs;
  }

  /** Runs `run` in `delayUs` of virtual time. `payload` goes into the trace. */
  after(delayUs: number, kind: string, run: () => void, payload = 0): Cancel {
    const event: ScheduledEvent = { timeUs: this.#nowUs + delayUs, sequence: this.#sequence++, kind, payload, run };
    this.#push(event);
    this.onScheduled?.();
    return () => event.run = null;
  }

  /**
   * Advances time without running anything, as if every host had been suspended. Overdue events then run in order, and
   * a periodic timer fires once, so days pass at no cost.
   */
  skip(durationUs: number): void {
    this.#nowUs += durationUs;
  }

  /**
   * Runs the next event, or returns false if there is none. The promises that it settles run at the end of the
   * macrotask.
   */
  step(): boolean {
    while (true) {
      const event = this.#pop();
      if (event === undefined) return false;
      if (event.run === null) continue;
      this.#nowUs = Math.max(this.#nowUs, event.timeUs);
      this.trace.record(event.timeUs, event.kind, event.payload);
      event.run();
      return true;
    }
  }

  /** Runs events until `isOver` returns true or none remain. Returns whether `isOver` was reached. */
  async run(macrotask: Macrotask, isOver: () => boolean): Promise<boolean> {
    while (!isOver()) {
      if (!this.step()) return isOver();
      await macrotask();
    }
    return true;
  }

  #push(event: ScheduledEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!isBefore(event, heap[parent]!)) break;
      heap[at] = heap[parent]!;
      at = parent;
    }
    heap[at] = event;
  }

  #pop(): ScheduledEvent | undefined {
    const heap = this.#heap;
    const top = heap[0];
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return top;
    let at = 0;
    while (true) {
      let child = 2 * at + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child += 1;
      if (isBefore(last, heap[child]!)) break;
      heap[at] = heap[child]!;
      at = child;
    }
    heap[at] = last;
    return top;
  }
}

/** Runs the scheduler in the background whenever it has events, for tests that wait in real time. */
export function runLive(scheduler: Scheduler, macrotask: Macrotask): void {
  let isRunning = false;
  const loop = async (): Promise<void> => {
    await macrotask();
    while (scheduler.step()) await macrotask();
    isRunning = false;
  };
  scheduler.onScheduled = () => {
    if (isRunning) return;
    isRunning = true;
    void loop();
  };
}
