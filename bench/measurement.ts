/** One value that a workload measured, and the baseline that it is compared with. */
export interface Measurement {
  readonly workload: string;
  /** The measurement's name in snake case, ending with the unit: `records_per_s`. */
  readonly figure: string;
  readonly value: number;
  /** `1/s`, `MB/s`, `ms`, `ns`, `B`, `MB` (10^6 bytes), `x` for a factor, `%`, or empty for a count. */
  readonly unit: string;
  /** The name of the baseline that was measured in the same run, or null if there is none. */
  readonly beside: string | null;
  readonly besideValue: number | null;
  /**
   * The median of the per-round ratios of value to baseline. On a shared machine it is more stable than either value.
   */
  readonly ratio: number | null;
  /** The lowest and highest per-round ratio. */
  readonly ratioRange: readonly [number, number] | null;
  /** The performance target and whether it was met, for display: `ratio ≥ 0.7: yes`. */
  readonly target: string;
}

/** A performance target for a measurement's value or ratio. */
export interface Target {
  readonly of: "ratio" | "value";
  readonly atLeast?: number;
  readonly atMost?: number;
}

/** Formats the target and whether it was met, for the results table. */
export function judge(value: number, ratio: number | null, target: Target | null): string {
  if (target === null) return "";
  const judged = target.of === "ratio" ? ratio ?? NaN : value;
  const { atLeast, atMost } = target;
  const isMet = (atLeast === undefined || judged >= atLeast) && (atMost === undefined || judged <= atMost);
  const bound = atLeast === undefined ? `≤ ${atMost}` : `≥ ${atLeast}`;
  return `${target.of === "ratio" ? "ratio " : ""}${bound}: ${isMet ? "yes" : "no"}`;
}
