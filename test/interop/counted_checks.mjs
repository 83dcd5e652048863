/** A suite as a row of checks: a line for each, and the last line that `npm run test:interop` reads. */
import process from "node:process";
import { CannotRun } from "./suite.mjs";

/** The suite was asked for by its name: it has its full size, and builds what takes minutes. */
export const IS_NAMED = process.env.SENTINEL_INTEROP_NAMED === "1";

const counts = { passed: 0, failed: 0 };

/**
 * What `work` throws is its failure. A suite that is started by hand with a text makes only the checks that have it.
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
 * Runs a suite and ends the process.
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
