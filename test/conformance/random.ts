/** Conformance suite for `Random`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Random } from "../../src/platform/random.ts";

export function describeRandom(name: string, random: Random): void {
  test(`${name}: fill() fills the entire view and nothing outside it`, () => {
    for (const length of [0, 1, 16, 65_535, 65_536, 65_537, 200_000]) {
      const buffer = new Uint8Array(length + 20);
      random.fill(buffer.subarray(10, 10 + length));
      assert.deepEqual([...buffer.subarray(0, 10), ...buffer.subarray(10 + length)], new Array(20).fill(0));
      // The probability of 32 zero bytes in a row is 2^-256.
      for (let at = 10; at + 32 <= 10 + length; at += 1024) {
        assert.ok(buffer.subarray(at, at + 32).some((byte) => byte !== 0));
      }
    }
  });

  test(`${name}: uint32() is uniform over the entire range`, () => {
    const seen = new Set<number>();
    const buckets = new Array<number>(16).fill(0);
    for (let round = 0; round < 16_000; round++) {
      const value = random.uint32();
      assert.ok(Number.isInteger(value) && value >= 0 && value < 2 ** 32);
      seen.add(value);
      buckets[value >>> 28]!++;
    }
    // Expect about 0.03 duplicates, and 1,000 values per bucket with a standard deviation of 31.
    assert.ok(seen.size > 15_990);
    for (const count of buckets) assert.ok(count > 700 && count < 1300, String(buckets));
  });
}
