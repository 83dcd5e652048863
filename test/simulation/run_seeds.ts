/** Runs many seeds, in this process or shared among several. Their results come in the order of the seeds either way. */
import { spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { type RunOutcome, runScript, StrayFailures } from "./run_script.ts";
import type { Script } from "./script.ts";

/** What is kept of a run; JSON carries it from one process to another. */
export interface SeedResult extends Pick<RunOutcome, "events" | "virtualMs" | "traceHash"> {
  readonly script: Script;
  /** Its first line. */
  readonly violation: string | null;
  readonly probes: readonly (readonly [string, number])[];
  readonly processorMs: number;
}

const stray = new StrayFailures();
process.on("unhandledRejection", (thrown) => stray.note(thrown));

export function run(script: Script): Promise<RunOutcome> {
  return runScript(script, immediateMacrotask, stray);
}

async function resultOf(script: Script): Promise<SeedResult> {
  const before = process.cpuUsage();
  const { events, virtualMs, traceHash, violation, probes } = await run(script);
  const { user, system } = process.cpuUsage(before);
  return {
    ...{ script, events, virtualMs, traceHash, probes: [...probes.fired], processorMs: (user + system) / 1_000 },
    violation: violation?.message.split("\n")[0] ?? null,
  };
}

/** With more than one job, each is a process that takes the next script when it has done one. */
export async function* runSeeds(scripts: readonly Script[], jobs: number): AsyncGenerator<SeedResult> {
  if (jobs <= 1) {
    for (const script of scripts) yield await resultOf(script);
    return;
  }
  const results = scripts.map(() => Promise.withResolvers<SeedResult | null>());
  const args = [...("Deno" in globalThis ? ["run", "-A", "--no-check"] : []), fileURLToPath(import.meta.url)];
  const children = Array.from(
    { length: jobs },
    () => spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] }),
  );
  let next = 0;
  children.forEach(async ({ stdin, stdout }) => {
    const lines = createInterface({ input: stdout })[Symbol.asyncIterator]();
    while (next < scripts.length) {
      const at = next++;
      stdin.write(`${JSON.stringify(scripts[at])}\n`);
      const { done, value } = await lines.next();
      results[at]!.resolve(done ? null : JSON.parse(value));
      if (done) return;
    }
  });
  try {
    for (const [at, { promise }] of results.entries()) {
      const result = await promise;
      if (result === null) throw new Error(`The process that ran seed ${scripts[at]!.seed} has ended`);
      yield result;
    }
  } finally {
    next = scripts.length;
    for (const child of children) child.kill();
  }
}

if (import.meta.main) {
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await resultOf(JSON.parse(line))));
  }
}
