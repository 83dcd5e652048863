/**
 * Runs `npm run fuzz` on one runtime. Inputs are divided among the targets by weight. Prints one line per target and a
 * final JSON summary. If an input fails, saves it to the corpus and exits with code 1.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { currentRuntime } from "../adapters/current.ts";
import { saveInput } from "./corpus.ts";
import { formatCoverage } from "./coverage.ts";
import type { FuzzTarget } from "./fuzz_target.ts";
import { formatInput, type FuzzReport, RSS_BYTES_MAX, runTarget } from "./run_target.ts";
import { shareOf, TARGETS } from "./targets.ts";

const COUNT_DEFAULT = 200_000;
const MIB = 1024 * 1024;

interface RunOptions {
  readonly targets: readonly FuzzTarget[];
  readonly count: number;
  readonly seed: number;
  /** The index of the first input, for a replay. */
  readonly from: number;
  /** Whether to print each target's coverage table. */
  readonly printCoverage: boolean;
}

function parseOptions(args: readonly string[]): RunOptions | string {
  const options = {
    count: { type: "string" },
    seed: { type: "string" },
    from: { type: "string" },
    coverage: { type: "boolean" },
  } as const;
  let values: { [Name in "count" | "seed" | "from"]?: string | undefined } & { coverage?: boolean | undefined };
  let positionals: string[];
  try {
    ({ values, positionals } = parseArgs({ args: [...args], options, allowPositionals: true }));
  } catch (thrown) {
    return thrown instanceof Error ? thrown.message : String(thrown);
  }
  const unknown = positionals.find((name) => !TARGETS.some((target) => target.name === name));
  if (unknown !== undefined) {
    return `Unknown target ${unknown}. Available targets: ${TARGETS.map(({ name }) => name).join(", ")}`;
  }
  const numbers = [values.count ?? String(COUNT_DEFAULT), values.seed ?? "1", values.from ?? "0"];
  const invalid = numbers.find((text) => !/^\d{1,10}$/.test(text));
  if (invalid !== undefined) return `${invalid} is not a number`;
  const [count, seed, from] = numbers.map(Number) as [number, number, number];
  const targets = positionals.length === 0 ? TARGETS : TARGETS.filter(({ name }) => positionals.includes(name));
  return { targets, count, seed, from, printCoverage: values.coverage === true };
}

function printReport(report: FuzzReport): void {
  const perSecond = Math.round(report.inputs / Math.max(report.elapsedMs, 1) * 1_000);
  const columns = [
    `${String(report.inputs).padStart(9)} inputs`,
    `${String(perSecond).padStart(8)} per second`,
    `slowest ${report.slowestMs.toFixed(1)} ms`,
    `peak RSS ${Math.round(report.rssBytesMax / MIB)} MiB`,
  ];
  console.log(`${report.failure === null ? "ok    " : "FAILED"} ${report.target.padEnd(20)} ${columns.join(", ")}`);
}

async function run(runOptions: RunOptions): Promise<number> {
  let inputs = 0;
  let failures = 0;
  let slowestMs = 0;
  let rssBytesMax = 0;
  const startMs = performance.now();
  for (const target of runOptions.targets) {
    const count = shareOf(target, runOptions.count, runOptions.targets);
    // Print progress as a heartbeat. A hanging input cannot be interrupted here, so the parent kills a silent process.
    let lastProgressMs = performance.now();
    const onProgress = (done: number): void => {
      if (performance.now() - lastProgressMs < 2_000) return;
      lastProgressMs = performance.now();
      console.error(
        `... ${target.name} ${runOptions.from + done} of ${runOptions.from + count} (seed ${runOptions.seed})`,
      );
    };
    console.error(`... ${target.name} ${runOptions.from} of ${runOptions.from + count} (seed ${runOptions.seed})`);
    const report = await runTarget(target, { seed: runOptions.seed, count, from: runOptions.from, onProgress });
    printReport(report);
    if (runOptions.printCoverage && report.coverage.size > 0) console.log(formatCoverage(report.coverage).join("\n"));
    inputs += report.inputs;
    slowestMs = Math.max(slowestMs, report.slowestMs);
    rssBytesMax = Math.max(rssBytesMax, report.rssBytesMax);
    if (report.failure === null) continue;
    failures += 1;
    const { index, input, reason, seed } = report.failure;
    console.log(
      `${reason}\ninput ${index} of seed ${seed}: ${formatInput(input)}\nsaved as ${await saveInput(report.failure)}`,
    );
    console.log(
      `replay: npm run fuzz -- ${target.name} --seed ${seed} --from ${index} --count 1 --runtime ${currentRuntime}`,
    );
    // Stop, because the memory that this target leaked would be attributed to all later targets.
    if (rssBytesMax > RSS_BYTES_MAX) break;
  }
  const summary = {
    inputs,
    failures,
    targets: runOptions.targets.length,
    seconds: Math.round((performance.now() - startMs) / 1_000),
    slowestMs: Math.round(slowestMs),
    rssMib: Math.round(rssBytesMax / MIB),
    rssMibMax: RSS_BYTES_MAX / MIB,
    seed: runOptions.seed,
    runtime: currentRuntime,
  };
  console.log(JSON.stringify(summary));
  return failures === 0 ? 0 : 1;
}

const runOptions = parseOptions(process.argv.slice(2));
if (typeof runOptions === "string") {
  console.error(runOptions);
  process.exit(2);
}
process.exit(await run(runOptions));
