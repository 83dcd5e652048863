/** Runs many seeds, either in this process or in worker processes. Results are always returned in seed order. */
import { spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { type RunOutcome, runScript, StrayFailures } from "./run_script.ts";
import type { Script } from "./script.ts";

/** The summary of a run, sent between processes as JSON. */
export interface SeedResult extends Pick<RunOutcome, "events" | "virtualMs" | "traceHash"> {
  readonly script: Script;
  /** The first line of the violation message. */
  readonly violation: string | null;
  readonly probes: readonly (readonly [string, number])[];
  readonly cpuMs: number;
}

const stray = new StrayFailures();
process.on("unhandledRejection", (thrown) => stray.report(thrown));

export function run(script: Script): Promise<RunOutcome> {
  return runScript(script, immediateMacrotask, stray);
}

async function resultOf(script: Script): Promise<SeedResult> {
  const before = process.cpuUsage();
  const { events, virtualMs, traceHash, violation, probes } = await run(script);
  const { user, system } = process.cpuUsage(before);
  return {
    script,
    events,
    virtualMs,
    traceHash,
    probes: [...probes.fired],
    cpuMs: (user + system) / 1_000,
    violation: violation?.message.split("\n")[0] ?? null,
  };
}

/** With more than one job, each job is a worker process that takes the next script when it finishes one. */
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
      if (result === null) throw new Error(`The worker process for seed ${scripts[at]!.seed} exited unexpectedly`);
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
