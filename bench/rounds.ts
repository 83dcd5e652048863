import { median } from "./statistics.ts";

/** The result of measuring a subject and a baseline in alternating rounds. */
export interface Comparison {
  /** The subject's median. */
  readonly value: number;
  /** The baseline's median. */
  readonly besideValue: number;
  /** The median of the per-round ratios. */
  readonly ratio: number;
  readonly ratioRange: readonly [number, number];
}

/**
 * Runs each measurement once per round and returns the results, indexed by measurement and then by round. Interleaving
 * exposes all measurements to the same conditions, which matters because the machine's speed drifts by more than the
 * effects of interest. If `rounds` is greater than 1, an uncounted warm-up round runs first to let the JIT compile.
 */
export async function measureInterleaved<Result>(
  rounds: number,
  measures: readonly (() => Promise<Result>)[],
): Promise<Result[][]> {
  if (rounds > 1) { for (const measure of measures) await measure(); }
  const results: Result[][] = measures.map(() => []);
  for (let round = 0; round < rounds; round++) {
    for (const [at, measure] of measures.entries()) results[at]!.push(await measure());
  }
  return results;
}

/** Alternates between the baseline and the subject for `rounds` rounds. Ratios are computed within each round. */
export async function compareInRounds(
  rounds: number,
  baseline: () => Promise<number>,
  subject: () => Promise<number>,
): Promise<Comparison> {
  const [baselines, values] = await measureInterleaved(rounds, [baseline, subject]);
  return comparisonOf(baselines!, values!);
}

/** Computes a comparison from existing per-round results. */
export function comparisonOf(baselines: readonly number[], values: readonly number[]): Comparison {
  const ratios = values.map((value, round) => value / baselines[round]!);
  return {
    value: median(values),
    besideValue: median(baselines),
    ratio: median(ratios),
    ratioRange: [Math.min(...ratios), Math.max(...ratios)],
  };
}
