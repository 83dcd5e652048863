/**
 * `npm run simulate -- [--seeds N] [--seed S] [--scenario NAME] [--script FILE]`: runs seeds and reports the first
 * violation, with a command that replays it and a shrunk script that reproduces it.
 */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { Probes } from "./probes.ts";
import type { RunOutcome } from "./run_script.ts";
import { run, runSeeds } from "./run_seeds.ts";
import { parseScript, type Script, scriptOf } from "./script.ts";
import { shrink } from "./shrink.ts";
import { worldOf, WORLDS } from "./worlds.ts";

const runtime = "Deno" in globalThis ? "deno" : "bun";
/** With fewer seeds, starting a worker process costs more than it saves. */
const SEEDS_PER_JOB_MIN = 10;

const HELP = `npm run simulate -- [OPTION...]: runs the real code in a deterministic simulation driven by a seed

  --seeds N        number of seeds to run (default: 100)
  --seed S         first seed (default: 1); without --seeds, runs only this seed
  --scenario NAME  one of the scenarios below (default: mixed)
  --jobs N         number of worker processes (default: one per core)
  --runtime NAME   bun, deno, or both; with both, their traces must match
  --keep-going     print one line per violation and continue with the next seed
  --no-shrink      do not search for a smaller run with the same violation
  --probes         print how often each coverage probe fired
  --script FILE    replay a script that shrinking wrote
${WORLDS.map(({ about, scenarios }) => `\nScenarios for ${about}:\n  ${scenarios.join("\n  ")}`).join("\n")}`;

interface Options {
  readonly seeds: number;
  readonly seed: number;
  readonly jobs: number;
  readonly scenario: string;
  readonly scriptFile: string | null;
  readonly shrinks: boolean;
  readonly showsProbes: boolean;
  /** Prints one line per violation and continues with the next seed. */
  readonly keepsGoing: boolean;
}

function readOptions(): Options {
  const { values } = parseArgs({
    options: {
      seeds: { type: "string" },
      seed: { type: "string" },
      jobs: { type: "string" },
      scenario: { type: "string", default: "mixed" },
      script: { type: "string" },
      "no-shrink": { type: "boolean", default: false },
      probes: { type: "boolean", default: false },
      "keep-going": { type: "boolean", default: false },
    },
  });
  const number = (name: "seeds" | "seed" | "jobs", fallback: number): number => {
    const value = values[name] ?? String(fallback);
    if (!/^\d{1,9}$/.test(value)) throw new Error(`--${name} must be a number from 0 to 999999999, got ${value}`);
    return Number(value);
  };
  return {
    seeds: number("seeds", values.seed === undefined ? 100 : 1),
    seed: number("seed", 1),
    jobs: number("jobs", availableParallelism()),
    scenario: values.scenario,
    scriptFile: values.script ?? null,
    shrinks: !values["no-shrink"],
    showsProbes: values.probes,
    keepsGoing: values["keep-going"],
  };
}

async function main(options: Options): Promise<number> {
  const world = worldOf(options.scenario);
  const probes = new Probes(world.probes);
  let cpuMs = 0;
  let virtualMs = 0;
  let events = 0;
  let violations = 0;
  let done = 0;
  let first = 0x811c9dc5;
  let second = 0;
  const scripts: Script[] = options.scriptFile !== null
    ? [parseScript(readFileSync(options.scriptFile, "utf8"))]
    : Array.from({ length: options.seeds }, (_, at) => scriptOf(options.seed + at, options.scenario));
  let failed: Script | null = null;
  for await (
    const outcome of runSeeds(scripts, Math.min(options.jobs, Math.floor(scripts.length / SEEDS_PER_JOB_MIN)))
  ) {
    const { script } = outcome;
    cpuMs += outcome.cpuMs;
    done += 1;
    virtualMs += outcome.virtualMs;
    events += outcome.events;
    probes.add(outcome.probes);
    first = Math.imul(first, 31) + parseInt(outcome.traceHash.slice(0, 8), 16) | 0;
    second = Math.imul(second, 31) + parseInt(outcome.traceHash.slice(8), 16) | 0;
    if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${done} of ${scripts.length} seeds`);
    if (outcome.violation !== null) {
      violations += 1;
      if (options.keepsGoing) {
        console.log(`seed ${script.seed}: ${outcome.violation}`);
        continue;
      }
      failed = script;
      break;
    }
  }
  if (process.stderr.isTTY) process.stderr.write("\r\x1b[K");
  if (failed !== null) await reportViolation(failed, await run(failed), options);
  if (options.showsProbes) {
    for (const [probe, count] of probes.fired) console.log(`${String(count).padStart(9)}  ${probe}`);
  }
  if (violations === 0 && done >= 100 && options.scenario === world.scenarios[0]) {
    for (const probe of probes.silent) console.log(`probe never fired in ${done} seeds: ${probe}`);
  }
  const seconds = cpuMs / 1_000;
  const hours = (virtualMs / 3_600_000).toFixed(2);
  const speed = Math.round(virtualMs / 1_000 / seconds);
  const hash = [first, second].map((word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
  if (options.showsProbes) console.log(`${events} events, ${Math.round(events / seconds)} per second`);
  console.log(
    `${done} seeds, ${hours} simulated hours, ${speed} simulated seconds per CPU second, ` +
      `${(seconds / done).toFixed(2)} CPU seconds per seed, ` +
      `${violations} violations, trace ${hash}`,
  );
  return violations === 0 ? 0 : 1;
}

async function reportViolation(script: Script, outcome: RunOutcome, options: Options): Promise<void> {
  const commit = spawnSync("git", ["describe", "--always", "--dirty"], { encoding: "utf8" }).stdout?.trim();
  const replay = `npm run simulate -- --seed ${script.seed} --scenario ${script.scenario} --runtime ${runtime}` +
    (commit ? `  # at commit ${commit}` : "");
  if (!options.shrinks) {
    showEvents(outcome);
    console.log(`seed ${script.seed}: ${describeViolation(outcome)}\n${replay}`);
    return;
  }
  console.log(`seed ${script.seed}: ${describeViolation(outcome)}\n${replay}`);
  const small = await shrink(script, outcome, run);
  const file = `simulation-${script.seed}.json`;
  writeFileSync(file, `${JSON.stringify(small.script, null, 2)}\n`);
  showEvents(small.outcome);
  for (const [decision, description] of small.outcome.decisions) console.log(`${decision.padEnd(14)} ${description}`);
  console.log(`after shrinking: ${describeViolation(small.outcome)}`);
  console.log(`npm run simulate -- --script ${file} --runtime ${runtime}`);
}

function showEvents({ lastEvents }: RunOutcome): void {
  for (const { timeUs, kind, payload } of lastEvents) {
    console.log(`${(timeUs / 1_000).toFixed(3).padStart(12)} ms  ${kind} ${payload}`);
  }
}

function describeViolation({ violation }: RunOutcome): string {
  return (violation?.name === "Violation" ? violation.message : violation?.stack) ?? "no violation";
}

try {
  if (process.argv.includes("--help")) console.log(HELP);
  else process.exitCode = await main(readOptions());
} catch (thrown) {
  console.error(
    thrown instanceof Error && thrown.stack?.includes("runScript") ? thrown.stack : (thrown as Error).message,
  );
  process.exitCode = 2;
}
