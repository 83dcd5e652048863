/** Verifies that the Raft scripts and random runs detect every injected bug. */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { RaftGroup } from "../../src/raft/raft_group.ts";
import type { Mutant } from "../mutants/mutant.ts";
import { mutatedFiles } from "../mutants/run_mutant.ts";
import { playScript } from "../scripts/run_scripts.ts";
import { bySize } from "../test_size.ts";
import { RAFT_MUTANTS } from "./mutants.ts";
import { newTally, RandomRun } from "./random_run.ts";
import { ScriptInterpreter } from "./script_interpreter.ts";

const SEEDS_MAX = 500;
/** `npm test` runs a sample; the deep tests run all mutants. */
const SELECTED = RAFT_MUTANTS.filter((_, at) => at % bySize(6, 1) === 0);

/** Loads `RaftGroup` from a mutated copy of the source. */
async function loadMutated(mutant: Mutant, directory: string): Promise<typeof RaftGroup> {
  for (const folder of ["src/raft", "src/base"]) {
    mkdirSync(join(directory, folder), { recursive: true });
    cpSync(fileURLToPath(new URL(`../../${folder}`, import.meta.url)), join(directory, folder), { recursive: true });
  }
  for (const [path, text] of mutatedFiles(mutant)) writeFileSync(join(directory, path), text);
  const module = await import(pathToFileURL(join(directory, "src/raft/raft_group.ts")).href);
  return module.RaftGroup;
}

async function isDetectedByScript(name: string, Group: typeof RaftGroup): Promise<boolean> {
  const text = readFileSync(new URL(`scripts/${name}.txt`, import.meta.url), "utf8");
  const interpreter = new ScriptInterpreter(Group);
  return await playScript(text, (command, words) => interpreter.run(command, words)) !== text;
}

function isDetectedByRandomRuns(Group: typeof RaftGroup): boolean {
  for (let seed = 1; seed <= SEEDS_MAX; seed++) {
    try {
      new RandomRun(seed, newTally(), Group).run();
    } catch {
      return true;
    }
  }
  return false;
}

test("every Raft mutant still applies and has a unique name", () => {
  for (const mutant of RAFT_MUTANTS) assert.ok(mutatedFiles(mutant).size > 0, mutant.name);
  assert.equal(new Set(RAFT_MUTANTS.map(({ name }) => name)).size, RAFT_MUTANTS.length);
});

for (const mutant of SELECTED) {
  test(`Raft mutant is detected: ${mutant.name}`, async () => {
    const directory = mkdtempSync(join(tmpdir(), "sentinel-raft-"));
    try {
      const Group = await loadMutated(mutant, directory);
      const detector = mutant.scenarios[0]!;
      const isDetected = detector === "random"
        ? isDetectedByRandomRuns(Group)
        : await isDetectedByScript(detector, Group);
      assert.ok(isDetected, `${detector} did not detect the mutant`);
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  });
}
