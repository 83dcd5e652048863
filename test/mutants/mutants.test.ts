/** Verifies that the tests detect injected bugs. `npm run mutants` runs all of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bySize } from "../test_size.ts";
import { MUTANTS } from "./mutants.ts";
import { findMutant, mutatedFiles } from "./run_mutant.ts";

const QUICK_MUTANTS: readonly string[] = [
  "boot id not persisted before the first write",
  "failed write not truncated",
  "recovery point not synced",
  "replicas: a vote is sent before it is persisted",
];
const SELECTED = bySize([], QUICK_MUTANTS, MUTANTS.map(({ name }) => name));
/** Each mutant must be detected within this many seeds. */
const SEEDS_MAX = bySize(1, 1, 500);

test("every mutant applies to the source and has a unique name", () => {
  for (const mutant of MUTANTS) assert.ok(mutatedFiles(mutant).size > 0, mutant.name);
  assert.equal(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
  assert.ok(MUTANTS.length >= 15);
});

for (const name of SELECTED) {
  test(`the mutant "${name}" is found`, async () => {
    const mutant = MUTANTS.find((each) => each.name === name);
    const finding = await findMutant(mutant!, SEEDS_MAX);
    assert.ok(finding !== null && finding.text !== "", "the mutant survived");
  });
}
