import assert from "node:assert/strict";
import { test } from "node:test";
import { BytePattern } from "../../src/bytes/byte_pattern.ts";
import { SeededRandom } from "../seeded_random.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("BytePattern matches a case-insensitive substring search", () => {
  const random = new SeededRandom(7);
  const text = (length: number): string => Array.from({ length }, () => random.pick([..."aAbB{ä"])).join("");
  let found = 0;
  for (let round = 0; round < 5_000; round++) {
    const [needle, hay] = [text(random.below(5)), text(random.below(30))];
    const expected = hay.toLowerCase().includes(needle.toLowerCase());
    assert.equal(new BytePattern(bytes(needle)).isIn(bytes(hay)), expected, `${needle} in ${hay}`);
    found += Number(expected);
  }
  assert.ok(found > 500 && found < 4_500);
});
