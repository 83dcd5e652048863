/** Looks up the results of one benchmark case and decides which side is ahead. */
import type { RecordedResult } from "./results_file.ts";

/** The systems that a case compares. A figure's name is an alternative's `prefix` followed by the case's `figure`. */
export interface Lineup {
  readonly subject: string;
  readonly alternatives: readonly { readonly label: string; readonly prefix: string }[];
  /** True if the alternative is not another product, but an upper bound or a part of Sentinel. */
  readonly isInternal?: boolean;
}

export interface Metric {
  readonly unit: string;
  readonly better: "higher" | "lower";
}

/** One row of a table and one group of bars. */
export interface Case {
  readonly label: string;
  readonly workload: string;
  readonly figure: string;
  readonly metric: Metric;
  readonly lineup: Lineup;
}

export type Verdict = "ahead" | "behind" | "no clear difference";

export interface Outcome {
  readonly alternative: string;
  readonly value: number;
  /** The subject's median divided by the alternative's median. */
  readonly ratio: number;
  /** The lowest and highest ratio of a round, or null if the case was measured once. */
  readonly range: readonly [number, number] | null;
  readonly verdict: Verdict;
}

export interface MeasuredCase extends Case {
  /** The subject's result. The alternatives were measured in the same run. */
  readonly result: RecordedResult;
  readonly outcomes: readonly Outcome[];
}

/** A case that was measured only once needs a difference of this factor to have a winner. */
export const SINGLE_RUN_MARGIN = 1.25;

/** Returns a result that was measured on Bun. Throws if there is none. */
export function findResult(results: readonly RecordedResult[], workload: string, figure: string): RecordedResult {
  const found = results.find((result) =>
    result.workload === workload && result.figure === figure && result.runtime.startsWith("bun")
  );
  if (found === undefined) throw new Error(`The results page needs ${figure} of workload ${workload}, measured on Bun`);
  return found;
}

export function measuredCase(results: readonly RecordedResult[], wanted: Case): MeasuredCase {
  const { workload, figure, lineup, metric } = wanted;
  const found = lineup.alternatives.map(({ prefix }) => findResult(results, workload, prefix + figure));
  const outcomes = found.map(({ value, besideValue, ratioRange }, index): Outcome => {
    if (besideValue === null || ratioRange === null) throw new Error(`${workload} ${figure} is not a comparison`);
    const ratio = value / besideValue;
    const range = ratioRange[0] === ratioRange[1] ? null : ratioRange;
    const alternative = lineup.alternatives[index]!.label;
    return { alternative, value: besideValue, ratio, range, verdict: verdictOf(ratio, range, metric.better) };
  });
  return { ...wanted, result: found[0]!, outcomes };
}

/** A side is ahead only if it won every round. */
export function verdictOf(ratio: number, range: Outcome["range"], better: Metric["better"]): Verdict {
  const [lowest, highest] = range ?? [ratio / SINGLE_RUN_MARGIN, ratio * SINGLE_RUN_MARGIN];
  if (lowest <= 1 && highest >= 1) return "no clear difference";
  return (lowest > 1) === (better === "higher") ? "ahead" : "behind";
}

/** Formats a value with three significant digits, such as `41,000` or `8.32`. */
export function formatValue(value: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}
