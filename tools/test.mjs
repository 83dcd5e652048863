/** Implements `npm run check` and the three test sizes: `npm test`, `npm run test:deep` and `npm run test:release`. */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { countSuite } from "./interop.mjs";
import { nodeSteps } from "./node_tests.mjs";
import { BINARY, BUN, DENO, DENO_PACKAGE, has, ROOT, TSC } from "./paths.mjs";
import { runSteps } from "./steps.mjs";
import { slowestFiles } from "./test_times.mjs";

/**
 * The timeout per test. Bun defaults to 5 s and Deno has none. This value stops a hung test but tolerates a busy
 * machine.
 */
const TEST_MS_MAX = 5 * 60_000;
/** The timeout per test at release size. */
const RELEASE_TEST_MS_MAX = 2 * 60 * 60_000;
/** Tests of the compiled binary. They run only once, because the binary includes its own runtime. */
const BINARY_TESTS = "test/binary";
/**
 * Tests that start processes or wait for timeouts. They use little CPU, so they run in parallel with all other steps.
 */
const WAITING_TESTS = [BINARY_TESTS, "test/adapters", "test/cli", "test/cluster", "test/processes"];
const KNOWN_BUGS = "test/known_bugs";
const SLOWEST_COUNT = 25;

/** Parses Bun's summary: ` 3 pass`, ` 1 fail`. */
export function countBun(output) {
  return { passed: lastNumber(output, /^\s*(\d+) pass$/gm), failed: lastNumber(output, /^\s*(\d+) fail$/gm) };
}

/** Parses Deno's summary: `ok | 2 passed (3 steps) | 1 failed (11ms)`. */
export function countDeno(output) {
  return {
    passed: lastNumber(output, /^(?:ok|FAILED) \| (\d+) passed/gm),
    failed: lastNumber(output, /^(?:ok|FAILED) \| .*?(\d+) failed/gm),
  };
}

function lastNumber(output, pattern) {
  const last = [...output.matchAll(pattern)].at(-1);
  return last === undefined ? 0 : Number(last[1]);
}

/** Returns the static checks: formatting, lint and types. */
function checkSteps() {
  writeFileSync(join(DENO_PACKAGE, "lib.deno.d.ts"), execFileSync(DENO, ["types"]));
  const tsc = (name, config) => ({ name, command: process.execPath, args: [TSC, "-p", config] });
  return [
    { name: "format", command: DENO, args: ["fmt", "--check"] },
    { name: "lint", command: DENO, args: ["lint"] },
    tsc("types: core", "tsconfig.core.json"),
    tsc("types: all", "tsconfig.json"),
    tsc("types: dashboard", "dashboard/tsconfig.json"),
    // `deno check` takes three times as long as tsc.
    tsc("types: deno", "tsconfig.deno.json"),
  ];
}

/** A step that runs one of the npm scripts. */
function scriptStep(script, ...args) {
  return { name: script, command: process.execPath, args: [join(ROOT, "tools/run.mjs"), script, ...args] };
}

/** Returns the test files at or under these paths. */
function testFiles(paths) {
  return paths.flatMap((path) => {
    if (path.endsWith(".ts")) return [path];
    const below = readdirSync(join(ROOT, path), { recursive: true }).filter((name) => name.endsWith(".test.ts"));
    return below.map((name) => `${path}/${name.replaceAll("\\", "/")}`).sort();
  });
}

/**
 * Returns the steps that run the tests at these paths on both runtimes. Tests of the binary run after it is compiled.
 * With `isTimed`, Deno loads each file separately so that it reports per-file times.
 */
export function testSteps(size, paths, isTimed = false) {
  const files = testFiles(paths);
  const isUnder = (folders) => (path) => folders.some((folder) => path.startsWith(`${folder}/`));
  const doesWait = isUnder(WAITING_TESTS);
  const isBinaryTest = isUnder([BINARY_TESTS]);
  const waiting = files.filter(doesWait);
  const after = waiting.some(isBinaryTest) ? ["compile"] : [];
  const options = { size, isTimed };
  return [
    ...(after.length > 0 ? [scriptStep("compile")] : []),
    bunStep("bun test, waits", waiting, { ...options, after, mostlyWaits: true }),
    denoStep("deno test, waits", waiting.filter((path) => !isBinaryTest(path)), { ...options, mostlyWaits: true }),
    bunStep("bun test", files.filter((path) => !doesWait(path)), options),
    denoStep("deno test", files.filter((path) => !doesWait(path)), options),
  ].filter((step) => step !== null);
}

function bunStep(name, files, { size, after = [], mostlyWaits = false }) {
  if (files.length === 0) return null;
  const args = ["test", `--timeout=${testMsMax(size)}`, ...files.map((path) => `./${path}`)];
  return { ...testStep(size), name, command: BUN, args, count: countBun, after, mostlyWaits };
}

function denoStep(name, files, { size, isTimed, mostlyWaits = false }) {
  if (files.length === 0) return null;
  const together = isTimed ? [] : ["tools/deno_tests.mjs", "--"];
  const args = ["test", "-A", "--no-check", "--quiet", ...together, ...files];
  return { ...testStep(size), name, command: DENO, args, count: countDeno, mostlyWaits };
}

const testMsMax = (size) => size === "release" ? RELEASE_TEST_MS_MAX : TEST_MS_MAX;

function testStep(size) {
  return { env: { SENTINEL_BINARY: BINARY, SENTINEL_TEST_SIZE: size }, silentMsMax: 2 * testMsMax(size) };
}

