/** One run of a simulated world: virtual time, what a seed decides, what was decided, and the first thing that went wrong. */
import { SimulatedNetworks } from "../../adapters/simulation/network.ts";
import type { NetworkTiming } from "../../adapters/simulation/network.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { Violation } from "./observation.ts";
import type { Probes } from "./probes.ts";
import type { Script } from "./script.ts";

/** Virtual time that clients and faults have to come to their end once they are asked to. */
const ENDING_MS_MAX = 120_000;

export abstract class SimulatedRun {
  readonly script: Script;
  readonly random: SimulatedRandom;
  readonly scheduler = new Scheduler();
  readonly networks: SimulatedNetworks;
  abstract readonly probes: Probes<string>;
  /** The faults that this run may have. */
  abstract readonly faults: readonly string[];
  violation: Error | null = null;
  /** What was decided, by the decision's name, and when. */
  readonly decisions = new Map<string, string>();
  /** Clients and faults come to their end. */
  isEnding = false;
  isDone = false;
  #actors = 0;

  constructor(script: Script, random: SimulatedRandom, networkTiming: NetworkTiming) {
    this.script = script;
    this.random = random;
    this.networks = new SimulatedNetworks(this.scheduler, random.stream("network"), networkTiming);
  }

  /** Everything that happens, from the first start to the last word. */
  abstract play(): Promise<void>;

  /** Looks at the whole world from outside, after every event. */
  abstract look(): void;

  /** The world ends: its processes are dead. */
  abstract end(): void;

  /** Virtual time since the run began. */
  get nowMs(): number {
    return this.scheduler.nowUs / 1_000;
  }

  hasFault(name: string): boolean {
    return this.faults.includes(name) && !this.script.faultsOff.includes(name);
  }

  /** Whether a decision is carried out; those that are can be taken out of the script one by one. */
  decides(decision: string, what: string): boolean {
    if (this.script.skipped.includes(decision)) return false;
    this.decisions.set(decision, `${Math.floor(this.nowMs)} ms: ${what}`);
    return true;
  }

  /** In virtual time. */
  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.scheduler.after(Math.ceil(delayMs * 1_000), "sleep", resolve));
  }

  violate(invariant: string, detail: string): void {
    this.fail(new Violation(invariant, detail));
  }

  /** The first fault counts; the run ends with it. */
  fail(thrown: unknown): void {
    this.violation ??= thrown instanceof Error ? thrown : new Error(String(thrown));
  }

  /** Lets an actor run beside all others. It should come to its end when `isEnding` is set. */
  begin(actor: () => Promise<void>): void {
    this.#actors += 1;
    void this.guard(async () => {
      await actor();
      this.#actors -= 1;
    });
  }

  /** Gives the actors so much time, then ends the faults with `heal`, and resolves when all have come to their end. */
  async endActorsAfter(durationMs: number, heal: () => void): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs && !this.isEnding; passedMs += 100) await this.sleep(100);
    this.isEnding = true;
    heal();
    for (let passedMs = 0; this.#actors > 0; passedMs += 100) {
      if (passedMs > ENDING_MS_MAX) {
        throw new Violation("I52", `${this.#actors} of the world's actors do not come to their end`);
      }
      await this.sleep(100);
    }
  }

  /** Runs an actor of the world; a fault in it is a fault of the run. */
  async guard(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      this.fail(thrown);
    }
  }
}
