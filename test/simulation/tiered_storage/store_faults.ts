/** An object store that is slow, rejects requests, loses responses and applies requests late. */
import { NOT_SERVED, type RequestOutcome, SERVED } from "../../../adapters/simulation/object_store.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { SimulatedRun } from "../simulated_run.ts";

export const STORE_PROBES = [
  "the store rejected a request",
  "the store was slow",
  "the store lost a response",
  "the store applied a request late",
  "the store was unavailable",
];

export class StoreFaults {
  readonly #world: SimulatedRun;
  readonly #random: SimulatedRandom;
  readonly #faultOneIn: number;
  #unavailableUntilMs = 0;

  constructor(world: SimulatedRun, random: SimulatedRandom, faultOneIn = random.pick([30, 100, 300])) {
    this.#world = world;
    this.#random = random;
    this.#faultOneIn = faultOneIn;
  }

  /** Decides the outcome of the next request. */
  draw(): RequestOutcome {
    const [random, { isEnding, nowMs, probes }] = [this.#random, this.#world];
    if (isEnding) return SERVED;
    if (nowMs < this.#unavailableUntilMs) return NOT_SERVED;
    const [soonMs, lateMs] = [random.between(1, 20), 100 + random.skewed(1_000, 15_000)];
    if (!random.chance(1, this.#faultOneIn)) return { doneMs: soonMs, responseMs: 2 * soonMs };
    const [fault, outcome] = random.pick(Object.entries<RequestOutcome>({
      "rejected a request": NOT_SERVED,
      "was unavailable": NOT_SERVED,
      "was slow": { doneMs: random.pick([soonMs, lateMs]), responseMs: lateMs + soonMs },
      "lost a response": { ...SERVED, isResponseLost: true },
      "applied a request late": { doneMs: lateMs, responseMs: soonMs },
    }));
    if (fault === "was unavailable") this.#unavailableUntilMs = nowMs + lateMs;
    probes.sometimes(`the store ${fault}`);
    return outcome;
  }
}
