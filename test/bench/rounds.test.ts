import assert from "node:assert/strict";
import { test } from "node:test";
import { compareInRounds, measureInterleaved } from "../../bench/rounds.ts";

/** Returns a measurement that yields `values` in order and records each call in `calls`. */
function scripted(name: string, values: number[], calls: string[]): () => Promise<number> {
  return () => {
    calls.push(name);
    return Promise.resolve(values.shift()!);
  };
}

test("compareInRounds() alternates between baseline and subject after one warm-up round", async () => {
  const calls: string[] = [];
  const baseline = scripted("baseline", [1, 10, 20, 40], calls);
  const subject = scripted("subject", [1, 5, 18, 10], calls);
  const found = await compareInRounds(3, baseline, subject);
  assert.deepEqual(calls, ["baseline", "subject", "baseline", "subject", "baseline", "subject", "baseline", "subject"]);
  assert.deepEqual(found, { value: 10, besideValue: 20, ratio: 0.5, ratioRange: [0.25, 0.9] });
});

test("compareInRounds() computes ratios within each round, so a machine slowdown cancels out", async () => {
  const found = await compareInRounds(
    3,
    scripted("baseline", [0, 100, 50, 10], []),
    scripted("subject", [0, 80, 40, 8], []),
  );
  assert.equal(found.ratio, 0.8);
});

test("compareInRounds() skips the warm-up for a single round", async () => {
  const calls: string[] = [];
  const found = await compareInRounds(1, scripted("baseline", [4], calls), scripted("subject", [3], calls));
  assert.deepEqual(calls, ["baseline", "subject"]);
  assert.equal(found.ratio, 0.75);
});

test("measureInterleaved() returns the per-round results of each measurement", async () => {
  const calls: string[] = [];
  const measures = ["a", "b", "c"].map((name, at) => scripted(name, [0, at + 1, at + 11], calls));
  assert.deepEqual(await measureInterleaved(2, measures), [[1, 11], [2, 12], [3, 13]]);
  assert.deepEqual(calls.slice(3, 6), ["a", "b", "c"]);
});