/** Returns the test files that scale with the test size, which are those that import `test_size.ts`. */
export function sizedTests() {
  return testFiles(["test"])
    .filter((path) => /^import .*\/test_size\.ts";$/m.test(readFileSync(join(ROOT, path), "utf8")));
}

/** Suites whose behavior must not depend on the storage engine. They run again with the LSM engine. */
const ENGINE_TESTS = [
  "test/partitions/produce/produce_service.test.ts",
  "test/partitions/produce/idempotent_produce.test.ts",
  "test/partitions/fetch",
  "test/partitions/dedup/dedup_service.test.ts",
  "test/partitions/topic_registry.test.ts",
  "test/partitions/maintenance/compaction.test.ts",
  "test/coordinator/group",
  "test/protocols/kafka",
  "test/http/with_broker.test.ts",
];

function engineSteps() {
  return testSteps("quick", ENGINE_TESTS).map((step) => ({
    ...step,
    name: `${step.name}, lsm`,
    env: { ...step.env, SENTINEL_TEST_ENGINE: "lsm" },
  }));
}

/**
 * Reruns the suites that use a complete broker against the last node of a three-node cluster, which leads no partition.
 */
function anyNodeSteps() {
  const files = testFiles(["test/cli", "test/client", "test/http"])
    .filter((path) => /\/(?:any_node|client_fixture)\.ts";$/m.test(readFileSync(join(ROOT, path), "utf8")));
  return testSteps("quick", files).map((step) => ({
    ...step,
    name: `${step.name}, three nodes`,
    env: { ...step.env, SENTINEL_TEST_NODES: "3" },
  }));
}

/** Runs the `todo` tests of known bugs, and fails if one of them passes. Returns no step if there are no such tests. */
export function knownBugSteps(folder = join(ROOT, KNOWN_BUGS)) {
  const files = existsSync(folder) ? readdirSync(folder, { recursive: true }) : [];
  if (!files.some((path) => path.endsWith(".test.ts"))) return [];
  return [{ name: "known bugs", command: BUN, args: ["test", "--todo", `--timeout=${TEST_MS_MAX}`, folder] }];
}

/** Runs the JavaScript Kafka clients on Node.js and Bun, against the broker on both runtimes. */
function clientsStep() {
  return { name: "clients", command: process.execPath, args: [join(ROOT, "test/clients/main.mjs")], count: countSuite };
}

/** The number of seeds of each simulation scenario, at the deep and at the release size. */
const SIMULATION_SEEDS = {
  "mixed": [25, 1000],
  "replicas": [100, 2000],
  "replicas-shrink": [3, 500],
  "cluster": [12, 1000],
  "cluster-access": [4, 300],
  "cluster-dedup": [2, 500],
  "cluster-delayed": [2, 500],
  "cluster-queue": [2, 500],
  "cluster-members": [1, 500],
  "cluster-replacements": [1, 500],
  "cluster-observers": [1, 200],
  "cluster-upgrade": [1, 200],
  "cluster-gray": [1, 500],
  "cluster-clocks": [1, 200],
  "cluster-weeks": [1, 30],
  "bucket": [2, 300],
};

/** Returns one step per simulation scenario. Each step checks that both runtimes produce the same trace. */
function simulationSteps(size) {
  return Object.entries(SIMULATION_SEEDS).map(([scenario, [deep, release]]) => {
    const seeds = String(size === "release" ? release : deep);
    return {
      ...scriptStep("simulate", "--runtime", "both", "--scenario", scenario, "--seeds", seeds, "--no-shrink"),
      name: `simulate ${scenario}`,
    };
  });
}

/**
 * Returns the steps that `npm test` omits. The release size uses more seeds and adds fault injection on real processes.
 */
function deepSteps(size, isTimed) {
  const steps = [
    ...testSteps(size, sizedTests(), isTimed),
    ...engineSteps(),
    ...anyNodeSteps(),
    ...nodeSteps(),
    ...knownBugSteps(),
    ...simulationSteps(size),
    clientsStep(),
    ...(size === "release" ? [scriptStep("faults")] : []),
  ];
  // Run the benchmarks last and alone, because they and the tests would slow each other down.
  return [...steps, { ...scriptStep("bench", "--smoke"), after: steps.map((step) => step.name) }];
}

function finish(sums) {
  console.log(`${sums.passed} passed, ${sums.failed} failed`);
  return sums.failed === 0 ? 0 : 1;
}

/** `npm run check`. Returns the exit code. */
export async function runChecks() {
  return finish(await runSteps(checkSteps()));
}

/**
 * Runs the tests and returns the exit code. `size` is `quick`, `deep` or `release`. Paths in `args` (such as
 * `test/records` or a single file) restrict the run to those tests. `--slowest` also lists the slowest files.
 */
export async function runTests(size, args) {
  const isTimed = args.includes("--slowest");
  const paths = args.filter((arg) => arg !== "--slowest").map((path) => path.replace(/^\.\//, "").replace(/\/$/, ""));
  const missing = paths.filter((path) => !has(path));
  if (missing.length > 0) {
    console.error(`Not found: ${missing.join(", ")}. Paths are relative to the project root: npm test -- test/records`);
    return 2;
  }
  let steps;
  if (paths.length > 0) steps = testSteps(size, paths, isTimed);
  else if (size === "quick") steps = [...checkSteps(), ...testSteps(size, ["test"], isTimed)];
  else steps = deepSteps(size, isTimed);
  const sums = await runSteps(steps);
  if (isTimed) console.log(slowestFiles(sums.results, SLOWEST_COUNT).join("\n"));
  return finish(sums);
}
