/** Runs an LSM scenario once, then checks recovery from a crash at every point. */
import { crashEverywhere, type CrashReport, type CrashRunOptions } from "../crash_matrix.ts";
import { shortened, statesAfter } from "./lsm_expectation.ts";
import { LsmRecoveries } from "./lsm_recoveries.ts";
import type { LsmRecovery } from "./lsm_recoveries.ts";
import type { LsmScript } from "./lsm_script.ts";

export interface LsmScenario {
  readonly name: string;
  readonly prepare: (seed: number) => { readonly script: LsmScript; readonly run: () => Promise<void> };
}

export async function runLsmCrashes(scenario: LsmScenario, options: CrashRunOptions): Promise<CrashReport> {
  const { script, run } = scenario.prepare(options.seed);
  return await crashEverywhere(scenario.name, {
    scheduler: script.scheduler,
    recorder: script.recorder,
    run,
    recoveries: new LsmRecoveries(script.settings),
    expectationOf: (ledgerLength) => statesAfter(script.ledger.slice(0, ledgerLength)),
    violationsOf,
  }, options);
}

function violationsOf(recovery: LsmRecovery, states: ReadonlySet<string>): readonly string[] {
  const violations = recovery.scrubbed.map(({ path, detail }) =>
    `I42: the scrub reports corruption in intact file ${path}: ${detail}`
  );
  violations.push(...recovery.violations);
  if ("text" in recovery && !states.has(recovery.text)) {
    violations.push(`I37: recovered ${shortened(recovery.text)}, which is none of the ${states.size} allowed states`);
  }
  return violations;
}
