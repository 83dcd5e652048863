/**
 * Runs the suites that need third-party programs: `test/interop/<name>.interop.ts` (on Bun) or `.mjs` (on Node.js).
 * Each suite installs its dependencies under `SENTINEL_INTEROP_CACHE`. Its last line of output is `N passed, N failed`
 * or `cannot run: <reason>`.
 */
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { writeClientTable } from "./client_table.mjs";
import { BINARY, BUN, ROOT } from "./paths.mjs";
import { runSteps } from "./steps.mjs";

const FOLDER = "test/interop";
const CACHE = join(ROOT, ".interop");
/** Suites spend most of their time waiting for timeouts, so more of them run at once than a small host has cores. */
const SLOTS = 3;
/**
 * Suites that run a cluster through elections, or whose checks involve time: quotas, token lifetimes, session and proxy
 * timeouts. Each takes two slots, so that it never runs with another of them, and with at most one other suite.
 */
const TIMING_SENSITIVE = [
  "access",
  "cluster_group",
  "cluster_restart",
  "exactly_once_drill",
  "durable_streams",
  "package",
  "proxies",
  "queue_drill",
  "signed_tokens",
  "streams_drill",
  "workerd_cluster",
];

/**
 * Runs the short forms of all suites, or the long forms of the named ones, and returns the exit code. `--table` runs no
 * suite and generates `docs/kafka-clients.md` from the latest results.
 */
export async function runInterop(names) {
  if (names.includes("--table")) return writeClientTable();
  const steps = interopSteps(names.length > 0);
  const known = steps.map(({ name }) => name);
  const unknown = names.filter((name) => !known.includes(name));
  if (unknown.length > 0) {
    console.error(`No such suite: ${unknown.join(", ")}. The suites are: ${known.sort().join(", ")}`);
    return 2;
  }
  const sums = await runSuites(steps.filter(({ name }) => names.length === 0 || names.includes(name)));
  console.log(`${sums.passed} passed, ${sums.failed} failed`);
  return sums.failed === 0 ? 0 : 1;
}

/** Runs steps of `interopSteps`, and returns their totals. */
export function runSuites(steps) {
  mkdirSync(CACHE, { recursive: true });
  return runSteps(steps, SLOTS);
}

/**
 * Returns one step per suite. A long form runs at full size and builds the dependencies that take minutes. It runs
 * alone, because it may print timings.
 */
export function interopSteps(isLong) {
  const files = readdirSync(join(ROOT, FOLDER)).filter((file) => /\.interop\.(ts|mjs)$/.test(file));
  const steps = files.sort().map((file) => {
    const name = file.replace(/\.interop\.\w+$/, "");
    return {
      name,
      command: file.endsWith(".ts") ? BUN : process.execPath,
      args: [join(ROOT, FOLDER, file)],
      env: { SENTINEL_INTEROP_CACHE: CACHE, SENTINEL_BINARY: BINARY, SENTINEL_INTEROP_NAMED: isLong ? "1" : "" },
      count: countSuite,
      cannotRun: (output) => /^cannot run: (.*)$/.exec(output.trimEnd().split("\n").at(-1))?.[1] ?? null,
      slots: isLong ? SLOTS : TIMING_SENSITIVE.includes(name) ? 2 : 1,
    };
  });
  // The steps with the most slots go first, so that the others fill the remaining slot.
  return steps.sort((one, other) => other.slots - one.slots);
}

export function countSuite(output) {
  const counts = /^(\d+) passed, (\d+) failed$/.exec(output.trimEnd().split("\n").at(-1) ?? "");
  return counts === null ? { passed: 0, failed: 1 } : { passed: Number(counts[1]), failed: Number(counts[2]) };
}
