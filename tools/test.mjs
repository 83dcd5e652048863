/** Implements `npm run check` and the three test sizes: `npm test`, `npm run test:deep` and `npm run test:release`. */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { countSuite, interopSteps, runSuites } from "./interop.mjs";
import { nodeSteps } from "./node_tests.mjs";
import { BINARY, BUN, DENO, DENO_PACKAGE, has, ROOT, TSC } from "./paths.mjs";
import { runSteps } from "./steps.mjs";
import { slowestFiles } from "./test_times.mjs";

/**
 * The timeout per test. It stops a hung test but tolerates a busy machine. Deno has no such option, so its step is
 * killed when a test prints nothing for this long.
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
/**
 * Tests that read the source as text, or that run the core on the simulated platform. The runtime rarely matters to
 * them, so `npm test` runs them on Bun only. On Deno, `test:deep` runs them at the quick size, and `test:release` at
 * full size.
 */
const BUN_FIRST_TESTS = [
  "architecture",
  "bench",
  "broker",
  "cluster",
  "coordinator",
  "crash",
  "fuzz",
  "metadata",
  "metrics",
  "mutants",
  "partitions",
  "protocols",
  "raft",
  "security",
  "simulation",
  "storage",
  "testing",
  "tiered_storage",
].map((folder) => `test/${folder}`);
/** Matches the suffix that `deepTest` adds to a title. */
const DEEP_TITLE = "\\(deep\\)$";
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
  // Parallel checkers repeat each other's work. One checker and fewer garbage collections halve the CPU time.
  const tsc = (name, config) => ({
    name,
    command: process.execPath,
    args: [TSC, "-p", config, "--checkers", "1"],
    env: { GOGC: "400" },
  });
  return [
    { name: "format", command: DENO, args: ["fmt", "--check"] },
    { name: "lint", command: DENO, args: ["lint"] },
    tsc("types: all", "tsconfig.json"),
    tsc("types: core", "tsconfig.core.json"),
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

const isUnder = (folders) => (path) => folders.some((folder) => path.startsWith(`${folder}/`));
const isBinaryTest = isUnder([BINARY_TESTS]);
const isBunFirst = isUnder(BUN_FIRST_TESTS);

/**
 * Returns the steps that run the tests at these paths. Tests of the binary run after it is compiled.
 *
 * - `onBun` and `onDeno` select the files for each runtime. The default is all files on both.
 * - `label` is appended to the step names, and `env` to their environment.
 * - `titles` is a regular expression that selects the tests.
 * - With `isTimed`, Deno loads each file separately so that it reports per-file times.
 */
export function testSteps(size, paths, options = {}) {
  const { onBun = () => true, onDeno = () => true, label = "", env = {} } = options;
  const files = testFiles(paths);
  const doesWait = isUnder(WAITING_TESTS);
  const steps = [true, false].flatMap((mostlyWaits) => {
    const group = files.filter((path) => doesWait(path) === mostlyWaits);
    return [
      bunStep(size, group.filter(onBun), options),
      denoStep(size, group.filter((path) => onDeno(path) && !isBinaryTest(path)), options),
    ].filter((step) => step !== null).map((step) => ({
      ...step,
      name: [step.name, mostlyWaits ? "waits" : "", label].filter((part) => part !== "").join(", "),
      env: { SENTINEL_BINARY: BINARY, SENTINEL_TEST_SIZE: size, ...env },
      mostlyWaits,
    }));
  });
  return steps.some(({ after }) => after.length > 0) ? [scriptStep("compile"), ...steps] : steps;
}

function bunStep(size, files, { titles }) {
  if (files.length === 0) return null;
  const filter = titles === undefined ? [] : ["--test-name-pattern", titles];
  const args = ["test", `--timeout=${testMsMax(size)}`, ...filter, ...files.map((path) => `./${path}`)];
  const after = files.some(isBinaryTest) ? ["compile"] : [];
  return { name: "bun test", command: BUN, args, count: countBun, after, silentMsMax: 2 * testMsMax(size) };
}

function denoStep(size, files, { titles, isTimed = false }) {
  if (files.length === 0) return null;
  const filter = titles === undefined ? [] : ["--filter", `/${titles}/`];
  const together = isTimed ? [] : ["tools/deno_tests.mjs", "--"];
  const args = ["test", "-A", "--no-check", "--quiet", ...filter, ...together, ...files];
  return { name: "deno test", command: DENO, args, count: countDeno, after: [], silentMsMax: testMsMax(size) };
}

const testMsMax = (size) => size === "release" ? RELEASE_TEST_MS_MAX : TEST_MS_MAX;

/** Returns the test steps of `npm test`. */
export function quickTestSteps(isTimed = false) {
  // In short tests, Bun's highest JIT tier costs more CPU time than it saves. The deep tests use it.
  const env = { BUN_JSC_useFTLJIT: "0" };
  return testSteps("quick", ["test"], { isTimed, env, onDeno: (path) => !isBunFirst(path) });
}

/** Returns the statement with which a test file imports `test_size.ts`, or null. */
function sizeImportOf(path) {
  return /^import [^;]*\/test_size\.ts";$/m.exec(readFileSync(join(ROOT, path), "utf8"))?.[0] ?? null;
}

/** Returns the test files that scale with the test size, which are those that import `test_size.ts`. */
export function sizedTests() {
  return testFiles(["test"]).filter((path) => sizeImportOf(path) !== null);
}

/**
 * Returns the steps that run the sized files, and the tests that `npm test` leaves out on Deno. If a file imports only
 * `deepTest`, its other tests are the same at every size and are not repeated.
 */
export function deepTestSteps(size, isTimed = false) {
  const sized = sizedTests();
  const isDeepOnly = (path) => sizeImportOf(path).startsWith("import { deepTest } ");
  const options = { isTimed, onDeno: (path) => size === "release" || !isBunFirst(path) };
  const steps = [
    ...testSteps(size, sized.filter((path) => !isDeepOnly(path)), options),
    ...testSteps(size, sized.filter(isDeepOnly), { ...options, titles: DEEP_TITLE, label: "deep only" }),
    ...testSteps("quick", BUN_FIRST_TESTS, { isTimed, onBun: () => false, label: "quick size" }),
  ];
  // Several groups can need the step that compiles the binary.
  return steps.filter((step, at) => steps.findIndex(({ name }) => name === step.name) === at);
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

/** The reruns with another engine or node count test the core, so only the release size repeats them on Deno. */
function rerunSteps(size, paths, label, env) {
  return testSteps("quick", paths, { label, env, onDeno: () => size === "release" });
}

/**
 * Reruns the suites that use a complete broker against the last node of a three-node cluster, which leads no partition.
 */
function anyNodeSteps(size) {
  const files = testFiles(["test/cli", "test/client", "test/http"])
    .filter((path) => /\/(?:any_node|client_fixture)\.ts";$/m.test(readFileSync(join(ROOT, path), "utf8")));
  return rerunSteps(size, files, "three nodes", { SENTINEL_TEST_NODES: "3" });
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
  "single-consumers": [3, 500],
  "cluster-consumers": [2, 500],
  "cluster-delayed": [2, 500],
  "cluster-streams": [1, 500],
  "cluster-queue": [2, 500],
  "transactions": [3, 4000],
  "cluster-transactions": [1, 1000],
  "cluster-members": [1, 500],
  "cluster-replacements": [1, 500],
  "cluster-observers": [1, 200],
  "cluster-upgrade": [1, 200],
  "cluster-gray": [1, 500],
  "cluster-clocks": [1, 200],
  "cluster-weeks": [1, 30],
  "bucket": [2, 300],
  "resume": [6, 1_000],
};

/** The scenarios whose traces on Bun and Deno are compared at the deep size. The others run on Bun only. */
const COMPARED_SCENARIOS = ["mixed", "replicas-shrink", "cluster-members", "cluster-queue", "bucket"];

/** Returns one step per simulation scenario. At the release size, every step compares the traces of both runtimes. */
function simulationSteps(size) {
  return Object.entries(SIMULATION_SEEDS).map(([scenario, [deep, release]]) => {
    const seeds = String(size === "release" ? release : deep);
    const isCompared = size === "release" || COMPARED_SCENARIOS.includes(scenario);
    const runtime = isCompared ? ["--runtime", "both"] : ["--jobs", "1"];
    return {
      ...scriptStep("simulate", ...runtime, "--scenario", scenario, "--seeds", seeds, "--no-shrink"),
      name: `simulate ${scenario}`,
    };
  });
}

/**
 * Returns the steps that `npm test` omits. The release size uses more seeds and adds fault injection on real processes.
 */
function deepSteps(size, isTimed) {
  const steps = [
    ...deepTestSteps(size, isTimed),
    ...rerunSteps(size, ENGINE_TESTS, "lsm", { SENTINEL_TEST_ENGINE: "lsm" }),
    ...anyNodeSteps(size),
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
 * `test/records` or a single file) restrict the run to those tests, on both runtimes. `--slowest` also lists the slowest
 * files. The release size ends with the long forms of the interop suites.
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
  if (paths.length > 0) steps = testSteps(size, paths, { isTimed });
  else if (size === "quick") steps = [...checkSteps(), ...quickTestSteps(isTimed)];
  else steps = deepSteps(size, isTimed);
  const sums = await runSteps(steps);
  if (isTimed) console.log(slowestFiles(sums.results, SLOWEST_COUNT).join("\n"));
  if (size !== "release" || paths.length > 0) return finish(sums);
  const interop = await runSuites(interopSteps(true));
  return finish({ passed: sums.passed + interop.passed, failed: sums.failed + interop.failed });
}
