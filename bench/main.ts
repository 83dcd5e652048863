/**
 * `npm run bench -- [WORKLOAD…|all] [--smoke] [--short] [--baseline BINARY] [--runtime bun|deno] [--json] [--out FILE]
 * [--table FILE]`
 *
 * Without a workload name, lists the workloads. A workload alternates between measuring the broker (or one component)
 * and a baseline, such as a plain file, a bare socket, a parse-only handler or another system. Rely on the ratio,
 * because on a shared machine absolute times drift by more than the effects of interest. A value is the median of its
 * rounds. A ratio is the median of the per-round ratios, so it can differ slightly from `value` / `besideValue`.
 *
 * - `--smoke`: uses tiny sizes to check that the workloads run, and selects all workloads if none is named. A smoke run
 *   fails on errors, never on slowness.
 * - `--baseline BINARY`: also compares with another Sentinel binary. Only `nats-cluster`, `large-batches` and `shutdown`
 *   support it.
 * - `--short`: runs fewer and shorter rounds. Those three, `kafka-transactions` and `kafka-rebalance` support it.
 * - `--json`: prints one line of JSON per measurement, with the fields workload, figure, value, unit, beside (the
 *   baseline's name), besideValue, ratio, runtime and commit.
 * - `--out FILE`: appends the results to FILE, one line of JSON each, with the machine and the date.
 * - `--table FILE`: merges such a file into `bench/results.jsonl`, where other workloads keep their results, and
 *   regenerates `bench/RESULTS.md` and `bench/charts/`. Pass `bench/results.jsonl` itself to regenerate them only.
 *
 * Workloads write to `.bench/` in the project, and their files are removed afterwards. The system's temporary directory
 * is not used because it is often in memory, where fsync costs nothing.
 */
import { appendFile, mkdir, mkdtemp, rm } from "node:fs/promises";
import process from "node:process";
import { type BenchArguments, parseBenchArguments } from "./arguments.ts";
import type { Measurement } from "./measurement.ts";
import { describeMachine, type Machine } from "./machine.ts";
import { formatResults, recordResults } from "./page/results_file.ts";
import { updateResultsPage } from "./page/results_page.ts";
import { jsonLine, resultOf, textTable } from "./report.ts";
import { currentPlatform, currentRuntime, ROOT } from "./runtime.ts";
import type { BenchContext, Workload } from "./workload.ts";
import { WORKLOADS } from "./workloads.ts";

/** These workloads take minutes or need external programs such as a JVM, so `all` excludes them. */
const NOT_IN_ALL = [
  "soak",
  "many-topics",
  "kafka-tls",
  "tiered-storage",
  "kafka-peer",
  "kafka-cluster",
  "kafka-transactions",
  "kafka-rebalance",
  "nats-cluster",
  "large-batches",
  "queue",
  "shutdown",
  "kafka-connections",
  "kafka-codecs",
  "kafka-compact",
  "lsm-fill-large",
];

function list(): void {
  console.log("Workloads (`all` skips those that take minutes or need Java; --smoke runs all at a tiny size):\n");
  for (const { name, summary } of WORKLOADS) console.log(`  ${name.padEnd(18)} ${summary}`);
}

async function runWorkload(
  workload: Workload,
  directory: string,
  machine: Machine,
  options: BenchArguments,
): Promise<Measurement[]> {
  const { isSmoke, isShort, baselinePath } = options;
  const showsProgress = process.stderr.isTTY === true;
  const progress = (text: string) => {
    if (showsProgress) process.stderr.write(`\r\x1b[K${text === "" ? "" : `... ${workload.name} ${text}`}`);
  };
  const platform = await currentPlatform();
  const context: BenchContext = {
    platform,
    runtime: currentRuntime,
    isSmoke,
    isShort,
    baselinePath,
    directory,
    progress,
  };
  progress(`on ${machine.runtime}`);
  try {
    return await workload.run(context);
  } finally {
    progress("");
  }
}

async function runAll(options: BenchArguments): Promise<void> {
  const machine = describeMachine((await currentPlatform()).runtime);
  const measurements: Measurement[] = [];
  for (const workload of WORKLOADS.filter(({ name }) => options.workloads.includes(name))) {
    await mkdir(`${ROOT}.bench`, { recursive: true });
    const directory = await mkdtemp(`${ROOT}.bench/${workload.name}-`);
    // Removing the files can take minutes, so it happens after the results are stored.
    await using _files = { [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }) };
    const measured = await runWorkload(workload, directory, machine, options);
    // Targets are meaningless at smoke size.
    const found = options.isSmoke ? measured.map((figure) => ({ ...figure, target: "" })) : measured;
    measurements.push(...found);
    const results = found.map((figure) => resultOf(figure, machine));
    if (options.isJson) { for (const result of results) console.log(jsonLine(result)); }
    if (options.outPath !== null) {
      await appendFile(options.outPath, formatResults(recordResults(results)));
    }
  }
  if (options.isJson) return;
  console.log(`${machine.description}; ${machine.runtime}; ${machine.commit}${options.isSmoke ? "; smoke" : ""}`);
  console.log(textTable(measurements));
}

async function main(): Promise<number> {
  const names = WORKLOADS.map(({ name }) => name);
  const options = parseBenchArguments(process.argv.slice(2), names, NOT_IN_ALL);
  if ("error" in options) {
    console.error(options.error);
    return 2;
  }
  const unsupported = WORKLOADS.find(({ name, comparesBuilds, hasShortForm }) =>
    options.workloads.includes(name) && !comparesBuilds &&
    (options.baselinePath !== null || options.isShort && !hasShortForm)
  );
  if (unsupported !== undefined) {
    console.error(`Workload ${unsupported.name} does not support --short or --baseline. Run it separately`);
    return 2;
  }
  if (options.tablePath !== null) await updateResultsPage(options.tablePath);
  else if (options.workloads.length === 0) list();
  else await runAll(options);
  return 0;
}

process.exit(await main());
