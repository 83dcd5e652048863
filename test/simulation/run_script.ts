/** One run from its script to its outcome: the driver's loop, one event a macrotask. */
import type { Macrotask } from "../../adapters/simulation/scheduler.ts";
import type { TracedEvent } from "../../adapters/simulation/trace.ts";
import type { Probes } from "./probes.ts";
import type { Script } from "./script.ts";
import type { SimulatedRun } from "./simulated_run.ts";
import { worldOf } from "./worlds.ts";

export interface RunOutcome {
  readonly violation: Error | null;
  readonly events: number;
  readonly virtualMs: number;
  readonly traceHash: string;
  readonly probes: Probes<string>;
  /** The faults that this run could have. */
  readonly faults: readonly string[];
  readonly decisions: ReadonlyMap<string, string>;
  readonly lastEvents: readonly TracedEvent[];
}

/** A run that goes on for so many events does not end by itself. */
const EVENTS_MAX = 5_000_000;
const SHOWN_EVENTS = 40;

/** What went wrong outside of any promise that the world waits for; the process's own hook reports it here. */
export class StrayFailures {
  current: SimulatedRun | null = null;

  note(thrown: unknown): void {
    this.current?.fail(thrown);
  }
}

export async function runScript(script: Script, macrotask: Macrotask, stray: StrayFailures): Promise<RunOutcome> {
  const world = new (worldOf(script.scenario).Run)(script);
  stray.current = world;
  void world.guard(() => world.play());
  const { scheduler } = world;
  const { trace } = scheduler;
  await macrotask();
  while (!world.isDone && world.violation === null) {
    if (script.eventsMax > 0 && trace.count >= script.eventsMax) world.isEnding = true;
    try {
      if (!scheduler.step()) world.violate("I52", "nothing happens any more, and the run is not over");
      await macrotask();
      world.look();
    } catch (thrown) {
      world.fail(thrown);
    }
    if (trace.count > EVENTS_MAX) world.violate("I52", `${EVENTS_MAX} events, and no end`);
  }
  stray.current = null;
  world.end();
  return {
    violation: world.violation,
    events: trace.count,
    virtualMs: Math.floor(scheduler.nowUs / 1_000),
    traceHash: trace.hash,
    probes: world.probes,
    faults: world.faults,
    decisions: world.decisions,
    lastEvents: world.violation === null ? [] : trace.last(SHOWN_EVENTS),
  };
}
