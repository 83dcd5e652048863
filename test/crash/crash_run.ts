/**
 * Runs a broker scenario once, then checks recovery from a crash at every point. `npm test` runs a sample of the crash
 * points.
 */
import { checkObserved } from "./checkers/check_observed.ts";
import { crashEverywhere, type CrashReport, type CrashRunOptions } from "./crash_matrix.ts";
import { expectationOf } from "./expectation.ts";
import { Recoveries } from "./recoveries.ts";
import type { Scenario } from "./scenario.ts";

export async function runCrashes(scenario: Scenario, options: CrashRunOptions): Promise<CrashReport> {
  const { script, run } = scenario.prepare(options.seed);
  return await crashEverywhere(scenario.name, {
    scheduler: script.scheduler,
    recorder: script.recorder,
    run,
    recoveries: new Recoveries(script.opens),
    expectationOf: (ledgerLength) => expectationOf(script.ledger.slice(0, ledgerLength)),
    violationsOf: (recovery, expectation) => "failure" in recovery ? [] : checkObserved(recovery.observed, expectation),
  }, options);
}
