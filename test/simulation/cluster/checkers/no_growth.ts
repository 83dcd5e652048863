import { Violation } from "../../observation.ts";

/**
 * No unbounded growth (I57): under the same workload every day, no size at the end of a run is much larger than at any
 * time in the first half.
 */
export class NoGrowth {
  readonly #samples = new Map<string, number[]>();
  #days = 0;

  observe(sizes: Iterable<readonly [name: string, size: number]>): void {
    for (const [name, size] of sizes) {
      if (!this.#samples.has(name)) this.#samples.set(name, []);
      this.#samples.get(name)![this.#days] = size;
    }
    this.#days += 1;
  }

  check(): void {
    const quarter = this.#days >> 2;
    const growing = [...this.#samples].flatMap(([name, sizes]) => {
      const early = Math.max(0, ...sizes.slice(0, 2 * quarter).filter(Number.isFinite));
      // Sizes follow a sawtooth, so compare the lowest late value. Linear growth makes it 1.5 times the early peak.
      const late = Math.min(...sizes.slice(-quarter).filter(Number.isFinite));
      return late > 1.25 * early + 2 ? [`${name} from ${early} to ${late}`] : [];
    });
    if (growing.length > 0) throw new Violation("I57", `state grew over ${this.#days} days: ${growing.join("; ")}`);
  }
}
