/**
 * Verifies that the scrubber detects corruption in LSM tables and the manifest, and tolerates concurrent compaction.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadManifest, Manifest } from "../../../src/storage/lsm/manifest.ts";
import type { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import type { CorruptRange, ScrubThrottle } from "../../../src/storage/scrub.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { LSM_DIRECTORY, LSM_IDENTITY, openLsmStore, pairsOf, putText, valueOf } from "../lsm_fixture.ts";
import { bySize } from "../../test_size.ts";

/** Sampling intervals: every nth byte is flipped, and a scrub starts after every nth disk effect. */
const BYTES_BETWEEN = bySize(11, 1);
const EFFECTS_BETWEEN = bySize(10, 1);

const UNTHROTTLED: ScrubThrottle = { acquire: () => Promise.resolve() };
const MANIFEST = `${LSM_DIRECTORY}/MANIFEST`;

async function filled(disk: FaultyDisk, keys = 120): Promise<LsmStore> {
  const store = await openLsmStore(disk);
  for (let number = 0; number < keys; number++) {
    await putText(store, `key${String(number % 90).padStart(4, "0")}`, `value ${number}`.padEnd(90, "v"));
  }
  await store.flush();
  return store;
}

async function scrubAll(store: LsmStore, throttle: ScrubThrottle = UNTHROTTLED): Promise<CorruptRange[]> {
  const found: CorruptRange[] = [];
  for (const unit of store.scrubbing.units()) found.push(...await unit.scrub(throttle) ?? []);
  return found;
}

function flip(disk: FaultyDisk, path: string, at: number): void {
  const bytes = disk.bytesOf(path).slice();
  bytes[at]! ^= 1 << (at % 8);
  disk.put(path, bytes);
}

test("LsmScrubber reads intact tables and the manifest in full, bypassing the block cache", async () => {
  const disk = new FaultyDisk();
  const store = await filled(disk);
  const expected = await pairsOf(store);
  const { blockCacheBytes } = store.stats();
  let acquiredBytes = 0;
  const throttle = { acquire: (bytes: number) => Promise.resolve(void (acquiredBytes += bytes)) };
  assert.deepEqual(await scrubAll(store, throttle), []);
  const bytes = store.stats().levels.reduce((sum, level) => sum + level.bytes, 0);
  assert.equal(store.scrubbing.coldBytes, bytes);
  assert.ok(acquiredBytes >= bytes);
  assert.equal(store.stats().blockCacheBytes, blockCacheBytes, "scrubbing must not change the block cache");
  assert.deepEqual(await pairsOf(store), expected);
  await store.close();
  assert.equal(disk.openFiles, 0);
});

test("LsmScrubber detects a flipped bit in any file and names the file", async () => {
  const disk = new FaultyDisk();
  const store = await filled(disk);
  const units = store.scrubbing.units();
  assert.ok(units.length >= 3 && units.some(({ path }) => path === MANIFEST));
  for (const { path } of units) {
    const { length } = disk.bytesOf(path);
    // Cover the entire manifest, and the start, the end and a sample of the middle of each table.
    const isSampled = (at: number): boolean => path === MANIFEST || at < 300 || at > length - 900 || at % 13 === 0;
    for (let at = 0; at < length; at++) {
      if (!isSampled(at) || at % BYTES_BETWEEN !== 0) continue;
      flip(disk, path, at);
      const unit = store.scrubbing.units().find((each) => each.path === path)!;
      const found = await unit.scrub(UNTHROTTLED);
      assert.deepEqual(found?.map((corruption) => corruption.path), [path], `byte ${at} of ${length} of ${path}`);
      flip(disk, path, at);
    }
  }
  assert.deepEqual(await scrubAll(store), []);
  assert.deepEqual(store.scrubbing.corruption, []);
  await store.close();
});

