/** All scenarios that `npm run crash` and the mutation tests can run, by name. */
import type { CrashReport, CrashRunOptions } from "./crash_matrix.ts";
import { runCrashes } from "./crash_run.ts";
import { type CorruptionReport, runCorruption } from "./corruption_run.ts";
import { CORRUPTION_SCENARIOS, SCENARIOS } from "./scenarios.ts";
import { runLsmCorruption } from "./lsm/lsm_corruption.ts";
import { runLsmCrashes } from "./lsm/lsm_run.ts";
import { LSM_SCENARIOS } from "./lsm/lsm_scenarios.ts";

interface CorruptionOptions {
  readonly seed: number;
  readonly points: number;
  readonly trials: number;
}

export interface Run {
  readonly name: string;
  readonly crash: (options: CrashRunOptions) => Promise<CrashReport>;
  /** Null if the scenario has no corruption run. */
  readonly corrupt: ((options: CorruptionOptions) => Promise<CorruptionReport>) | null;
}

export const RUNS: readonly Run[] = [
  ...SCENARIOS.map((scenario): Run => ({
    name: scenario.name,
    crash: (options) => runCrashes(scenario, options),
    corrupt: CORRUPTION_SCENARIOS.includes(scenario) ? (options) => runCorruption(scenario, options) : null,
  })),
  ...LSM_SCENARIOS.map((scenario): Run => ({
    name: scenario.name,
    crash: (options) => runLsmCrashes(scenario, options),
    corrupt: (options) => runLsmCorruption(scenario, options),
  })),
];
