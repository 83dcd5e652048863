/** Applies a mutant to a copy of the repository, and runs the crash harness, the simulator or tests to detect it. */
import { spawn } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { BUN, ROOT } from "../../tools/paths.mjs";
import { HANG_MS_MAX } from "../test_timeout.ts";
import type { Mutant } from "./mutant.ts";

const HARNESS = [
  "test/crash",
  "test/storage/log_fixture.ts",
  "test/storage/journal_fixture.ts",
  "test/manual_clock.ts",
  "test/override_limits.ts",
];
const COPIED = ["src", "adapters", ...HARNESS, "package.json", "deno.json", "bunfig.toml"];
/** Disk images per crash point. Sampling many points finds a mutant sooner than exhausting one. */
const IMAGES_AT_POINT = 4;

/** How a mutant was found. */
export interface Finding {
  readonly scenario: string;
  /** The number of seeds that ran, including the one that failed. */
  readonly seeds: number;
  /** The number of disk images that were checked for the last seed. */
  readonly images: number;
  /** The first violation. */
  readonly text: string;
}

/** Returns the mutated contents by path. Throws if an edit does not match exactly once. */
export function mutatedFiles(mutant: Mutant): Map<string, string> {
  const files = new Map<string, string>();
  for (const { path, before, after } of mutant.edits) {
    const text = files.get(path) ?? readFileSync(join(ROOT, path), "utf8");
    const occurrences = text.split(before).length - 1;
    if (occurrences !== 1) {
      throw new Error(`The mutant "${mutant.name}" applies ${occurrences} times to ${path}, not once: ${before}`);
    }
    files.set(path, text.replace(before, () => after));
  }
  return files;
}

/** Runs up to `seedsMax` seeds of each of the mutant's scenarios. Returns null if the mutant survives. */
export async function findMutant(mutant: Mutant, seedsMax: number): Promise<Finding | null> {
  const directory = mkdtempSync(join(tmpdir(), "sentinel-mutant-"));
  try {
    const tests = mutant.scenarios.find((name) => name.startsWith("test/"));
    for (const name of mutant.isSimulated || tests ? [...COPIED, "test", "tools"] : COPIED) {
      cpSync(join(ROOT, name), join(directory, name), { recursive: true });
    }
    symlinkSync(join(ROOT, "node_modules"), join(directory, "node_modules"));
    const before = tests && await failedTest(directory, tests);
    if (before) throw new Error(`${tests} fails without the mutant: ${before.text}`);
    for (const [path, text] of mutatedFiles(mutant)) writeFileSync(join(directory, path), text);
    if (tests) return await failedTest(directory, tests);
    if (mutant.isSimulated) return await simulate(directory, mutant.scenarios[0]!, seedsMax);
    let seeds = 0;
    for (let seed = 1; seed <= seedsMax; seed++) {
      for (const scenario of mutant.scenarios) {
        seeds += 1;
        const { code, output } = await runHarness(directory, scenario, seed);
        if (code === 0) continue;
        const lines = output.trimEnd().split("\n");
        const images = /^\{.*"images":(\d+)/.exec(lines.at(-1)!)?.[1];
        // A crash of the harness itself does not count as a detection.
        if (images === undefined) throw new Error(`The harness crashed on the mutant "${mutant.name}": ${output}`);
        const text = lines.find((line) => line.startsWith(`${scenario}: `)) ?? "";
        return { scenario, seeds, images: Number(images), text };
      }
    }
    return null;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

async function simulate(directory: string, scenario: string, seedsMax: number): Promise<Finding | null> {
  const options = ["--scenario", scenario, "--seeds", String(seedsMax), "--jobs", "1", "--no-shrink"];
  const { code, output } = await runProgram(directory, "test/simulation/main.ts", options);
  if (code === 0) return null;
  const [, seed, text] = /^seed (\d+): (.*)/m.exec(output) ?? [];
  if (text === undefined) throw new Error(`The simulator crashed: ${output}`);
  return { scenario, seeds: Number(seed), images: 0, text };
}

async function failedTest(directory: string, tests: string): Promise<Finding | null> {
  const args = ["test", "--bail", `--timeout=${HANG_MS_MAX / 2}`, `./${tests}`];
  const { code, output } = await runCommand(directory, BUN, args);
  if (code === 0) return null;
  const text = /^\(fail\) (.*)/m.exec(output)?.[1];
  if (text === undefined) throw new Error(`The test runner crashed: ${output}`);
  return { scenario: tests, seeds: 1, images: 0, text };
}

interface Exit {
  readonly code: number;
  readonly output: string;
}

function runHarness(directory: string, scenario: string, seed: number): Promise<Exit> {
  const options = ["--scenario", scenario, "--seed", String(seed), "--images", String(IMAGES_AT_POINT)];
  if (seed > 1) options.push("--kills-again");
  return runProgram(directory, "test/crash/main.ts", [...options, "--stop-at-first"]);
}

function runProgram(directory: string, path: string, options: readonly string[]): Promise<Exit> {
  const isDeno = "Deno" in globalThis;
  const main = join(directory, path);
  const runtimeOptions = isDeno ? ["run", "-A", "--no-check", "--quiet", "--config", join(directory, "deno.json")] : [];
  return runCommand(directory, process.execPath, [...runtimeOptions, main, ...options]);
}

function runCommand(directory: string, command: string, args: readonly string[]): Promise<Exit> {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, {
      env: { ...process.env, SENTINEL_TEST_SIZE: "deep" },
      cwd: directory,
      stdio: ["ignore", "pipe", "pipe"],
      timeout: HANG_MS_MAX,
    });
    const decoder = new TextDecoder();
    let output = "";
    const collect = (chunk: Uint8Array): void => void (output += decoder.decode(chunk));
    child.stdout.on("data", collect);
    child.stderr.on("data", collect);
    child.on("error", reject);
    child.on("close", (code) => resolve({ code: code ?? 1, output }));
  });
}
