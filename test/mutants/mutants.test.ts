/** Fear: the crash harness sees nothing. `npm run mutants` plants one mutant, or all. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bySize } from "../test_size.ts";
import { MUTANTS } from "./mutants.ts";
import { findMutant, mutatedFiles } from "./plant.ts";

const FOUND_AT_ONCE: readonly string[] = [
  "a run's id not stored before its first write",
  "a failed write's bytes not cut back",
  "recovery point not synced",
  "replicas: a vote is sent before it is stored",
];
const PLANTED = bySize([], FOUND_AT_ONCE, MUTANTS.map(({ name }) => name));
/** Each mutant is to be found within so many seeds of its scenarios. */
const SEEDS_MAX = bySize(1, 1, 500);

test("every mutant can still be planted, and has a name of its own", () => {
  for (const mutant of MUTANTS) assert.ok(mutatedFiles(mutant).size > 0, mutant.name);
  assert.equal(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
  assert.ok(MUTANTS.length >= 15);
});

for (const name of PLANTED) {
  test(`the mutant "${name}" is found`, async () => {
    const mutant = MUTANTS.find((each) => each.name === name);
    const finding = await findMutant(mutant!, SEEDS_MAX);
    assert.ok(finding !== null && finding.text !== "", "it survived");
  });
}
