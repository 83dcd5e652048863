/**
 * Runs a suite as a sequence of checks. Prints one line per check, then the summary line that `npm run test:interop`
 * parses.
 */
import process from "node:process";
import { CannotRun } from "./suite.mjs";

/**
 * Whether the suite was selected by name. If so, it runs at full size and builds the tools that take minutes to
 * compile.
 */
export const IS_NAMED = process.env.SENTINEL_INTEROP_NAMED === "1";

const counts = { passed: 0, failed: 0 };

/**
 * Runs one check, which fails if `work` throws. If the suite is started manually with an argument, only checks whose
 * title contains that argument run.
 * @param {string} what
 * @param {() => unknown} work
 */
export async function check(what, work) {
  if (!what.includes(process.argv[2] ?? "")) return;
  try {
    await work();
    counts.passed += 1;
    console.log(`ok      ${what}`);
  } catch (error) {
    if (error instanceof CannotRun) return console.log(`not run ${what}: ${error.message}`);
    counts.failed += 1;
    console.log(`FAILED  ${what}: ${error.stack ?? error}`);
  }
}

/**
 * Runs a suite and exits the process.
 * @param {() => Promise<void>} suite
 */
export async function runChecks(suite) {
  try {
    await suite();
    console.log(`${counts.passed} passed, ${counts.failed} failed`);
  } catch (error) {
    if (!(error instanceof CannotRun)) throw error;
    console.log(`cannot run: ${error.message}`);
  }
  process.exit(counts.failed === 0 ? 0 : 1);
}
