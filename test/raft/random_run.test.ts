/**
 * Verifies Raft's invariants under random message loss, crashes and membership changes. `SENTINEL_RAFT_SEEDS=20000`
 * runs more seeds, and `SENTINEL_RAFT_SEED=4711` runs a single one.
 */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { bySize, deepTest } from "../test_size.ts";
import { newTally, RandomRun, type Tally } from "./random_run.ts";

const SEEDS = Number(process.env["SENTINEL_RAFT_SEEDS"] ?? bySize(200, 2_000, 20_000));
const ONE_SEED = process.env["SENTINEL_RAFT_SEED"];

function run(seed: number, tally: Tally): void {
  try {
    new RandomRun(seed, tally).run();
  } catch (error) {
    throw new Error(`Reproduce with SENTINEL_RAFT_SEED=${seed}`, { cause: error });
  }
}

deepTest("RandomRun: no seed violates an invariant, and every group recovers when the faults end", () => {
  const tally = newTally();
  if (ONE_SEED !== undefined) return run(Number(ONE_SEED), tally);
  for (let seed = 1; seed <= SEEDS; seed++) run(seed, tally);
  for (const [event, count] of Object.entries(tally)) assert.ok(count > 0, `no seed had any ${event}`);
});

test("RandomRun is deterministic for a given seed", () => {
  const tallies = [newTally(), newTally()];
  for (const tally of tallies) for (let seed = 1; seed <= 5; seed++) run(seed, tally);
  assert.deepEqual(tallies[0], tallies[1]);
});
