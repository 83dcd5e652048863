/**
 * `npm run faults`: injects faults into real processes. Without arguments it lists all faults and runs them. It prints
 * one line per fault and program kind, followed by a JSON summary. The exit code is 1 if any record was lost, modified
 * or served incorrectly.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import type { ProgramKind } from "../processes/sentinel_command.ts";
import { CannotRun, type Fault } from "./fault.ts";
import { FAULTS } from "./faults.ts";

const KINDS: readonly ProgramKind[] = ["bun", "deno", "binary"];
const PROGRESS_EVERY_MS = 5_000;

interface Options {
  readonly faults: readonly Fault[];
  readonly kinds: readonly ProgramKind[];
  readonly cycles: number | null;
  readonly seed: number;
}

const USAGE = `Usage: npm run faults -- [NAME…] [--cycles N] [--kind bun|deno|binary] [--seed S] [--list]
${
  FAULTS.map(({ name, cycles, summary }) => `  ${name.padEnd(16)} ${String(cycles).padStart(4)}  ${summary}`).join("\n")
}`;

function parseOptions(args: readonly string[]): Options | string {
  const text = { type: "string" } as const;
  const optionTypes = { cycles: text, kind: text, seed: text, list: { type: "boolean" } } as const;
  let parsed;
  try {
    parsed = parseArgs({ args: [...args], options: optionTypes, allowPositionals: true });
  } catch (thrown) {
    return thrown instanceof Error ? thrown.message : String(thrown);
  }
  const { values, positionals } = parsed;
  if (values.list === true) return USAGE;
  const unknown = positionals.find((name) => !FAULTS.some((fault) => fault.name === name));
  if (unknown !== undefined) return `Unknown fault ${unknown}\n${USAGE}`;
  const kind = KINDS.find((known) => known === values.kind);
  if (values.kind !== undefined && kind === undefined) return `--kind must be bun, deno or binary, got ${values.kind}`;
  const invalid = [values.cycles ?? "1", values.seed ?? "1"].find((number) => !/^[1-9]\d{0,5}$/.test(number));
  if (invalid !== undefined) return `Expected a number from 1 to 999999, got ${invalid}`;
  return {
    faults: positionals.length === 0 ? FAULTS : FAULTS.filter(({ name }) => positionals.includes(name)),
    kinds: kind === undefined ? KINDS : [kind],
    cycles: values.cycles === undefined ? null : Number(values.cycles),
    seed: Number(values.seed ?? "1"),
  };
}

/** Runs one fault and prints its result line: `ok`, `FAILED` or `cannot run`. */
async function runOne(fault: Fault, kind: ProgramKind, options: Options): Promise<"ok" | "failed" | "cannot run"> {
  const cycles = options.cycles ?? fault.cycles;
  const startMs = performance.now();
  let reportedMs = startMs;
  const onProgress = (done: number, status: string): void => {
    const nowMs = performance.now();
    if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${fault.name} ${kind}: ${done} of ${cycles}, ${status}`);
    else if (nowMs - reportedMs > PROGRESS_EVERY_MS) {
      console.error(`... ${fault.name} ${kind}: ${done} of ${cycles}, ${status}`);
      reportedMs = nowMs;
    }
  };
  const name = `${fault.name.padEnd(16)} ${kind.padEnd(6)}`;
  const clear = process.stderr.isTTY ? "\r\x1b[K" : "";
  try {
    const stats = await fault.run({ kind, cycles, seed: options.seed, onProgress });
    const text = Object.entries(stats).map(([stat, value]) => `${value} ${stat}`).join(", ");
    console.log(`${clear}ok     ${name} ${text} (${((performance.now() - startMs) / 1_000).toFixed(1)} s)`);
    return "ok";
  } catch (thrown) {
    if (thrown instanceof CannotRun) {
      console.log(`${clear}cannot run: ${name} ${thrown.message}`);
      return "cannot run";
    }
    console.log(
      `${clear}FAILED ${name} ${
        thrown instanceof Error ? thrown.stack || `${thrown.name}: ${thrown.message}` : String(thrown)
      }`,
    );
    return "failed";
  }
}

async function run(options: Options): Promise<number> {
  const totals = { ok: 0, failed: 0, "cannot run": 0 };
  for (const fault of options.faults) {
    for (const kind of options.kinds) totals[await runOne(fault, kind, options)] += 1;
  }
  console.log(
    JSON.stringify({ passed: totals.ok, failed: totals.failed, cannotRun: totals["cannot run"], seed: options.seed }),
  );
  return totals.failed === 0 ? 0 : 1;
}

const args = process.argv.slice(2);
const options = parseOptions(args);
if (typeof options === "string") {
  console.log(options);
  process.exit(options === USAGE ? 0 : 2);
}
if (args.length === 0) console.log(`${USAGE}\n`);
process.exit(await run(options));