test("LsmScrubber detects truncated, corrupt and missing tables, and reads of corrupt data fail", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { blockCacheBytes: 0 });
  await putText(store, "a", "1");
  await store.flush();
  await putText(store, "z", "2");
  await store.flush();
  const [first, second] = store.scrubbing.units().map(({ path }) => path) as [string, string];
  const intact = disk.bytesOf(first).slice();
  disk.put(first, intact.subarray(0, intact.length - 1));
  assert.deepEqual((await scrubAll(store)).map(({ path }) => path), [first]);
  disk.put(first, intact);
  flip(disk, first, 20);
  assert.deepEqual((await scrubAll(store)).map(({ path }) => path), [first]);
  assert.deepEqual(store.scrubbing.corruption.map(({ path }) => path), [first]);
  await assert.rejects(async () => await valueOf(store, "a"), /Corrupt file .*checksum/);
  assert.equal(await valueOf(store, "z"), "2");
  assert.equal(store.failure, null);
  await disk.remove(second);
  assert.match((await scrubAll(store))[1]!.detail, /read failed/);
  await store.close();
});

test("LsmScrubber reports nothing for tables compacted during the scrub, which are deleted afterward", async () => {
  for (let at = 0; at < 14; at++) {
    const disk = new FaultyDisk();
    const store = await filled(disk);
    let reads = 0;
    const throttle = {
      acquire: async () => {
        if (reads++ === at) await store.compact();
      },
    };
    assert.deepEqual(await scrubAll(store, throttle), [], `at read ${at}`);
    const live = new Set(store.scrubbing.units().map(({ path }) => path));
    await store.close();
    const files = (await disk.list(LSM_DIRECTORY)).filter((name) => name.endsWith(".sst"));
    assert.deepEqual(files.filter((name) => !live.has(`${LSM_DIRECTORY}/${name}`)), []);
  }
});

test("LsmScrubber can start after any disk effect of a compaction", async () => {
  const probe = new FaultyDisk();
  const probed = await filled(probe);
  const before = probe.effects.length;
  await probed.compact();
  const effects = probe.effects.length - before;
  for (let skip = 0; skip < effects; skip += EFFECTS_BETWEEN) {
    const disk = new FaultyDisk();
    const store = await filled(disk);
    let remaining = skip;
    let scrub: Promise<CorruptRange[]> | null = null;
    disk.after = () => {
      if (remaining-- === 0) scrub = scrubAll(store);
    };
    await store.compact();
    assert.notEqual(scrub, null);
    assert.deepEqual(await scrub, [], `after effect ${skip} of ${effects}`);
    await store.close();
    assert.equal(disk.openFiles, 0);
  }
});

test("Manifest.verify() succeeds during a concurrent rewrite", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk);
  await putText(store, "a", "1");
  await store.close();
  const location = { disk, directory: LSM_DIRECTORY, identity: LSM_IDENTITY };
  const loaded = (await loadManifest(location, null))!;
  const orFail = (sync: () => Promise<void>): Promise<void> => sync();
  const manifest = new Manifest(location, loaded.generation);
  await manifest.rewrite(loaded, orFail);
  let verified = 0;
  disk.after = () => {
    void manifest.verify(UNTHROTTLED).then(() => verified += 1, (thrown) => assert.fail(String(thrown)));
  };
  const before = disk.effects.length;
  await manifest.rewrite({ ...loaded, tables: [] }, orFail);
  await manifest.rewrite(loaded, orFail);
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(verified, disk.effects.length - before);
  await manifest.close();
});

test("LsmScrubber reports no corruption if the store closes during the scrub", async () => {
  for (let at = 0; at < 8; at++) {
    const disk = new FaultyDisk();
    const store = await filled(disk);
    let reads = 0;
    const throttle = { acquire: async () => void (reads++ === at && await store.close()) };
    assert.deepEqual(await scrubAll(store, throttle), []);
    await store.close();
    assert.equal(disk.openFiles, 0);
  }
});
