/**
 * The base class of a simulation run. It holds the virtual clock, the seeded RNG, the decisions made so far and the
 * first violation.
 */
import { SimulatedNetworks } from "../../adapters/simulation/network.ts";
import type { NetworkTiming } from "../../adapters/simulation/network.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { Violation } from "./observation.ts";
import type { Probes } from "./probes.ts";
import type { Script } from "./script.ts";

/** Virtual time allowed for clients and faults to finish after they are told to stop. */
const ENDING_MS_MAX = 120_000;

export abstract class SimulatedRun {
  readonly script: Script;
  readonly random: SimulatedRandom;
  readonly scheduler = new Scheduler();
  readonly networks: SimulatedNetworks;
  abstract readonly probes: Probes<string>;
  /** The faults that are enabled in this run. */
  abstract readonly faults: readonly string[];
  violation: Error | null = null;
  /** The time and description of each decision, by decision name. */
  readonly decisions = new Map<string, string>();
  /** Set when clients and faults should stop. */
  isEnding = false;
  isDone = false;
  #actors = 0;

  constructor(script: Script, random: SimulatedRandom, networkTiming: NetworkTiming) {
    this.script = script;
    this.random = random;
    this.networks = new SimulatedNetworks(this.scheduler, random.stream("network"), networkTiming);
  }

  /** Runs the whole scenario, from the first startup to the final checks. */
  abstract run(): Promise<void>;

  /** Checks global invariants. Called after every event. */
  abstract checkInvariants(): void;

  /** Halts all simulated processes. */
  abstract end(): void;

  /** Virtual time since the start of the run. */
  get nowMs(): number {
    return this.scheduler.nowUs / 1_000;
  }

  hasFault(name: string): boolean {
    return this.faults.includes(name) && !this.script.faultsOff.includes(name);
  }

  /** Records a decision and returns whether to carry it out. Shrinking can skip recorded decisions individually. */
  decides(decision: string, description: string): boolean {
    if (this.script.skipped.includes(decision)) return false;
    this.decisions.set(decision, `${Math.floor(this.nowMs)} ms: ${description}`);
    return true;
  }

  /** Sleeps in virtual time. */
  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.scheduler.after(Math.ceil(delayMs * 1_000), "sleep", resolve));
  }

  violate(invariant: string, detail: string): void {
    this.fail(new Violation(invariant, detail));
  }

  /** Ends the run with an error. Only the first error is kept. */
  fail(thrown: unknown): void {
    this.violation ??= thrown instanceof Error ? thrown : new Error(String(thrown));
  }

  /** Starts an actor concurrently with the others. The actor must return once `isEnding` is set. */
  spawn(actor: () => Promise<void>): void {
    this.#actors += 1;
    void this.guard(async () => {
      await actor();
      this.#actors -= 1;
    });
  }

  /** Lets the actors run for `durationMs`, then stops the faults with `heal` and waits for all actors to finish. */
  async endActorsAfter(durationMs: number, heal: () => void): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs && !this.isEnding; passedMs += 100) await this.sleep(100);
    this.isEnding = true;
    heal();
    for (let passedMs = 0; this.#actors > 0; passedMs += 100) {
      if (passedMs > ENDING_MS_MAX) {
        throw new Violation("I52", `${this.#actors} actors did not finish`);
      }
      await this.sleep(100);
    }
  }

  /** Runs `work`, and fails the run if it throws. */
  async guard(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      this.fail(thrown);
    }
  }
}
