import type { Platform } from "../src/platform/platform.ts";
import { judge, type Measurement, type Target } from "./measurement.ts";
import type { Comparison } from "./rounds.ts";

/** The environment in which a workload runs. */
export interface BenchContext {
  readonly platform: Platform;
  readonly runtime: "bun" | "deno";
  /** Whether to use tiny sizes that only check that the workload runs. */
  readonly isSmoke: boolean;
  /** Whether to run fewer and shorter rounds of the full-size load. */
  readonly isShort: boolean;
  /** The path of another Sentinel binary to compare with, or null. */
  readonly baselinePath: string | null;
  /** An empty directory for this workload, on the same disk as the project. It is removed afterwards. */
  readonly directory: string;
  /** Reports the progress of a long workload on stderr. */
  readonly progress: (text: string) => void;
}

/** A named benchmark. It fails on errors, never because of a slow result. */
export interface Workload {
  readonly name: string;
  /** A one-line description for the list of workloads. */
  readonly summary: string;
  /** Whether the workload supports `isShort` and `baselinePath`. */
  readonly comparesBuilds?: boolean;
  /** Whether the workload supports `isShort`, but not `baselinePath`. */
  readonly hasShortForm?: boolean;
  run(context: BenchContext): Promise<Measurement[]>;
}

/** Creates a measurement from a comparison with a baseline. */
export function withBaseline(
  named: { workload: string; figure: string; unit: string; beside: string; target?: Target },
  comparison: Comparison,
): Measurement {
  const { workload, figure, unit, beside, target = null } = named;
  return { workload, figure, unit, beside, ...comparison, target: judge(comparison.value, comparison.ratio, target) };
}

/** Creates a measurement that has no baseline. */
export function withoutBaseline(
  named: { workload: string; figure: string; unit: string; target?: Target },
  value: number,
): Measurement {
  const { workload, figure, unit, target = null } = named;
  const noBaseline = { beside: null, besideValue: null, ratio: null, ratioRange: null };
  return { workload, figure, unit, value, ...noBaseline, target: judge(value, null, target) };
}
