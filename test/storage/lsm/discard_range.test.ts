/** Verifies that `discardRange()` drops the tables inside a key range and leaves all other data intact. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { bytesOf, openLsmStore, pairsOf, putText } from "../lsm_fixture.ts";
import { bySize } from "../../test_size.ts";

const RANGE = { from: bytesOf("b"), to: bytesOf("c") };
const key = (letter: string, number: number): string => `${letter}${String(number).padStart(4, "0")}`;

/** Fills three key ranges, each spanning several tables. */
async function fill(store: LsmStore, count: number, value: string): Promise<void> {
  for (const letter of ["a", "b", "c"]) {
    for (let number = 0; number < count; number++) await putText(store, key(letter, number), value.padEnd(90, "v"));
  }
}

const outside = async (store: LsmStore): Promise<string[]> =>
  (await pairsOf(store)).filter((pair) => !pair.startsWith("b"));

test("discardRange() drops covered tables without reading them, and an open scan continues", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { blockCacheBytes: 0 });
  await fill(store, 200, "old");
  await store.flush();
  await store.compact();
  const expected = await outside(store);
  const tables = store.stats().tables;
  const scan = store.scan(RANGE);
  await scan.next();
  const discarded = await store.discardRange(RANGE);
  assert.ok(discarded > 10_000, `${discarded} bytes`);
  assert.ok(store.stats().tables <= tables - 3, `${store.stats().tables} of ${tables} tables`);
  let seen = 1;
  while (await scan.next() !== null) seen += 1;
  scan.close();
  assert.equal(seen, 200);
  // Keys in partially covered tables are left for deleteRange().
  const remaining = await store.deleteRange(RANGE);
  assert.ok(remaining > 0 && remaining < 100, `${remaining} keys were left`);
  assert.deepEqual(await pairsOf(store), expected);
  await store.close();
  assert.deepEqual(await pairsOf(await openLsmStore(disk)), expected);
});

test("discardRange() skips the input tables of a running compaction", async () => {
  for (let seed = 1; seed <= bySize(2, 12, 200); seed++) {
    const random = new SeededRandom(seed);
    const store = await openLsmStore(new FaultyDisk(), { level0Trigger: 2 });
    await fill(store, 120, "old");
    await fill(store, 60 + random.below(60), "new");
    const expected = await outside(store);
    const compacting = store.compact();
    for (let ticks = random.below(60); ticks > 0; ticks--) await Promise.resolve();
    await Promise.all([store.discardRange(RANGE), store.discardRange(RANGE), compacting]);
    await store.deleteRange(RANGE);
    assert.deepEqual(await pairsOf(store), expected, `seed ${seed}`);
    await store.compact();
    assert.deepEqual(await pairsOf(store), expected, `seed ${seed}`);
    await store.close();
  }
});

test("discardRange() is crash-safe: the store reopens with all keys outside the range", async () => {
  const random = new SeededRandom(5);
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  await fill(store, 100, "old");
  await store.flush();
  await store.compact();
  const expected = await outside(store);
  const images: FaultyDisk[] = [];
  disk.after = () => {
    for (const mode of ["kill", "lost", "some"] as const) images.push(disk.crash(mode, random));
  };
  await store.discardRange(RANGE);
  await store.deleteRange(RANGE);
  assert.ok(images.length > 10);
  for (const image of images) {
    const reopened = await openLsmStore(image, { syncMode: "always" });
    assert.deepEqual(await outside(reopened), expected);
    await reopened.deleteRange(RANGE);
    assert.deepEqual(await pairsOf(reopened), expected);
    await reopened.close();
  }
});

test("discardRange() keeps all tables if the manifest write fails", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await fill(store, 100, "old");
  await store.flush();
  await store.compact();
  const before = await pairsOf(store);
  // The fault matches the name under which the manifest was opened.
  disk.failNext("write", "no_space", { suffix: "MANIFEST.tmp" });
  await assert.rejects(store.discardRange(RANGE), /no space/);
  assert.equal(store.failure, null);
  assert.deepEqual(await pairsOf(store), before);
  assert.ok(await store.discardRange(RANGE) > 0);
  await store.close();
});
