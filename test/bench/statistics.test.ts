import assert from "node:assert/strict";
import { test } from "node:test";
import { median } from "../../bench/statistics.ts";

test("median() returns the middle value, the mean of the two middle values, or NaN for no values", () => {
  assert.equal(median([30, 4, 100]), 30);
  assert.equal(median([1, 10, 2, 100]), 6);
  assert.equal(median([7]), 7);
  assert.ok(Number.isNaN(median([])));
});

test("median() does not modify its input", () => {
  const values = [3, 1, 2];
  median(values);
  assert.deepEqual(values, [3, 1, 2]);
});
