/** Executes one script and returns its outcome. The driver loop runs one event per macrotask. */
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
  /** The faults that were enabled in this run. */
  readonly faults: readonly string[];
  readonly decisions: ReadonlyMap<string, string>;
  readonly lastEvents: readonly TracedEvent[];
}

/** A run that exceeds this many events is considered non-terminating. */
const EVENTS_MAX = 5_000_000;
const SHOWN_EVENTS = 40;

/**
 * Receives errors from promises that the world does not await. The process's `unhandledRejection` handler reports them
 * here.
 */
export class StrayFailures {
  current: SimulatedRun | null = null;

  report(thrown: unknown): void {
    this.current?.fail(thrown);
  }
}

export async function runScript(script: Script, macrotask: Macrotask, stray: StrayFailures): Promise<RunOutcome> {
  const world = new (worldOf(script.scenario).Run)(script);
  stray.current = world;
  void world.guard(() => world.run());
  const { scheduler } = world;
  const { trace } = scheduler;
  await macrotask();
  while (!world.isDone && world.violation === null) {
    if (script.eventsMax > 0 && trace.count >= script.eventsMax) world.isEnding = true;
    try {
      if (!scheduler.step()) world.violate("I52", "deadlock: no events are pending, but the run is not finished");
      await macrotask();
      world.checkInvariants();
    } catch (thrown) {
      world.fail(thrown);
    }
    if (trace.count > EVENTS_MAX) world.violate("I52", `the run did not finish within ${EVENTS_MAX} events`);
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
