import assert from "node:assert/strict";
import { test } from "node:test";
import { halfSipHash } from "../../../src/bytes/half_sip_hash.ts";
import { OffsetMap } from "../../../src/storage/compaction/offset_map.ts";
import { SeededRandom } from "../../seeded_random.ts";

const encoder = new TextEncoder();
const put = (map: OffsetMap, key: string, offset: number): boolean => {
  const bytes = encoder.encode(`<${key}>`);
  return map.put(bytes, 1, bytes.length - 1, offset);
};
const get = (map: OffsetMap, key: string): number => {
  const bytes = encoder.encode(key);
  return map.get(bytes, 0, bytes.length);
};

test("OffsetMap: matches a Map while it grows", () => {
  const random = new SeededRandom(1);
  const map = new OffsetMap({ keysMax: 100_000, bytesMax: 10_000_000 }, [7, 8]);
  const model = new Map<string, number>();
  for (let offset = 0; offset < 40_000; offset++) {
    const key = `${random.below(20_000)}`.repeat(random.below(3));
    assert.ok(put(map, key, offset));
    model.set(key, offset);
  }
  assert.equal(map.size, model.size);
  for (const [key, offset] of model) assert.equal(get(map, key), offset);
  for (let absent = 20_000; absent < 20_100; absent++) assert.equal(get(map, String(absent)), -1);
});

test("OffsetMap: isSuperseded() is correct before, inside and after the marked range", () => {
  const random = new SeededRandom(2);
  const base = 2 ** 40;
  const keys = Array.from({ length: 300 }, () => String(random.below(150)));
  for (const count of [0, 1, 7, 8, 9, 100, 200, 201]) {
    const map = new OffsetMap({ keysMax: 1_000, bytesMax: 10_000, marked: { from: base + 100, count } }, [7, 8]);
    for (let at = 100; at < keys.length; at++) put(map, keys[at]!, base + at);
    assert.deepEqual(
      keys.map((key, at) => map.isSuperseded(encoder.encode(key), 0, key.length, base + at)),
      keys.map((key, at) => keys.includes(key, Math.max(100, at + 1))),
    );
  }
});

test("OffsetMap: rejects new keys at the count or byte limit but still updates existing keys", () => {
  const byCount = new OffsetMap({ keysMax: 2, bytesMax: 1_000 }, [1, 2]);
  assert.deepEqual([put(byCount, "a", 0), put(byCount, "b", 1), put(byCount, "c", 2)], [true, true, false]);
  assert.ok(put(byCount, "a", 3));
  assert.deepEqual([get(byCount, "a"), get(byCount, "b"), get(byCount, "c")], [3, 1, -1]);
  const byBytes = new OffsetMap({ keysMax: 10, bytesMax: 5 }, [1, 2]);
  assert.deepEqual([put(byBytes, "abc", 0), put(byBytes, "de", 1), put(byBytes, "f", 2)], [true, true, false]);
  assert.ok(put(byBytes, "", 3), "an empty key takes no bytes");
});

test("OffsetMap: distinguishes keys with the same hash", () => {
  const map = new OffsetMap({ keysMax: 10, bytesMax: 1_000 }, [1, 2]);
  // A map that compared only hashes would confuse these two keys.
  const collision = collidingKeys();
  assert.ok(put(map, collision[0], 1) && put(map, collision[1], 2));
  assert.deepEqual([get(map, collision[0]), get(map, collision[1])], [1, 2]);
});

/** Searches for two keys with the same hash under the seed [1, 2]. This takes about 100,000 attempts. */
function collidingKeys(): readonly [string, string] {
  const seen = new Map<number, string>();
  for (let number = 0;; number++) {
    const key = `key ${number}`;
    const bytes = encoder.encode(key);
    const hash = halfSipHash(bytes, 0, bytes.length, [1, 2]);
    const other = seen.get(hash);
    if (other !== undefined) return [other, key];
    seen.set(hash, key);
  }
}
