/**
 * `npm run crash -- [--scenario NAME] [--seed S] [--images N] [--kills-again] [--stop-at-first]`
 *
 * Crashes every scenario after each of its effects with every kind of crash, and corrupts files after a clean shutdown.
 * `--images` limits the crash images per point to N and samples the second crashes. `--kills-again` then still crashes
 * every recovery that follows a kill.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import type { CrashReport } from "./crash_matrix.ts";
import { RUNS } from "./runs.ts";

/** One in this many random images is crashed again during its recovery. */
const SECOND_CRASH_ONE_IN = 20;

/** The number of corrupted images per crash point, and the number of crash points. */
const CORRUPTION_TRIALS = 1_000;
const CORRUPTION_POINTS = 4;

/** An unhandled rejection counts as a violation of the running scenario. */
const stray: string[] = [];
process.on("unhandledRejection", (thrown) => {
  stray.push(thrown instanceof Error ? thrown.message : String(thrown));
});

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      scenario: { type: "string" },
      seed: { type: "string", default: "1" },
      images: { type: "string" },
      "kills-again": { type: "boolean", default: false },
      "stop-at-first": { type: "boolean", default: false },
    },
  });
  const scenarios = RUNS.filter(({ name }) => values.scenario === undefined || name === values.scenario);
  if (scenarios.length === 0) {
    console.error(`--scenario must be one of ${RUNS.map(({ name }) => name).join(", ")}, got ${values.scenario}`);
    return 2;
  }
  const options = {
    seed: Number(values.seed),
    imagesMax: values.images === undefined ? Infinity : Number(values.images),
    secondCrashOneIn: SECOND_CRASH_ONE_IN,
    crashesKillsAgain: values["kills-again"],
    stopAtFirst: values["stop-at-first"],
  };
  const sums = { points: 0, images: 0, distinct: 0, starts: 0, corrupted: 0, violations: 0 };
  const startMs = performance.now();
  for (const scenario of scenarios) {
    const startedMs = performance.now();
    const report = await scenario.crash(options);
    report.violations += stray.length;
    report.texts.push(...stray.splice(0));
    for (const name of ["points", "images", "distinct", "starts", "violations"] as const) sums[name] += report[name];
    printReport(report, (performance.now() - startedMs) / 1_000);
    if (options.stopAtFirst && sums.violations > 0) break;
    if (scenario.corrupt === null) continue;
    const corruption = await scenario.corrupt({
      seed: options.seed,
      points: CORRUPTION_POINTS,
      trials: CORRUPTION_TRIALS,
    });
    sums.corrupted += corruption.trials;
    sums.violations += corruption.violations;
    for (const text of corruption.texts) console.log(`${scenario.name}: ${text}`);
    console.log(
      `${
        " ".repeat(18)
      } ${corruption.trials} corrupted images, ${corruption.reported} reported, ${corruption.violations} violations`,
    );
  }
  const seconds = Math.round((performance.now() - startMs) / 100) / 10;
  const runtime = "Deno" in globalThis ? "deno" : "bun";
  console.log(JSON.stringify({ runtime, seed: options.seed, scenarios: scenarios.length, ...sums, seconds }));
  return sums.violations === 0 ? 0 : 1;
}

function printReport(report: CrashReport, seconds: number): void {
  for (const text of report.texts) console.log(`${report.scenario}: ${text}`);
  const { scenario, points, images, distinct, starts, violations } = report;
  console.log(
    `${scenario.padEnd(18)} ${points} crash points, ${images} images, ${distinct} distinct, ${starts} starts, ` +
      `${violations} violations, ${seconds.toFixed(1)} s`,
  );
}

process.exit(await main());
